package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/repair"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// damageKinds are ways to damage a node. Each node gets its damage in another place.
var damageKinds = map[string]struct {
	apply  func(b *repairBed, id ids.NodeID)
	set    func(*Config)
	common bool // the kind is tested on running nodes even without DYNO_LONG
	whole  bool // the damage takes all copies on a node, so one node is spared
}{
	"flipped byte in a data file":  {apply: func(b *repairBed, id ids.NodeID) { b.flip(id, 10*int(id)) }},
	"zeroed sector in a data file": {apply: func(b *repairBed, id ids.NodeID) { b.zero(id, 10*int(id)) }},
	"flipped byte in a shared segment": {apply: func(b *repairBed, id ids.NodeID) { b.flip(id, 90+int(id)) },
		set: sharing},
	"flipped byte in the WAL": {apply: func(b *repairBed, id ids.NodeID) { b.flip(id, 220+int(id)) }},
	"zeroed sector in the WAL": {common: true,
		apply: func(b *repairBed, id ids.NodeID) { b.zero(id, 210+5*int(id)) }},
	"flipped byte in an index": {common: true, apply: func(b *repairBed, id ids.NodeID) {
		b.edit(id, ".idx", func(_ string, content []byte, f vfs.File) {
			at := []int{40, 120, len(content) - 20}[id-1] // the head, entries, and the last checkpoint
			_, _ = f.WriteAt([]byte{^content[at]}, int64(at))
		})
	}},
	"truncated data file": {whole: true, apply: func(b *repairBed, id ids.NodeID) {
		b.edit(id, ".log", func(_ string, content []byte, f vfs.File) { _ = f.Truncate(int64(len(content) / 2)) })
	}},
	"deleted data file": {common: true, whole: true,
		apply: func(b *repairBed, id ids.NodeID) { b.remove(id, ".log") }},
	"deleted index": {whole: true, apply: func(b *repairBed, id ids.NodeID) { b.remove(id, ".idx") }},
	"deleted shared segments": {whole: true, set: sharing,
		apply: func(b *repairBed, id ids.NodeID) { b.remove(id, ".shared") }},
	"damaged metadata snapshot": {whole: true, apply: func(b *repairBed, id ids.NodeID) {
		b.edit(id, "image.json", func(_ string, content []byte, f vfs.File) {
			_, _ = f.WriteAt([]byte("u"), int64(bytes.Index(content, []byte(`"name":"t"`))+8))
		})
	}},
}

// damageAll damages all nodes that the kind of damage allows, while they run or while they are stopped. No operator and
// no consumer helps to find the damage.
func damageAll(t *testing.T, kind string, stopped bool) error {
	k, set := damageKinds[kind], []func(*Config){scrubbing}
	if k.set != nil {
		set = append(set, k.set)
	}
	return onRepairBed(t, 3, func(b *repairBed) error {
		if stopped {
			b.stop(b.all()...)
		}
		for _, id := range b.all() {
			if !k.whole || id > 1 {
				k.apply(b, id)
			}
		}
		if stopped {
			b.start(b.all()...)
		}
		pass(6 * time.Second)
		if err := b.healthy(); err != nil {
			return err
		}
		b.powerCut(b.all()...)
		b.start(b.all()...)
		return b.healthy()
	}, set...)
}

