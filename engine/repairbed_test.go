package engine

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/repair"
	"dyno/engine/partition"
	"dyno/wal/vfs"
)

// repairBed is a cluster on a simulated clock, whose topic t has one partition with a replica on every node. Record i
// is a batch of its own at offset i.
type repairBed struct {
	*testCluster
	records int
}

// bedRecords is how many records a new repairBed has. The first half is in partition files, and the end is in the WAL.
const bedRecords = 240

// onRepairBed runs a scenario, and returns the first error that the scenario reports.
func onRepairBed(t *testing.T, nodes int, scenario func(*repairBed) error, set ...func(*Config)) (err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &repairBed{}
		b.testCluster = newTestCluster(t, nodes, append([]func(*Config){smallLog, func(c *Config) {
			c.WAL.MoveEvery, c.Scrub = 50*time.Millisecond, ScrubConfig{Every: time.Second, Off: true}
			c.Gossip.NewsInterval, c.WAL.TailBytes = 0, 1
			c.WAL.SharedBatchBytes = 1 << 20 // batches are copied, unless a test asks for sharing
			if nodes == 1 {
				c.Peers, c.WAL.Salvage = nil, true
			}
		}}, set...)...)
		b.options = []kgo.Opt{withoutDelay(t)}
		b.topic("t", 1, int16(nodes), "segment.bytes", "1048576")
		b.awaitPreferredLeader("t") // the leadership then stays where it is
		b.write(bedRecords)
		time.Sleep(3 * time.Second) // the offloader finishes, and the catalog is saved
		err = scenario(b)
	})
	return err
}

func scrubbing(c *Config) { c.Scrub.Off = false }
func sharing(c *Config)   { c.WAL.SharedBatchBytes = 1 }

func recordValue(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "<record %d>", i), 80) }

func (b *repairBed) write(n int) {
	b.t.Helper()
	cl := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	defer cl.Close()
	for range n {
		if err := cl.ProduceSync(b.ctx(),
			&kgo.Record{Topic: "t", Value: recordValue(b.records)}).FirstErr(); err != nil {
			b.t.Fatal(err)
		}
		b.records++
	}
}

// edit calls the callback for each file of a node whose name has the given suffix.
func (b *repairBed) edit(id ids.NodeID, suffix string, do func(name string, content []byte, f vfs.File)) {
	disk := b.mem[id-1]
	for line := range strings.Lines(disk.Tree()) {
		name := strings.Fields(line)[0]
		content, err := datadir.ReadFile(disk, name)
		if f, openErr := disk.Open(name); err == nil && openErr == nil {
			if strings.HasSuffix(name, suffix) {
				do(name, content, f)
			}
			_ = errors.Join(f.Datasync(), f.Close())
		}
	}
}

// overwrite damages every stored copy of a record on a node. It writes junk at the given distance from the value.
func (b *repairBed) overwrite(id ids.NodeID, record, distance int, junk []byte) {
	b.t.Helper()
	hits := 0
	b.edit(id, "", func(_ string, content []byte, f vfs.File) {
		if at := bytes.Index(content, recordValue(record)); at >= 0 {
			_, _ = f.WriteAt(junk, int64(max(0, at+distance)))
			hits++
		}
	})
	if hits == 0 {
		b.t.Fatalf("node %d does not store record %d", id, record)
	}
}

// overwriteAll damages every stored copy of a record on a node, also if a file has several copies.
func (b *repairBed) overwriteAll(id ids.NodeID, record int) {
	b.edit(id, "", func(_ string, content []byte, f vfs.File) {
		for at := bytes.LastIndex(content, recordValue(record)); at >= 0; {
			_, _ = f.WriteAt([]byte{0}, int64(at))
			at = bytes.LastIndex(content[:at], recordValue(record))
		}
	})
}

// flip changes one byte of a record's value.
func (b *repairBed) flip(id ids.NodeID, record int) { b.overwrite(id, record, 100, []byte{0}) }

// zero writes a sector of zeros over the headers that precede a record's value.
func (b *repairBed) zero(id ids.NodeID, record int) { b.overwrite(id, record, -400, make([]byte, 512)) }

func (b *repairBed) remove(id ids.NodeID, suffix string) {
	b.edit(id, suffix, func(name string, _ []byte, _ vfs.File) { _ = b.mem[id-1].Remove(name) })
}

// within polls a check for a simulated duration, and returns the check's last error.
func within(d time.Duration, check func() error) (err error) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err = check(); err == nil {
			break
		}
	}
	return err
}

// read checks one record of a node's replica.
func (b *repairBed) read(id ids.NodeID, record int) error { return b.readRange(id, record, record+1) }

// readRange checks the records [from, to) of a node's replica.
func (b *repairBed) readRange(id ids.NodeID, from, to int) error {
	h := b.nodes[id-1].replicas.Directory.ByName("t", 0)
	if h == nil {
		return fmt.Errorf("the replica on node %d is closed: %v", id, b.nodes[id-1].repairer.Damage())
	}
	for from < to {
		res, err := h.Read(partition.ReadArgs{Offset: ids.Offset(from), MaxBytes: 1 << 20, One: true})
		if err != nil || len(res.Batches) == 0 {
			return errors.Join(err, fmt.Errorf("node %d does not return record %d", id, from))
		}
		for _, batch := range res.Batches {
			if !bytes.Contains(batch, recordValue(from)) {
				return fmt.Errorf("node %d returns wrong bytes for record %d", id, from)
			}
			from++
		}
	}
	return nil
}

var errUnnoticedDamage = errors.New("a node has not noticed its damage")

// healthy waits until no node knows of damage, and then checks all data on the disks. It also checks that no node has
// given up its WAL, and that the partition accepts records.
func (b *repairBed) healthy() error {
	for _, n := range b.nodes {
		err := within(20*time.Second, func() error {
			if d := n.repairer.Damage(); len(d) > 0 {
				return fmt.Errorf("node %d: %+v", n.ID(), d)
			}
			return b.read(n.ID(), b.records-1)
		})
		if err != nil {
			return err
		}
		d, err := n.repairer.Verify(b.ctx(), b.localReplica(n.ID(), "t"))
		if len(d) > 0 {
			return fmt.Errorf("%w: node %d: %+v", errUnnoticedDamage, n.ID(), d)
		} else if err != nil || n.dir.Meta().Life > 0 {
			return fmt.Errorf("node %d: %v; lost WALs: %d", n.ID(), err, n.dir.Meta().Life)
		}
		if err := b.readRange(n.ID(), 0, b.records); err != nil {
			return err
		}
	}
	b.write(1)
	return nil
}

// awaitDamage waits until a node lists exactly one range of damage, which is in the given state.
func (b *repairBed) awaitDamage(id ids.NodeID, state string) (d repair.Damage, err error) {
	return d, within(20*time.Second, func() error {
		list := b.nodes[id-1].repairer.Damage()
		if len(list) != 1 || list[0].State != state {
			return fmt.Errorf("node %d lists %+v, want one range in state %s", id, list, state)
		}
		d = list[0]
		return nil
	})
}
