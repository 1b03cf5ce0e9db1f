package store

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"dyno/wal/vfs"
)

// firstShared returns a node whose first batch is in a shared segment, with that batch and its place on the disk.
func firstShared(t *testing.T) (n *sharedNode, batch Entry, file string, pos int64) {
	n = newSharedNode(t, 1)
	n.write(0, 1, false, 25_000)
	at, err := n.wal.Places(1, 1, 2)
	n.must(errors.Join(err, n.offload(func() bool { return true })))
	return n, n.models[0].entries[0], "/wal/0000000000000001.shared", at[0].Pos + at[0].Bytes/2
}

// A consumer never gets a damaged batch, and gets the good batch if the repair ends before its last attempt.
func TestRepairDuringAConsumersRead(t *testing.T) {
	for repairAt := 1; repairAt <= 3; repairAt++ { // the reads are from the cache and from the disk
		n, good, file, pos := firstShared(t)
		n.flip(file, pos)
		reads := 0
		n.setPlan(func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpRead && strings.HasSuffix(c.Name, ".shared") {
				if reads++; reads == repairAt {
					n.plan.Store(nil)
					n.must(n.logs[0].Repair([]Entry{good}))
				}
			}
			return vfs.Fault{}
		})
		got, err := n.logs[0].ReadOffsetInto(0, 1, true, dirty)
		if repaired := repairAt < 3; repaired && (err != nil || !bytes.Equal(got[0], good.Data)) ||
			!repaired && (!errors.Is(err, ErrCorrupt) || got != nil) {
			t.Errorf("repair before read %d: %d batches, %v", repairAt, len(got), err)
		}
	}
}

// A consumer's reads keep a good copy in the page cache, which must not hide the damage on the disk from the scrub.
func TestVerifyBypassesTheCache(t *testing.T) {
	n, good, file, pos := firstShared(t)
	f, err := n.mem.Open(file)
	n.must(err)
	defer f.Close()
	was := make([]byte, 1)
	_, readErr := f.ReadAt(was, pos)
	_, damageErr := f.WriteAt([]byte{^was[0]}, pos)
	n.must(errors.Join(readErr, damageErr, f.Datasync()))
	_, err = f.WriteAt(was, pos)
	n.must(errors.Join(err, n.mem.Lose(file)))
	if got, err := n.logs[0].ReadOffsetInto(0, 1, true, dirty); err != nil || !bytes.Equal(got[0], good.Data) {
		t.Fatalf("the consumer did not get the cached copy: %v", err)
	}
	if v, err := n.logs[0].Verify(1, 2, 1<<20); err != nil || len(v.Damaged) != 1 {
		t.Errorf("Verify found %d damaged batches (%v), want 1", len(v.Damaged), err)
	}
}
