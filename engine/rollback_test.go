package engine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// snapshot copies the disk of a node, as a hypervisor does. The node may be running.
func (b *repairBed) snapshot(id ids.NodeID) *vfs.Mem { return b.mem[id-1].Crash(1) }

// restore replaces the disk of a stopped node.
func (b *repairBed) restore(id ids.NodeID, disk *vfs.Mem) { b.mem[id-1], b.cfg[id-1].FS = disk, disk }

// startLater begins to start nodes that cannot finish yet. The result waits for the start.
func (b *repairBed) startLater(list ...ids.NodeID) (wait func() error) {
	done := make(chan error, len(list))
	for _, id := range list {
		go func() {
			var err error
			b.nodes[id-1], err = openNode(b.cfg[id-1])
			done <- err
		}()
	}
	return func() (err error) {
		for range list {
			err = errors.Join(err, <-done)
		}
		return err
	}
}

// statusSays waits until the cluster's status, as one node shows it, contains all of the texts.
func (b *repairBed) statusSays(id ids.NodeID, texts ...string) error {
	return within(20*time.Second, func() error {
		status := fmt.Sprint(b.nodes[id-1].admin.Health().Problems)
		for _, text := range texts {
			if !strings.Contains(status, text) {
				return fmt.Errorf("the status lacks %q: %s", text, status)
			}
		}
		return nil
	})
}

// complete checks that the partition accepts a record, that every node gets all records, and that each node has given
// up as many WALs as listed.
func (b *repairBed) complete(lives ...int) error {
	b.write(1)
	for i, n := range b.nodes {
		if err := within(time.Minute, func() error { return b.readRange(n.ID(), 0, b.records) }); err != nil {
			return err
		}
		if got := n.dir.Meta().Life; i < len(lives) && got != lives[i] {
			return fmt.Errorf("node %d has given up %d WALs, want %d", n.ID(), got, lives[i])
		}
	}
	return nil
}

// forgetOnOneOfTwo stops all nodes. Nodes 1 and 2 have acknowledged records that node 3 lacks, and node 2 has then
// been rolled back. Node 3 has seen node 2 after the snapshot.
func (b *repairBed) forgetOnOneOfTwo() {
	old := b.snapshot(2)
	b.write(1)
	pass(time.Second)
	b.stop(3)
	b.write(10)
	pass(time.Second)
	b.stop(1, 2)
	b.restore(2, old)
}

