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
	commit := r.knownCommit()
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
		r.store.hard.Commit = max(r.store.hard.Commit, uint64(r.applied))
		clear(r.entries)
	}
	return nil
}

// knownCommit returns the index up to which replay may apply entries. The single-member fast path does not store its
// commit index, so the stored index can be far behind after a crash. However, an entry is committed as soon as the only
// member has it on disk, and another member can exist only after a membership change, at which replay stops.
func (r *Replica) knownCommit() ids.LogIndex {
	if r.onlyMember() && !r.belowFloor() && r.cfg.Sites.Min <= 1 { // minsites.go derives the visible index from it
		return r.store.log.Last()
	}
	return ids.LogIndex(r.store.hard.Commit)
}
