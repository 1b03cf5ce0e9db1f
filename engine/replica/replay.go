package replica

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// replay applies the entries that are known to be committed, before the RawNode is created. Without replay, Raft would
// read these entries twice: once to look for membership changes before it campaigns, and once to apply them.
// Config.Replay can often supply them without reading the disk. The replay stops before the first membership change
// that is newer than the current membership, and Raft applies the remaining entries.
func (r *Replica) replay() error {
	commit := ids.LogIndex(r.store.hard.Commit)
	for r.cfg.Replay != nil && r.applied < commit {
		list, err := r.cfg.Replay(r.applied+1, commit+1)
		if err != nil {
			return fmt.Errorf("%w: cannot replay the log from index %d: %w", ErrDamaged, r.applied+1, err)
		}
		r.entries = r.entries[:0]
		for i := range list {
			e := &list[i]
			data := e.Data
			if e.Type != raftpb.EntryNormal {
				if idxOf(e) > r.store.confAt {
					break
				}
				data = nil
			}
			r.entries = append(r.entries, Entry{Index: idxOf(e), Term: termOf(e), Data: data})
		}
		n := len(r.entries)
		if n == 0 {
			return nil
		}
		if err := r.sm.Apply(r.entries); err != nil {
			return fmt.Errorf("%w: cannot replay entries %d to %d: %w", ErrDamaged, r.entries[0].Index,
				r.entries[n-1].Index, err)
		}
		r.applied = r.entries[n-1].Index
		clear(r.entries)
	}
	return nil
}
