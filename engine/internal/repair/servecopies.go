package repair

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/crc32c"
	"dyno/wal"
)

// pieceBytes is how much data is verified or copied at a time. A larger batch is handled on its own.
const pieceBytes = 1 << 20

func checksum(c *admin.Copied) uint32 {
	sum := crc32c.Checksum(c.State)
	for i := range c.Entries {
		sum = crc32c.Update(sum, c.Entries[i].Data)
	}
	return sum
}

// Copy implements admin.Copier. It works as soon as the WAL is open, and whether or not the replica is open.
func (r *Repairer) Copy(ctx context.Context, req admin.Copy) (out admin.Copied, err error) {
	s := r.storage.Load()
	switch {
	case req.Cluster != r.Dir.ClusterName():
		return out, &admin.Error{Kind: admin.Foreign,
			Text: fmt.Sprintf("node %d belongs to another cluster", r.Dir.Node)}
	case s == nil:
		return out, r.Meta.StartingError()
	case req.Checkpoint && req.Group == ids.MetadataGroup:
		out.State, out.StateAt, err = r.Meta.ExportSnapshot(ctx)
	case req.Checkpoint:
		out, err = r.localCheckpoint(s, &req)
	default:
		out, err = r.localEntries(s, &req)
	}
	out.Sum = checksum(&out)
	return out, err
}

// openReplica returns the group's replica if it is open, and otherwise nil.
func (r *Repairer) openReplica(g ids.GroupID) *hosting.Replica {
	if open := r.Replicas.Get(g); open != nil && !open.Removed() {
		return open
	}
	return nil
}

func (r *Repairer) localCheckpoint(s *hosting.Storage, req *admin.Copy) (admin.Copied, error) {
	var c *hosting.Checkpoint
	if open := r.openReplica(req.Group); open != nil {
		c = open.Checkpoint()
	} else if closed := r.Replicas.Damaged(req.Group); closed != nil {
		c = closed.Before
	}
	if c != nil {
		return admin.Copied{Start: new(admin.Position(c.Start)), State: c.State, StateAt: c.At}, nil
	}
	found, err := store.SalvageCheckpoint(s.FileOptions(req.Topic, req.Partition))
	return admin.Copied{Start: (*admin.Position)(found.Start), State: found.State, StateAt: found.Last}, err
}

// localEntries reads entries from the WAL or, if that fails, from the partition's files.
func (r *Repairer) localEntries(s *hosting.Storage, req *admin.Copy) (out admin.Copied, err error) {
	open := r.openReplica(req.Group)
	out = r.describe(s.WAL, open, req) // before the read, which must not return an entry that was replaced since
	stream, lo := uint64(req.Group), uint64(req.From)
	list, err := s.WAL.Read(stream, lo, uint64(req.To), pieceBytes)
	if damage, ok := errors.AsType[*wal.DamageError](err); ok && uint64(req.To) > lo+1 {
		list, err = s.WAL.Read(stream, lo, max(damage.Index, lo+1), pieceBytes)
	}
	for _, e := range list {
		out.Entries = append(out.Entries,
			admin.Entry{Index: ids.LogIndex(e.Index), Term: ids.Term(e.Term), Type: e.Type, Data: e.Data})
	}
	if hosting.IsDamage(err) {
		out.Damaged = 1
		r.Report(req.Group, err)
	} else if !errors.Is(err, wal.ErrCompacted) && !errors.Is(err, wal.ErrUnavailable) {
		return out, err
	}
	if req.Group == ids.MetadataGroup || req.From <= out.Deleted {
		return out, nil
	}
	found, err := r.readFiles(s, open, req)
	for _, e := range found.Entries {
		out.Entries, out.Term = append(out.Entries, admin.Entry(e)), found.Entries[0].Term
		if e.Index > out.Committed { // the files hold only committed entries
			out.Committed, out.CommittedTerm = e.Index, e.Term
		}
	}
	if len(found.Damaged) > 0 {
		out.Damaged, out.Term = len(found.Damaged), ids.Term(found.Damaged[0].Term)
	}
	return out, err
}

// describe fills in the fields of a response that need no disk access.
func (r *Repairer) describe(log *wal.Log, open *hosting.Replica, req *admin.Copy) (out admin.Copied) {
	info, _ := log.Info(uint64(req.Group))
	cut := ids.LogIndex(max(info.First, 1) - 1)
	out.Committed = max(ids.LogIndex(info.State.Commit), cut)
	if req.Group == ids.MetadataGroup {
		out.Deleted = cut
		out.Leads = r.Meta.IsOpen() && r.Meta.Group.Status().State == replica.Leader
		if r.Meta.IsOpen() {
			out.Committed = max(out.Committed, r.Meta.Group.Status().Applied)
		}
	} else if open != nil {
		// An entry can be committed before it has replaced an older entry in the WAL. An applied entry is in the WAL.
		status := open.Group.Status()
		out.Committed, out.Deleted = max(out.Committed, status.Applied), open.Files.First()-1
		out.Leads = status.State == replica.Leader
	}
	termOf := func(index ids.LogIndex) ids.Term {
		term, err := log.Term(uint64(req.Group), uint64(index))
		if err != nil && open != nil {
			term, _ := open.Files.Term(index)
			return term
		}
		return ids.Term(term)
	}
	out.Term, out.CommittedTerm = termOf(req.From), termOf(out.Committed)
	return out
}

// readFiles reads entries from a partition's files. It salvages them if the replica is closed or its files are damaged.
func (r *Repairer) readFiles(s *hosting.Storage, open *hosting.Replica, req *admin.Copy) (store.Salvaged, error) {
	if open != nil {
		list, err := open.Files.Entries(req.From, min(req.To, open.Files.Last()+1), pieceBytes)
		if errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrCompacted) {
			return store.Salvaged{}, nil
		} else if !hosting.IsDamage(err) {
			return store.Salvaged{Entries: list}, err
		}
		r.Report(req.Group, err)
	}
	return store.Salvage(s.FileOptions(req.Topic, req.Partition), req.From, req.To, pieceBytes)
}