func TestRepair(t *testing.T) {
	for kind := range damageKinds {
		for when, stopped := range map[string]bool{"running": false, "stopped": true} {
			if !stopped && !damageKinds[kind].common && os.Getenv("DYNO_LONG") == "" {
				continue
			}
			t.Run(kind+"/"+when, func(t *testing.T) {
				t.Parallel()
				if err := damageAll(t, kind, stopped); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func wantOnRepairBed(t *testing.T, nodes int, scenario func(*repairBed) error, set ...func(*Config)) {
	t.Helper()
	t.Parallel()
	if err := onRepairBed(t, nodes, scenario, set...); err != nil {
		t.Error(err)
	}
}

// A read that finds a damaged batch starts a repair that moves only that batch. No leadership changes.
func TestRepairAfterRead(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		lead, terms := b.leader("t", 0), b.terms()
		b.flip(lead, 20)
		if err := b.read(lead, 19); err != nil {
			return fmt.Errorf("the batch before the damage: %w", err)
		}
		if err := within(5*time.Second, func() error { return b.read(lead, 20) }); err != nil {
			return err
		}
		if s := b.nodes[lead-1].repairer.Stats(); s.RepairedEntries != 1 || s.FetchedBytes > 2000 ||
			b.terms() != terms {
			return fmt.Errorf("stats %+v; leaders %s, before %s", s, b.terms(), terms)
		}
		return nil
	})
}

// The comparison of replicas lists all damage, stops nothing, and has the damage repaired.
func TestVerifyReportsAllDamage(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		client := httpClient(b.t)
		b.flip(2, 5)
		b.flip(2, 50)
		b.flip(3, 230)
		list, err := CompareReplicas(b.ctx(), client, b.nodes[0].AdminAddr(), "t", nil)
		if err != nil {
			return err
		}
		var got []ids.Offset
		for _, d := range slices.Concat(list[0].Damage[1], list[0].Damage[2], list[0].Damage[3]) {
			got = append(got, d.From, d.To)
		}
		if list[0].Same || !slices.Equal(got, []ids.Offset{5, 6, 50, 51, 230, 231}) {
			return fmt.Errorf("got %+v", list[0])
		}
		b.write(1)
		pass(time.Second)
		return b.healthy()
	})
}

// The offloader does not wait for the repair of a WAL entry, so damage on a majority stops no other topic.
func TestOffloadDamagedEntries(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.flip(2, 230)
		b.zero(3, 230)
		b.write(bedRecords)
		pass(2 * time.Second)
		for _, n := range b.nodes {
			if n.offloadLoop.Failures() > 0 || b.localReplica(n.ID(), "t").Files.Last() < bedRecords+10 {
				return fmt.Errorf("the offloader of node %d is stuck", n.ID())
			}
		}
		return b.healthy()
	})
}

// If no replica has a good copy, the nodes name the offsets, also after a restart, and serve all other records.
func TestLostBatch(t *testing.T) {
	for _, tt := range []struct{ nodes, record int }{{1, 20}, {1, 230}, {1, bedRecords - 1}, {3, 20}, {3, 230}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			wantOnRepairBed(t, tt.nodes, func(b *repairBed) error {
				for _, id := range b.all() {
					b.flip(id, tt.record)
				}
				if err := b.read(1, tt.record); !errors.Is(err, replica.ErrDamaged) {
					return fmt.Errorf("read of the lost batch: %v", err)
				}
				for range 2 {
					d, err := b.awaitDamage(1, repair.Lost)
					if err != nil || int(d.From) != tt.record || d.To != d.From+1 || d.Stopped {
						return fmt.Errorf("damage %+v, %v", d, err)
					}
					b.write(bedRecords / 20)
					b.stop(b.all()...)
					b.start(b.all()...)
				}
				b.write(bedRecords / 2)
				return errors.Join(b.read(1, tt.record-1), b.read(1, tt.record+1))
			})
		})
	}
}

var errOpenedWithoutEntry = errors.New("a replica that has lost an entry was opened")

// keepsOnlyCopy damages the newest entry on one of the two nodes that have it, and starts that node with the third
// node. These two nodes must not form a majority that forgets the acknowledged record.
func keepsOnlyCopy(t *testing.T) error {
	return onRepairBed(t, 3, func(b *repairBed) error {
		b.transferLeadership("t", 2)
		b.stop(3)
		b.write(1)
		b.cutAfterConfirming(1, 2)
		b.flip(1, bedRecords)
		b.start(1, 3)
		d, err := b.awaitDamage(1, repair.Waiting)
		// A replica that opens may read the entry and close again, but the failed read is then the cause.
		closed := b.nodes[0].replicas.Damaged(b.localReplica(3, "t").Group.ID())
		if closed == nil || !strings.Contains(closed.Cause.Error(), "is damaged in the WAL") {
			return fmt.Errorf("%w: %+v", errOpenedWithoutEntry, closed)
		}
		if err != nil || !d.Stopped || !strings.Contains(d.Reason, "dyno cluster recover") {
			return fmt.Errorf("damage %+v, %v", d, err)
		}
		pass(5 * time.Second)
		if s := b.localReplica(3, "t").Group.Status(); s.Leader != 0 || b.nodes[0].replicas.DamagedCount() != 1 {
			return fmt.Errorf("a replica that has lost an entry takes part in its group: %+v", s)
		}
		b.start(2)
		return b.healthy()
	})
}

