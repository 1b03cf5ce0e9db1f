package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/repair"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// repairBed is a cluster on a simulated clock, whose topic t has one partition with a replica on every node. Record i
// is a batch of its own at offset i.
type repairBed struct {
	*testCluster
	network *memNetwork
	records int
}

// bedRecords is how many records a new repairBed has. The first half is in partition files, and the end is in the WAL.
const bedRecords = 240

// onRepairBed runs a scenario, and returns the first error that the scenario reports.
func onRepairBed(t *testing.T, nodes int, scenario func(*repairBed) error, set ...func(*Config)) (err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &repairBed{network: new(memNetwork)}
		b.testCluster = newTestCluster(t, nodes, append([]func(*Config){b.network.use, smallLog, func(c *Config) {
			c.WAL.MoveEvery, c.Scrub = 50*time.Millisecond, ScrubConfig{Every: time.Second, Off: true}
			c.Gossip.NewsInterval, c.WAL.TailBytes = 0, 1
			if nodes == 1 {
				c.Peers = nil
			}
		}}, set...)...)
		b.options = []kgo.Opt{b.network.dialer()}
		b.topic("t", 1, int16(nodes), "segment.bytes", "1048576")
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
		if len(d) > 0 || err != nil || n.dir.Meta().Life > 0 {
			return fmt.Errorf("node %d: damage %+v, %v; lost WALs: %d", n.ID(), d, err, n.dir.Meta().Life)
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
		time.Sleep(6 * time.Second)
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
	var port atomic.Int32
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		client := &http.Client{Transport: &http.Transport{DialContext: b.network.dial, DisableKeepAlives: true}}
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
		time.Sleep(time.Second)
		return b.healthy()
	}, func(c *Config) { c.AdminAddr = fmt.Sprint("127.0.0.1:", port.Add(1)) })
}

// The offloader does not wait for the repair of a WAL entry, so damage on a majority stops no other topic.
func TestOffloadDamagedEntries(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.flip(2, 230)
		b.zero(3, 230)
		b.write(bedRecords)
		time.Sleep(2 * time.Second)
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
		if err != nil || !d.Stopped || !strings.Contains(d.Reason, "dyno cluster recover") {
			return fmt.Errorf("damage %+v, %v", d, err)
		}
		time.Sleep(5 * time.Second)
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
		b.transferLeadership("t", 1)
		cl := b.client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		produce := func() error {
			return cl.ProduceSync(b.ctx(), &kgo.Record{Topic: "t", Value: recordValue(b.records)}).FirstErr()
		}
		err := produce()
		b.records++
		time.Sleep(time.Second)
		b.powerCut(2, 3)
		if err = errors.Join(err, produce()); err != nil {
			return err
		}
		b.cutAfterConfirming(1)
		b.flip(1, b.records)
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
		if time.Sleep(time.Second); r.Stats().WrongCopies != 2 {
			return fmt.Errorf("stats %+v", r.Stats())
		}
		return b.healthy()
	})
}

// reassignInOrder makes a repair ask node 2 before node 3.
func (b *repairBed) reassignInOrder() {
	b.moveTo("t", 1, 2, 3)
	time.Sleep(time.Second)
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
	var port atomic.Int32
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(2, 3)
		b.damage(2)
		ended := make(chan error)
		go func() { _, err := Open(b.cfg[1]); ended <- err }()
		time.Sleep(10 * time.Second)
		client := &http.Client{Transport: &http.Transport{DialContext: b.network.dial, DisableKeepAlives: true}}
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
	}, func(c *Config) { c.AdminAddr = fmt.Sprint("127.0.0.1:", port.Add(1)) })
}