var rollbackScenarios = map[string]func(*repairBed) error{
	"the node rejoins": func(b *repairBed) error {
		old := b.snapshot(3)
		b.write(10)
		pass(time.Second)
		b.stop(3)
		b.restore(3, old)
		meta := readTree(old)[testDir+"/meta.json"]
		b.start(3)
		b.stop(3)
		if err := datadir.WriteFile(old, testDir, datadir.MetaFile, meta); err != nil { // from before the rejoin
			return err
		}
		b.start(3)
		return errors.Join(b.complete(0, 0, 1), b.statusSays(1, "Node 3", "rolled back"))
	},
	"the node does not vote while the other copy is down": func(b *repairBed) error {
		b.forgetOnOneOfTwo()
		two := b.startLater(2)
		pass(5 * time.Second) // no witness answers at first
		three := b.startLater(3)
		pass(20 * time.Second)
		return andThen(errors.Join(b.startLater(1)(), two(), three()), func() error { return b.complete(0, 1, 0) })
	},
	"the only copy of a partition is kept": func(b *repairBed) error {
		b.topic("alone", 3, 1)
		b.produce("alone", 0, 30)
		b.forgetOnOneOfTwo()
		b.start(b.all()...)
		b.consume("alone", 30)
		if err := errors.Join(b.complete(0, 0, 0), b.statusSays(1, "Node 2", "rolled back", "alone-")); err != nil {
			return err
		}
		pass(6 * time.Second)
		b.stop(2)
		b.start(2)
		if list := b.nodes[1].problems.List(); len(list) > 0 {
			return fmt.Errorf("after the node has caught up and restarted: %v", list)
		}
		return nil
	},
	"all nodes are restored from different times": func(b *repairBed) error {
		var disks []*vfs.Mem
		for _, id := range b.all() {
			b.write(5)
			pass(6 * time.Second)
			disks = append(disks, b.snapshot(id))
		}
		b.stop(b.all()...)
		for _, id := range b.all() {
			b.restore(id, disks[id-1])
		}
		three := b.startLater(3)
		pass(time.Second)
		return andThen(errors.Join(b.startLater(1, 2)(), three()), func() error { return b.complete() })
	},
	"only the leader has evidence": func(b *repairBed) error {
		id := b.leader("t", 0)%3 + 1
		old := b.snapshot(id)
		b.write(10) // no time passes, so no heartbeat carries a newer mark
		pass(0)
		b.powerCut(id)
		b.restore(id, old)
		b.start(id)
		return errors.Join(b.complete(), b.statusSays(1, "rolled back"))
	},
	"power cuts are no rollback": func(b *repairBed) error {
		for _, list := range [][]ids.NodeID{{1}, {2, 3}, {1, 2, 3}} {
			b.write(5)
			pass(6 * time.Second)
			b.powerCut(list...)
			b.start(list...)
			for _, n := range b.nodes {
				if loss := n.dir.Meta().Loss; loss != nil {
					return fmt.Errorf("node %d: %s", n.ID(), loss.Cause)
				}
			}
		}
		return b.complete(0, 0, 0)
	},
	"nodes that a recovery has given up do not form a second cluster": givenUpNodesReturn,
	"only the operator discards a conflicting replica":                conflictIsDiscarded,
	"a recovery keeps the records of a conflicting replica":           conflictIsKept,
	"the last write is damaged after a power cut":                     lastWriteDamaged,
	"the last writes are damaged while the other copy is down":        lastWritesDamagedOnOneOfTwo,
	"the configuration lists no other node": func(b *repairBed) error {
		b.forgetOnOneOfTwo()
		b.cfg[1].Peers = b.cfg[1].Peers[1:2] // as on the first node of a cluster that has grown
		both := b.startLater(2, 3)
		pass(time.Minute)
		return andThen(errors.Join(b.startLater(1)(), both()), func() error { return b.complete(0, 1, 0) })
	},
	"the only replica has moved to the node since the copy": func(b *repairBed) error {
		b.createTopicOn("moved", 1)
		old := b.snapshot(2)
		b.moveTo("moved", 2)
		pass(time.Second)
		b.stop(2)
		b.start(2)
		if list := b.nodes[1].problems.List(); len(list) > 0 {
			return fmt.Errorf("after an ordinary restart: %v", list)
		}
		b.stop(2)
		b.restore(2, old)
		b.start(2)
		return errors.Join(b.complete(0, 0, 0), b.statusSays(1, "moved-0", "older than the move"))
	},
	"a conflict in the metadata ends the start": conflictInMetadata,
}

// andThen returns err, or the result of the next step if err is nil.
func andThen(err error, next func() error) error {
	if err != nil {
		return err
	}
	return next()
}

// conflictOnNode1 makes the replica on node 1 conflict with its leader. It returns how many records that replica has.
func (b *repairBed) conflictOnNode1() (records int) {
	b.options = append(b.options, kgo.DisableIdempotentWrite()) // a producer id would change the metadata
	b.stop(3)
	pass(40 * time.Second) // node 3 is fenced and out of sync, so that the metadata does not change any more
	old, common := b.snapshot(2), b.records
	b.write(10)
	pass(time.Second)
	b.stop(1, 2)
	b.restore(2, old)
	b.start(2, 3)
	b.write(20)
	b.start(1)
	if err := b.statusSays(3, "Replicas conflict", "Node 1: t/0", "Node 2: data directory"); err != nil {
		b.t.Fatal(err)
	}
	return common + 10
}

func conflictIsKept(b *repairBed) error {
	records := b.conflictOnNode1()
	b.remove(1, ".txt") // has no effect while the replica is a member
	pass(10 * time.Second)
	b.stop(1)
	b.deleteAll("t", 2, 3) // the leader could replace the log with a snapshot
	b.start(1)
	pass(5 * time.Second)
	b.moveTo("t", 2, 3)
	pass(5 * time.Second)
	b.stop(1)
	b.start(1)
	b.stop(2, 3)
	pass(5 * time.Second)
	if _, err := b.nodes[0].ForceRecover(b.ctx(), admin.Lost{Nodes: []ids.NodeID{2, 3}}); err != nil {
		return err
	}
	return within(10*time.Second, func() error { return b.readRange(1, 0, records) })
}