// cutAfterConfirming cuts the power once the catalogs describe the newest entries.
func (b *repairBed) cutAfterConfirming(list ...ids.NodeID) {
	for _, id := range list {
		if err := b.nodes[id-1].log.SaveCatalog(); err != nil {
			b.t.Fatal(err)
		}
	}
	b.powerCut(list...)
}

func TestRepairKeepsOnlyCopy(t *testing.T) {
	t.Parallel()
	if err := keepsOnlyCopy(t); err != nil {
		t.Error(err)
	}
}

// A damaged entry that only the old leader has was never committed. The old leader drops the entry.
func TestRepairDropsUncommitted(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		lead := b.leader("t", 0)
		cl := b.client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		produce := func() error {
			return cl.ProduceSync(b.ctx(), &kgo.Record{Topic: "t", Value: recordValue(b.records)}).FirstErr()
		}
		err := produce()
		b.records++
		pass(time.Second)
		followers := b.nodes[lead-1].meta.OtherNodes()
		for _, id := range followers {
			b.mem[id-1].Freeze()
		}
		if err = errors.Join(err, produce()); err != nil {
			return err
		}
		b.cutAfterConfirming(lead)
		b.powerCut(followers...)
		b.flip(lead, b.records)
		b.start(b.all()...)
		return b.healthy()
	})
}

// wrongCopies answers each request for a copy with another batch that is valid in itself.
type wrongCopies struct {
	repair.Client
	from ids.NodeID
}

func (w wrongCopies) Copy(ctx context.Context, to ids.NodeID, r admin.Copy) (admin.Copied, error) {
	if to != w.from {
		return w.Client.Copy(ctx, to, r)
	}
	r.From, r.To = r.From+1, r.To+1
	c, err := w.Client.Copy(ctx, to, r)
	for i := range c.Entries {
		c.Entries[i].Index--
	}
	return c, err
}

func TestRepairRejectsWrongCopy(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		r := b.nodes[0].repairer
		r.Client = wrongCopies{r.Client, b.nodes[0].meta.OtherNodes()[0]}
		b.reassignInOrder()
		b.flip(1, 20)
		b.flip(1, 230)
		if _, err := r.Verify(b.ctx(), b.localReplica(1, "t")); err != nil {
			return err
		}
		if pass(time.Second); r.Stats().WrongCopies != 2 {
			return fmt.Errorf("stats %+v", r.Stats())
		}
		return b.healthy()
	})
}

// reassignInOrder makes a repair ask node 2 before node 3.
func (b *repairBed) reassignInOrder() {
	b.moveTo("t", 1, 2, 3)
	pass(time.Second)
}

// A follower that catches up waits for the repair of the leader's damaged entry, and the leader keeps running.
func TestRepairDuringCatchUp(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(3)
		b.write(bedRecords / 4)
		b.flip(b.leader("t", 0), bedRecords+10)
		b.start(3)
		if err := within(10*time.Second, func() error { return b.read(3, b.records-1) }); err != nil {
			return err
		}
		return b.healthy()
	})
}

// A node whose WAL cannot be salvaged says what it waits for, and what helps if the wait cannot end.
func TestLostWALsNameTheWayOut(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(2, 3)
		b.damage(2)
		ended := make(chan error)
		go func() { _, err := Open(b.cfg[1]); ended <- err }()
		pass(10 * time.Second)
		client := httpClient(b.t)
		var page bytes.Buffer
		if resp, err := client.Get("http://" + path.Join(b.cfg[1].AdminAddr, "readyz")); err == nil {
			_, _ = page.ReadFrom(resp.Body)
			_ = resp.Body.Close()
		}
		b.stop(1) // an idle node would only slow down the simulated wait
		for _, text := range []string{page.String(), fmt.Sprint(<-ended)} {
			if !strings.Contains(text, "dyno cluster recover") {
				return fmt.Errorf("the node says: %s", text)
			}
		}
		return nil
	})
}

// A disk that refuses all reads for a while starts a rebuild. The rebuild must not give up the only copy of any batch.
func TestRebuildOutlastsReadErrors(t *testing.T) {
	var failing atomic.Bool
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		b.edit(1, ".idx", func(_ string, content []byte, f vfs.File) { _, _ = f.WriteAt([]byte{^content[40]}, 40) })
		failing.Store(true)
		_, _ = b.nodes[0].repairer.Verify(b.ctx(), b.localReplica(1, "t"))
		pass(20 * time.Second)
		failing.Store(false)
		if err := b.healthy(); err != nil || b.nodes[0].repairer.Stats().Rebuilds != 1 {
			return errors.Join(err, fmt.Errorf("stats %+v", b.nodes[0].repairer.Stats()))
		}
		return nil
	}, faulty(func(c vfs.Call) vfs.Fault {
		if failing.Load() && c.Op == vfs.OpRead && path.Ext(c.Name) == ".log" {
			return vfs.Fault{Err: syscall.EIO}
		}
		return vfs.Fault{}
	}, nil))
}

