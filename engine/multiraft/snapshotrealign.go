package multiraft

import (
	"fmt"

	"dyno/engine/ids"
	"dyno/wal"
)

// Realign returns the records that make a group's log continue after an installed snapshot with the given index and
// term. The records are needed if the node stopped after the snapshot's state became durable but before the log was
// reset. Realign returns no records if the log already matches the snapshot. It compares terms, because the log may
// hold another leader's entry at the snapshot's index. Before calling Manager.Open, the caller must write the records
// in one append and wait until the append is durable.
func Realign(log Log, g ids.GroupID, at ids.LogIndex, term ids.Term) ([]wal.Record, error) {
	if at == 0 {
		return nil, nil
	}
	records := []wal.Record{{Stream: uint64(g), Kind: wal.KindTruncateBefore, Index: uint64(at) + 1,
		Term: uint64(term)}}
	if info, ok := log.Info(uint64(g)); ok && info.Last >= uint64(at) {
		if info.First > uint64(at)+1 {
			return nil, nil // the log was already truncated past the snapshot's index
		}
		have, err := log.Term(uint64(g), uint64(at))
		if err != nil {
			return nil, fmt.Errorf("cannot read the term of entry %d of group %d: %w", at, g, err)
		}
		if ids.Term(have) == term {
			return nil, nil
		}
		records = append([]wal.Record{{Stream: uint64(g), Kind: wal.KindTruncateAfter, Index: uint64(at)}}, records...)
	}
	return records, nil
}
