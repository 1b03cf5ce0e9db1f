package wal_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// manyOwners returns a sorted segment with one entry for each owner.
func manyOwners(t *testing.T, owners int) *sorter {
	m := newSorter(t, 1<<20, func(i int) (uint64, int) { return uint64(i + 1), 1<<20*7/8/owners - 56 })
	must(t, m.sortAs(iosched.Reclaim, m.owned()))
	return m
}

// readEach reads every owner's entry, and returns the mean number of bytes that this takes besides the entry.
func (m *sorter) readEach() (overhead int64, err error) {
	var read atomic.Int64
	m.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && c.Name == firstPacked {
			read.Add(c.Len)
		}
		return vfs.Fault{}
	})
	for _, e := range m.live {
		err = errors.Join(err, m.read(e.owner, e))
		read.Add(-2 * e.Bytes)
	}
	return read.Load() / int64(len(m.live)), err
}

// tableReadsAreBounded checks that a read costs no more among 1,500 owners than among 100.
func tableReadsAreBounded(t *testing.T) (err error) {
	synctest.Test(t, func(t *testing.T) {
		few, many := manyOwners(t, 100), manyOwners(t, 1500)
		defer few.l.Close()
		defer many.l.Close()
		fewBytes, fewErr := few.readEach()
		manyBytes, manyErr := many.readEach()
		must(t, errors.Join(fewErr, manyErr))
		if manyBytes > fewBytes {
			err = fmt.Errorf("a read takes %d more bytes among 100 owners, and %d among 1,500", fewBytes, manyBytes)
		}
	})
	return err
}

func TestTableReadsAreBounded(t *testing.T) { must(t, tableReadsAreBounded(t)) }

// A cached directory does not mislead a reader after its table was damaged or replaced.
func TestOutdatedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := manyOwners(t, 300)
		defer m.l.Close()
		readAll := func() {
			_, err := m.readEach()
			must(t, err)
		}
		readAll()
		flip(m.mem, firstPacked, 16+24*70+12, 1) // where the 71st block has the position of its extents
		readAll()
		for owner := range uint64(200) {
			m.drop(owner + 1)
		}
		must(t, m.sortAs(iosched.Reclaim, m.owned()))
		readAll()
	})
}