func conflictIsDiscarded(b *repairBed) error {
	b.conflictOnNode1()
	for _, nodes := range [][]ids.NodeID{{2, 3}, {2, 3, 1}} {
		if err := b.nodes[1].reassign(b.ctx(), "t", 0, nodes); err != nil {
			return err
		}
		pass(10 * time.Second)
	}
	if err := b.statusSays(3, "Node 1: t/0", testDir+"/conflict-"); err != nil {
		return err
	}
	b.remove(1, ".txt")
	pass(10 * time.Second)
	b.awaitSameState("t", 2, 1)
	if list := b.nodes[0].problems.List(); len(list) > 0 {
		return fmt.Errorf("after the replica was replaced: %v", list)
	}
	return nil
}

func conflictInMetadata(b *repairBed) error {
	b.stop(3)
	old := b.snapshot(2)
	b.topic("forgotten", 1, 3)
	pass(time.Second)
	b.stop(1, 2)
	b.restore(2, old)
	b.start(2, 3)
	b.topic("new", 1, 1)
	b.topic("newer", 1, 1)
	b.stop(2, 3) // the new history is longer, and gets the higher term
	b.start(2, 3)
	for range 2 { // a failed start must keep the node's side of the conflict
		began := time.Now()
		err := b.startLater(1)()
		if !errors.Is(err, replica.ErrConflict) || !strings.Contains(err.Error(), `"Replicas conflict" in the runbook`) {
			return fmt.Errorf("the start returned %v, want ErrConflict", err)
		}
		if took := time.Since(began); took > 5*time.Second {
			return fmt.Errorf("the start reported the conflict after %v", took)
		}
	}
	return nil
}

// eraseFrom destroys a record and all later bytes of a stopped node's WAL. That looks like a torn write, because the
// files that the node saves every few seconds are taken from the given earlier state.
func (b *repairBed) eraseFrom(id ids.NodeID, record int, earlier map[string][]byte) {
	b.edit(id, "", func(name string, content []byte, f vfs.File) {
		if strings.Contains(name, "CATALOG") || strings.HasSuffix(name, "marks.json") {
			_ = f.Truncate(0)
			_, _ = f.WriteAt(earlier[name], 0)
		} else if at := bytes.Index(content, recordValue(record)); at >= 0 {
			_, _ = f.WriteAt(make([]byte, len(content)-at), int64(at))
		}
	})
}

func lastWriteDamaged(b *repairBed) error {
	id := b.leader("t", 0)%3 + 1
	earlier := readTree(b.mem[id-1])
	b.write(1)
	pass(0)
	b.powerCut(id)
	b.eraseFrom(id, b.records-1, earlier)
	b.start(id)
	return errors.Join(b.complete(), b.statusSays(1, "rolled back"))
}

func lastWritesDamagedOnOneOfTwo(b *repairBed) error {
	earlier := readTree(b.mem[1])
	b.write(1)
	pass(time.Second)
	b.stop(3)
	b.write(1)
	b.powerCut(1, 2)
	b.eraseFrom(2, b.records-2, earlier)
	both := b.startLater(2, 3)
	pass(20 * time.Second)
	return andThen(errors.Join(b.startLater(1)(), both()), func() error {
		return errors.Join(b.complete(0, 1, 0), b.statusSays(1, "Node 2", "rolled back"))
	})
}

func givenUpNodesReturn(b *repairBed) error {
	b.stop(2, 3)
	pass(5 * time.Second)
	if _, err := b.nodes[0].ForceRecover(b.ctx(), admin.Lost{Nodes: []ids.NodeID{2, 3}}); err != nil {
		return err
	}
	if err := b.startLater(2, 3)(); !errors.Is(err, ErrStranger) || b.nodes[1] != nil || b.nodes[2] != nil {
		return fmt.Errorf("the start returned %v, want ErrStranger on both nodes", err)
	}
	b.stop(1)
	b.start(2, 3) // no survivor answers
	pass(15 * time.Second)
	b.start(1)
	pass(15 * time.Second)
	for _, n := range b.nodes[1:] {
		if !errors.Is(n.Err(), ErrStranger) {
			return fmt.Errorf("node %d runs beside the survivor: %v", n.ID(), n.Err())
		}
	}
	return b.nodes[0].Err()
}

