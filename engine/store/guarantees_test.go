package store

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"dyno/wal/vfs"
)

// unopenedIsKept: the batches of a log that is closed or could not be opened survive, until the log is removed.
func unopenedIsKept(t *testing.T) error {
	n := newSharedNode(t, 2)
	n.fill(4, 25_000)
	n.expire(0, 1)
	n.restart(1)
	n.must(n.collect(true))
	held := n.shared.Stats().HeldBytes
	n.open(1)
	if err := n.check(1); err != nil {
		return err
	}
	n.must(n.logs[1].Close())
	n.must(n.collect(true))
	n.open(1)
	if err := n.check(1); err != nil {
		return err
	}
	n.must(errors.Join(n.logs[1].Close(), n.shared.Remove(n.disk, "/parts/1"), n.collect(false)))
	if held == 0 || n.shared.Stats().Segments > 0 {
		t.Errorf("%d bytes were held; at the end: %+v", held, n.shared.Stats())
	}
	return nil
}

// missingIsKept: the batches of a log survive a start without the log's directory, as when a volume is not mounted.
func missingIsKept(t *testing.T) error {
	n := newSharedNode(t, 1)
	n.fill(4, 25_000)
	move := func(from, to string) {
		names, err := n.mem.List(from)
		n.must(errors.Join(err, n.mem.MkdirAll(to)))
		for _, name := range names {
			n.must(n.mem.Rename(from+"/"+name, to+"/"+name))
		}
		n.must(n.mem.Remove(from))
	}
	n.must(n.wal.Close())
	move("/parts/0", "/aside")
	n.start(0)
	if _, err := Open(Options{FS: n.disk, Dir: "/parts/0", Shared: n.shared, AtLeast: 1}); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("got %v, want ErrCorrupt", err)
	}
	n.must(n.collect(true))
	move("/aside", "/parts/0")
	n.open(0)
	return n.check(0)
}

// failedIsKept: a checkpoint whose sync failed may still be on disk, so the segments it refers to must be kept.
func failedIsKept(t *testing.T) error {
	n := newSharedNode(t, 1)
	n.write(0, 1, false, 25_000)
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, idxSuffix) {
			return vfs.Fault{Err: syscall.EIO}
		}
		return vfs.Fault{}
	})
	if err := n.offload(func() bool { return true }); !errors.Is(err, ErrFailed) {
		t.Fatalf("got %v, want ErrFailed", err)
	}
	n.plan.Store(nil)
	n.must(n.collect(true))
	if n.shared.Stats().Discarded > 0 {
		return errors.New("the segment was discarded")
	}
	n.must(n.wal.Close())
	n.start(1)
	return n.check(0)
}

// tornIndexIsKept: a segment is not trimmed while an index that refers to it cannot be read.
func tornIndexIsKept(t *testing.T) error {
	n := newSharedNode(t, 3)
	n.fill(4, 25_000)
	index := n.logs[0].view.Load().files[0].key.path + idxSuffix
	n.flip(index, 150)
	n.must(n.logs[2].Remove())
	if err := n.collect(true); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), index) {
		t.Errorf("got %v, want damage in %s", err, index)
	}
	n.flip(index, 150)
	return n.check(0, 1)
}

// readerMeetsRetention: a reader whose file is dropped during the read gets ErrCompacted, whatever the segment holds.
func readerMeetsRetention(t *testing.T) error {
	return errors.Join(readIntoMeetsRetention(t, nil, true), readIntoMeetsRetention(t, dirty, true))
}

// consumerMeetsRetention: that also holds if the bytes pass the checksum, as another partition's batch could.
func consumerMeetsRetention(t *testing.T) error { return readIntoMeetsRetention(t, dirty, false) }

func readIntoMeetsRetention(t *testing.T, alloc func(int) []byte, punch bool) error {
	n := newSharedNode(t, 2)
	n.fill(1, 25_000)
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && strings.HasSuffix(c.Name, ".shared") {
			n.plan.Store(nil)
			if n.expire(0, 1); punch {
				n.must(n.collect(true))
			}
		}
		return vfs.Fault{}
	})
	if _, err := n.logs[0].ReadOffsetInto(0, 1, true, alloc); !errors.Is(err, ErrCompacted) {
		return fmt.Errorf("got %v, want ErrCompacted", err)
	}
	return nil
}

// inLogIsLeftAlone: a segment that was just shared has no references yet, and Collect waits for them.
func inLogIsLeftAlone(t *testing.T) error {
	n := newSharedNode(t, 1)
	for range 2 * testSegmentBytes / 25_000 {
		n.write(0, 1, false, 25_000)
	}
	n.must(n.wal.Share(1))
	if err := n.collect(true); err != nil {
		return err
	}
	n.must(n.offload(func() bool { return true }))
	return n.check(0)
}

// droppedDurably: segments are kept until the checkpoint that drops their references is durable.
func droppedDurably(t *testing.T) error {
	n := newSharedNode(t, 1)
	n.fill(20, 25_000) // more segments than the WAL keeps as spares
	var cut *vfs.Mem
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpWrite && strings.HasSuffix(c.Name, idxSuffix) { // the checkpoint record
			n.plan.Store(nil)
			n.must(errors.Join(n.collect(true), n.mem.SyncDir("/wal")))
			cut = n.mem.Crash(1)
		}
		return vfs.Fault{}
	})
	_, err := n.logs[0].TruncateBefore(n.models[0].last().End / 2)
	n.must(err)
	n.mem = cut
	n.restart(1)
	return n.check(0)
}

// deadSpaceIsBounded: one partition that keeps its records does not pin the space of the other partition.
func deadSpaceIsBounded(t *testing.T) error {
	n := newSharedNode(t, 2)
	n.fill(10, 50_000)
	n.expire(0, 1)
	n.must(n.collect(false))
	if live := n.shared.Stats().LiveBytes; 4*n.space() > 5*live {
		return fmt.Errorf("%d bytes on the disk for %d live bytes", n.space(), live)
	}
	return n.check(1)
}

// sharedGuarantees are scenarios, each with the mutant that must make it fail.
var sharedGuarantees = map[string]struct {
	run    func(*testing.T) error
	mutant string
}{
	"unopened log": {unopenedIsKept, "forget-unopened"},
	"closed log":   {unopenedIsKept, "forget-closed"},
	"in the WAL":   {inLogIsLeftAlone, "collect-in-log"},
	"power cut":    {droppedDurably, "early-view"},
	"dead space":   {deadSpaceIsBounded, "no-bound"},
	"missing log":  {missingIsKept, "forget-missing"},
	"failed log":   {failedIsKept, "forget-failed"},
	"torn index":   {tornIndexIsKept, "trim-incomplete"},
	"reader":       {readerMeetsRetention, "no-recheck"},
	"consumer":     {consumerMeetsRetention, "no-recheck"},
	"wrong copy":   {repairIsDurable, "repair-any-copy"},
	"repair":       {repairIsDurable, "repair-no-sync"},
	"replacement":  {replacementIsAtomic, "replace-unmarked"},
}

func TestSharedGuarantees(t *testing.T) {
	for name, g := range sharedGuarantees {
		t.Run(name, func(t *testing.T) {
			if err := g.run(t); err != nil {
				t.Error(err)
			}
		})
	}
}
