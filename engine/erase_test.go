package engine

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/wal/vfs"
)

const testEraseWithin = 40 * time.Second

func erasing(c *Config) { c.Limits.EraseWithin, c.Limits.RetentionEvery = testEraseWithin, time.Second }

var errNotErased = errors.New("a deleted record is still on the disk")

// checkErased looks for the given records in all files of all nodes.
func (b *repairBed) checkErased(records ...int) (err error) {
	for _, id := range b.all() {
		b.edit(id, "", func(name string, content []byte, _ vfs.File) {
			for _, record := range records {
				if bytes.Contains(content, fmt.Appendf(nil, "<record %d>", record)) {
					err = fmt.Errorf("%w: node %d has record %d in %s", errNotErased, id, record, name)
				}
			}
		})
	}
	return err
}

func numbers(from, to int) (list []int) {
	for ; from < to; from++ {
		list = append(list, from)
	}
	return list
}

// deleteRecords deletes records of the topic t that are in files, in the WAL, and in the WAL's recycled segments.
func (b *repairBed) deleteRecords() error {
	below := kadm.Offsets{"t": {0: {Topic: "t", At: bedRecords - 10}}}
	res, err := kadm.NewClient(b.client()).DeleteRecords(b.ctx(), below)
	return errors.Join(err, res.Error())
}

// deletions are the ways in which records get deleted. Each has a deadline, although the nodes are idle.
var deletions = map[string]func(*repairBed) error{
	"delete records": func(b *repairBed) error {
		err := b.deleteRecords()
		pass(testEraseWithin)
		return errors.Join(err, b.checkErased(numbers(0, bedRecords-10)...), b.readRange(1, bedRecords-10, bedRecords))
	},
	"delete records, with restarts": func(b *repairBed) error {
		err := b.deleteRecords()
		for i := range 3 {
			if pass(testEraseWithin / 3); i == 2 { // the deadline; a further start may overwrite the records by chance
				err = errors.Join(err, b.checkErased(numbers(0, bedRecords-10)...))
			}
			b.powerCut(1)
			b.start(1)
		}
		return errors.Join(err, b.checkErased(numbers(0, bedRecords-10)...))
	},
	"delete topic": func(b *repairBed) error {
		c := newTable(b)
		for i := range 50 { // the topics share segments
			c.update(1, 1000+i)
			b.write(1)
		}
		b.write(100)
		_, err := kadm.NewClient(b.client()).DeleteTopic(b.ctx(), "c")
		pass(testEraseWithin)
		return errors.Join(err, b.checkErased(numbers(1000, 1050)...), b.healthy())
	},
	"compaction with a maximum lag": func(b *repairBed) error {
		c := newTable(b, "cleanup.policy", "compact", "max.compaction.lag.ms", "2000",
			"min.cleanable.dirty.ratio", "0.9")
		c.update(300, 1000)
		c.set("key 7", nil)
		c.set("key 200", recordValue(2000))
		pass(testEraseWithin/2 - time.Second)
		return errors.Join(b.checkErased(1007, 1200), c.checkAll())
	},
}

func sorting(c *Config) { c.WAL.SharedBatchBytes = 32 << 10 }

func TestDeletedRecordsAreErased(t *testing.T) {
	for name, scenario := range deletions {
		t.Run(name+", copied", func(t *testing.T) { wantOnRepairBed(t, 1, scenario, erasing) })
		t.Run(name+", shared", func(t *testing.T) { wantOnRepairBed(t, 3, scenario, erasing, sharing) })
		t.Run(name+", sorted", func(t *testing.T) { wantOnRepairBed(t, 1, scenario, erasing, sorting) })
	}
}

// An idle node writes nothing before a deletion, and nothing once the deletion is erased, also after a restart.
func TestIdleNodeErasesNothing(t *testing.T) {
	var writes atomic.Int64
	counting := func(c *Config) {
		c.FS = vfs.NewFaulty(c.FS, func(call vfs.Call) vfs.Fault {
			if call.Op == vfs.OpWrite || call.Op == vfs.OpPunch || call.Op == vfs.OpCreate {
				writes.Add(1)
			}
			return vfs.Fault{}
		})
	}
	wantOnRepairBed(t, 1, func(b *repairBed) (err error) {
		restart := func() { b.stop(1); b.start(1) }
		for _, event := range []func(){func() {}, func() { err = b.deleteRecords() }, restart} {
			event()
			pass(testEraseWithin)
			before := writes.Load()
			if pass(3 * testEraseWithin); writes.Load() != before || before == 0 {
				return fmt.Errorf("the idle node went from %d to %d writes", before, writes.Load())
			}
		}
		if n := b.nodes[0].eraser.Erasures(); n > 0 {
			return fmt.Errorf("%d erasures after the restart", n)
		}
		return err
	}, erasing, counting)
}

// A damaged batch that no replica can repair does not keep the other deleted records of its file from being erased.
func TestErasurePassesDamage(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b, "cleanup.policy", "compact", "max.compaction.lag.ms", "2000")
		c.update(300, 1000)
		pass(testEraseWithin)
		c.alter("max.compaction.lag.ms", "20000")
		c.set("key 100", recordValue(2100))
		c.set("key 200", recordValue(2200))
		err := within(time.Minute, func() error { _, err := c.read(1); return errors.Join(err, c.check(1)) })
		b.overwriteAll(1, 1101)
		pass(testEraseWithin)
		return errors.Join(err, b.checkErased(1100, 1200))
	}, erasing)
}

// The writes of an erasure follow the deleted bytes, and not the size of a segment.
func TestErasureWritesLittle(t *testing.T) {
	const segmentBytes = 2<<20 - 64<<10
	var written atomic.Int64
	counting := func(c *Config) {
		c.WAL.SegmentBytes, c.WAL.BudgetBytes, c.WAL.SpareSegments = segmentBytes, 16*segmentBytes, 2
		c.WAL.SharedBatchBytes = 4000
		c.FS = vfs.NewFaulty(c.FS, func(call vfs.Call) vfs.Fault {
			if call.Op == vfs.OpWrite && call.Len > 16<<10 && strings.Contains(call.Name, "/wal/") { // not a frame
				written.Add(call.Len)
			}
			return vfs.Fault{}
		})
	}
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b, "cleanup.policy", "compact", "max.compaction.lag.ms", "10000")
		pass(5 * time.Second)
		written.Store(0)
		for i := range 45 {
			c.set(fmt.Sprint("key ", i%3), recordValue(1000+i))
			pass(time.Second)
		}
		// The first erasure also overwrites the WAL's copy of the topic t.
		if n := b.nodes[0].eraser.Erasures(); n < 2 || written.Load() > segmentBytes/2 {
			return fmt.Errorf("%d erasures have written %d bytes to the WAL's files", n, written.Load())
		}
		return errors.Join(b.checkErased(numbers(1000, 1010)...), c.checkAll())
	}, erasing, counting)
}
