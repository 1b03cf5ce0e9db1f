package hosting

import (
	"errors"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/wal"
)

// ColdLog lets a Raft group read the log entries that have been moved from the WAL to the partition's files.
type ColdLog struct {
	Files *store.Log
	Group ids.GroupID
}

var _ multiraft.Cold = ColdLog{}

// First implements multiraft.Cold.
func (c ColdLog) First() ids.LogIndex {
	if first := c.Files.First(); first <= c.Files.Last() {
		return first
	}
	return 0
}

// Term implements multiraft.Cold.
func (c ColdLog) Term(i ids.LogIndex) (ids.Term, error) {
	t, err := c.Files.Term(i)
	return t, compacted(err)
}

// Entries implements multiraft.Cold.
func (c ColdLog) Entries(lo, hi ids.LogIndex, maxBytes int64) ([]wal.Record, error) {
	list, err := c.Files.Entries(lo, hi, maxBytes)
	if err != nil {
		return nil, compacted(err)
	}
	out := make([]wal.Record, len(list))
	for i, e := range list {
		out[i] = wal.Record{
			Stream: uint64(c.Group), Kind: wal.KindEntry, Type: e.Type,
			Index: uint64(e.Index), Term: uint64(e.Term), Data: e.Data,
		}
	}
	return out, nil
}

// compacted translates the store's error for deleted entries into the error that Raft expects.
func compacted(err error) error {
	if errors.Is(err, store.ErrCompacted) {
		return replica.ErrCompacted
	}
	return err
}