// A damaged batch in a file that is deleted while it is open must not keep the rebuild from starting.
func TestRebuildOfDamagedAndDeletedFile(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		lead := b.leader("t", 0)
		if err := b.read(lead, 19); err != nil {
			return err
		}
		b.flip(lead, 20)
		b.remove(lead, ".log")
		if b.read(lead, 20) == nil {
			return errors.New("the damaged batch was served")
		}
		pass(20 * time.Second)
		return b.healthy()
	}, scrubbing)
}

// A rebuild waits for disk space instead of filling the disk.
func TestRebuildWaitsForSpace(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		const room = 1 << 30
		b.mem[0].SetRoom(room)
		free, _ := b.mem[0].Free(testDir)
		b.mem[0].SetRoom(room - free + 300<<10)
		b.edit(1, ".idx", func(_ string, content []byte, f vfs.File) { _, _ = f.WriteAt([]byte{^content[40]}, 40) })
		_, _ = b.nodes[0].repairer.Verify(b.ctx(), b.localReplica(1, "t"))
		d, err := b.awaitDamage(1, repair.Repairing)
		if err != nil || !strings.Contains(d.Reason, "free disk space") ||
			strings.Contains(b.mem[0].Tree(), "rebuilt") {
			return fmt.Errorf("damage %+v, %v", d, err)
		}
		b.mem[0].SetRoom(room)
		return b.healthy()
	})
}

// A new replica receives whole files, so a damaged batch below the log start must be repaired too.
func TestRepairBelowLogStart(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		h := b.localReplica(b.leader("t", 0), "t")
		if _, err := h.DeleteRecords(b.ctx(), 50); err != nil {
			return err
		}
		b.flip(b.leader("t", 0), 20)
		return within(10*time.Second, func() error {
			_, err := h.Files.ReadOffset(20, 1, true)
			return err
		})
	}, scrubbing)
}

// A damaged entry in the WAL below the log start is not listed, although no replica has a good copy.
func TestLostEntryBelowLogStart(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		_, err := b.localReplica(b.leader("t", 0), "t").DeleteRecords(b.ctx(), 235)
		for _, id := range b.all() {
			b.flip(id, 230)
		}
		if pass(10 * time.Second); len(b.nodes[1].repairer.Damage()) > 0 {
			return fmt.Errorf("node 2 lists %+v", b.nodes[1].repairer.Damage())
		}
		return err
	}, scrubbing)
}

// A running replica drops a damaged entry that the other replicas have already deleted.
func TestRepairDropsDeletedEntry(t *testing.T) { dropDeletedEntries(t, 1) }

// The rebuild also starts if the damaged entries are in more places than one turn of a repair can verify.
func TestRepairDropsScatteredDeletedEntries(t *testing.T) { dropDeletedEntries(t, 20) }

func dropDeletedEntries(t *testing.T, damaged int) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(2)
		b.cfg[1].WAL.BudgetBytes = 64 << 20 // node 2 keeps the entry in its WAL
		b.start(2)
		b.write(bedRecords)
		if _, err := b.localReplica(b.leader("t", 0), "t").DeleteRecords(b.ctx(), 2*bedRecords); err != nil {
			return err
		}
		b.write(2 * bedRecords)
		pass(time.Minute)
		for i := range damaged {
			b.flip(2, bedRecords+2*i)
		}
		pass(10 * time.Second)
		if first := b.localReplica(2, "t").Files.First(); first <= bedRecords || len(b.nodes[1].repairer.Damage()) > 0 {
			return fmt.Errorf("node 2 starts at entry %d, and lists %+v", first, b.nodes[1].repairer.Damage())
		}
		return b.readRange(2, 2*bedRecords, b.records)
	}, scrubbing)
}