// A single node cannot get lost records back, so it lets the operator look for a better copy first.
func TestSingleNodeRefusesOlderWAL(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 1, func(b *repairBed) error {
		old := readTree(b.mem[0])
		b.write(1)
		b.stop(1)
		b.replace(testDir+"/wal", old)
		b.cfg[0].WAL.Salvage = false
		for range 2 {
			if err := b.startLater(1)(); !errors.Is(err, ErrWiped) || !strings.Contains(err.Error(), "marks.json") {
				return fmt.Errorf("the start returned %v, want ErrWiped and the remedy", err)
			}
		}
		b.replace(testDir+"/marks.json", nil)
		b.start(1)
		return b.readRange(1, 0, bedRecords)
	})
	if err != nil {
		t.Error(err)
	}
}

// A node that keeps writing to a replaced file would lose those records at its next start.
func TestSegmentsReplacedWhileRunning(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 1, func(b *repairBed) error {
		old := readTree(b.mem[0])
		b.write(1)
		b.edit(1, ".wal", func(name string, _ []byte, _ vfs.File) { b.replace(name, old) })
		b.write(1)
		pass(5 * time.Second)
		b.stop(1)
		b.start(1)
		return b.complete(0)
	}, scrubbing)
	if err != nil {
		t.Error(err)
	}
}

// The node cannot rejoin, and cannot learn the log of the only other node that has the newest records.
func TestKeptReplicaAbstainsWhileOtherCopyIsDown(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 5, func(b *repairBed) error {
		b.moveTo("t", 1, 2, 3)
		b.createTopicOn("alone", 2)
		b.transferLeadership("t", 1)
		b.forgetOnOneOfTwo()
		b.start(3)
		b.start(2)
		pass(10 * time.Second)
		b.start(1)
		b.write(1)
		return within(10*time.Second, func() error { return b.readRange(2, 0, b.records) })
	})
	if err != nil {
		t.Error(err)
	}
}

// A node that was down while another node rejoined at a new address must reach that node, which leads the metadata.
func TestRejoinAtNewAddressWasMissed(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 5, func(b *repairBed) error {
		if _, err := b.nodes[4].meta.SaveSnapshot(b.ctx()); err != nil {
			return err
		}
		b.stop(5)
		old, cfg := b.snapshot(2), &b.cfg[1]
		b.write(1)
		pass(time.Second)
		b.stop(2)
		b.restore(2, old)
		cfg.RaftAddr, cfg.Peers = freeAddr(b.t), slices.Clone(cfg.Peers)
		cfg.Peers[1].Raft = cfg.RaftAddr
		b.start(2)
		pass(10 * time.Second)
		until(b.t, "node 2 leads the metadata", func() bool {
			for _, n := range b.nodes[:4] {
				_ = n.meta.Group.Transfer(b.nodes[1].meta.Group.Replica()) // only the leader can
			}
			pass(time.Second)
			return b.nodes[1].meta.Controller() == 2
		})
		b.start(5)
		return b.complete(0, 1)
	})
	if err != nil {
		t.Error(err)
	}
}

// Scripts format a directory that lacks meta.json.
func TestFormatKeepsDataWithoutMetaFile(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 1, func(b *repairBed) error {
		b.stop(1)
		old := readTree(b.mem[0])
		for _, name := range []string{"/meta.json", "/meta.copy.json"} {
			b.replace(testDir+"/meta.json", nil)
			b.replace(testDir+name, nil)
			if err := Format(b.mem[0], testDir, "bed", 1); !errors.Is(err, ErrFormatted) {
				return fmt.Errorf("format without %s: %v, want ErrFormatted", name, err)
			}
		}
		b.replace(testDir+"/meta.json", old)
		b.start(1)
		return b.complete(0)
	})
	if err != nil {
		t.Error(err)
	}
}

// TestRollback starts nodes on older copies of their disks.
func TestRollback(t *testing.T) {
	t.Parallel()
	for name, scenario := range rollbackScenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := onRepairBed(t, 3, scenario); err != nil {
				t.Error(err)
			}
		})
	}
}
