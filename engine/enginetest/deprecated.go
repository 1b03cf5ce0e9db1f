package enginetest

import (
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/wal"
)

// Cold implements multiraft.Cold by reading entries from the files of one partition.
//
// Deprecated: A Node attaches the files of its replicas itself.
type Cold struct {
	*store.Log
	Partition int
}

func (c Cold) cold() hosting.ColdLog { return hosting.ColdLog{Files: c.Log, Group: group(c.Partition)} }

// First implements multiraft.Cold.
func (c Cold) First() ids.LogIndex { return c.cold().First() }

// Term implements multiraft.Cold.
func (c Cold) Term(i ids.LogIndex) (ids.Term, error) { return c.cold().Term(i) }

// Entries implements multiraft.Cold.
func (c Cold) Entries(lo, hi ids.LogIndex, maxBytes int64) ([]wal.Record, error) {
	return c.cold().Entries(lo, hi, maxBytes)
}

// Move atomically copies a partition's state and entries to the partition's files. The argument named last is the index
// of the last entry to copy. The read callback must return one or more entries that start at the requested index.
//
// Deprecated: Use Node.ToFiles, which copies the entries with the same code as a real broker.
func Move(p *partition.Partition, g *multiraft.Group, files *store.Log, last ids.LogIndex,
	read func(next uint64) ([]wal.Record, error)) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, files.Discard())
		}
	}()
	for next := files.Last() + 1; next <= last; {
		list, err := read(uint64(next))
		if err != nil {
			return fmt.Errorf("cannot read entries from index %d: %w", next, err)
		}
		out := make([]store.Entry, len(list))
		for i, r := range list {
			out[i] = store.Entry{Index: ids.LogIndex(r.Index), Term: ids.Term(r.Term), Type: r.Type, Data: r.Data}
		}
		if err := files.Append(out); err != nil {
			return err
		}
		next = ids.LogIndex(list[len(list)-1].Index) + 1
	}
	state := p.State()
	if err := files.Checkpoint(g.Members().Pack(state)); err != nil {
		return err
	}
	p.Moved(last)
	return nil
}