// The damaged sequence number of a lost batch must not make the producer's next batch look like a retry.
func TestLostBatchHasNoProducer(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		cl := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		produce := func() error {
			r, err := cl.ProduceSync(b.ctx(), &kgo.Record{Topic: "t", Value: recordValue(b.records)}).First()
			if b.records++; err == nil && int(r.Offset) != b.records-1 {
				return fmt.Errorf("record %d was acknowledged at offset %d", b.records-1, r.Offset)
			}
			return err
		}
		if err := produce(); err != nil {
			return err
		}
		b.stop(1)
		b.overwrite(1, bedRecords, -13, []byte{1}) // the last byte of the base sequence, which was 0
		b.start(1)
		if _, err := b.awaitDamage(1, repair.Lost); err != nil {
			return err
		}
		return errors.Join(produce(), b.read(1, b.records-1))
	})
}

// A node that is stopping still stores records, so a leader that needs the node keeps accepting them.
func TestStoppingNodeStillCounts(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.transferLeadership("t", 1)
		b.stop(3)
		pass(12 * time.Second) // node 3 is fenced
		ctx, cancel := context.WithCancel(b.ctx())
		drained := make(chan error)
		go func() { drained <- b.nodes[1].Drain(ctx) }()
		pass(2 * time.Second)
		state, _ := b.nodes[0].meta.Image().Broker(2)
		start := time.Now()
		b.write(1)
		took := time.Since(start)
		cancel()
		if <-drained; !state.Draining || took > time.Second {
			return fmt.Errorf("node 2 is draining: %v; the write took %v", state.Draining, took)
		}
		return nil
	})
}

// After all records are deleted, a partition has one file without entries, whose index holds the checkpoint.
func TestScrubChecksEmptyFile(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		var all kadm.Offsets
		all.AddOffset("t", 0, -1, -1)
		if _, err := kadm.NewClient(b.client()).DeleteRecords(b.ctx(), all); err != nil {
			return err
		}
		files := b.localReplica(2, "t").Files
		err := within(time.Minute, func() error {
			if files.First() <= files.Last() {
				return fmt.Errorf("the files hold the entries %d to %d", files.First(), files.Last())
			}
			return nil
		})
		b.edit(2, ".idx", func(_ string, content []byte, f vfs.File) {
			_, _ = f.WriteAt([]byte{^content[len(content)-20]}, int64(len(content)-20))
		})
		if pass(6 * time.Second); b.nodes[1].repairer.Stats().Rebuilds != 1 {
			return errors.Join(err, errors.New("the files were not rebuilt"))
		}
		return err
	}, scrubbing, func(c *Config) { c.Limits.RetentionEvery = time.Second })
}

// limitedCopies blocks once its budget of requests is used up, because a repair that never pauses would stop the
// simulated clock.
type limitedCopies struct {
	repair.Client
	budget *atomic.Int64
}

func (c limitedCopies) Copy(ctx context.Context, to ids.NodeID, r admin.Copy) (admin.Copied, error) {
	if c.budget.Add(-1) < 0 {
		<-ctx.Done()
	}
	return c.Client.Copy(ctx, to, r)
}

// A request for a damaged batch reports the damage again. If no replica has a good copy, the repair must still pause
// between its attempts: if the batch has expired and is not listed, and if one attempt takes several turns.
func TestRepairPauses(t *testing.T) {
	t.Run("expired", func(t *testing.T) { repairPauses(t, 50, 1, 0) })
	t.Run("many", func(t *testing.T) { repairPauses(t, 0, 20, 20) })
}

func repairPauses(t *testing.T, logStart ids.Offset, batches, wantListed int) {
	const apart = 70 // further than the repair looks ahead
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.write(batches * apart)
		pass(3 * time.Second)
		if _, err := b.localReplica(b.leader("t", 0), "t").DeleteRecords(b.ctx(), logStart); err != nil {
			return err
		}
		var budget atomic.Int64
		budget.Store(int64(batches) * 200)
		for i, id := range b.all() {
			r := b.nodes[i].repairer
			r.Client = limitedCopies{r.Client, &budget}
			for k := range batches {
				b.flip(id, 20+apart*k)
			}
		}
		if _, err := b.nodes[0].repairer.Verify(b.ctx(), b.localReplica(1, "t")); err != nil {
			return err
		}
		pass(time.Minute)
		if listed := b.nodes[0].repairer.Damage(); budget.Load() < 0 || len(listed) != wantListed {
			return fmt.Errorf("%d requests are left, and %d ranges are listed", budget.Load(), len(listed))
		}
		return nil
	})
}
