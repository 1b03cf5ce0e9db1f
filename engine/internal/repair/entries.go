package repair

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/wal"
)

// span is the range [Lo, Hi) of a group's log.
type span struct{ Lo, Hi ids.LogIndex }

// flaw is a range of damaged entries.
type flaw struct {
	span
	from, to      ids.Offset // the offsets [from, to); both -1 if they are unknown
	state, reason string
	cold          bool // the entries are in the partition's files and not in the WAL
	// [base, end) is the offset range of a cold entry. It is empty for a command or a carrier.
	base, end ids.Offset
}

// piece is the result of verifying a part of a log.
type piece struct {
	next         ids.LogIndex // the first entry that was not checked
	bytes, reads int64
	flaws        []flaw // one for each damaged entry
}

// verify checks a piece of the entries in s on the disk. It skips entries that do not exist. If the replica is closed,
// it checks only the WAL. An error that hosting.IsDamage accepts means that the partition's files must be rebuilt.
func (r *Repairer) verify(t *target, s span) (p piece, err error) {
	if t.open != nil && s.Lo <= t.open.Files.Last() {
		p, err = verifyFiles(t.open.Files, s)
		for i := range p.flaws {
			f := &p.flaws[i]
			f.from, f.to, _ = t.open.Affected(f.Lo, f.from, f.to)
		}
		return p, err
	}
	log := r.storage.Load().WAL
	v, err := log.Verify(uint64(t.group), uint64(s.Lo), uint64(s.Hi), pieceBytes)
	switch info, _ := log.Info(uint64(t.group)); {
	case errors.Is(err, wal.ErrUnavailable):
		return piece{next: s.Hi}, nil
	case errors.Is(err, wal.ErrCompacted) && t.open != nil && s.Lo <= t.open.Files.Last():
		return piece{next: s.Lo}, nil // the entries were offloaded meanwhile
	case errors.Is(err, wal.ErrCompacted):
		return piece{next: max(ids.LogIndex(info.First), s.Lo+1)}, nil
	}
	p = piece{next: ids.LogIndex(v.Next), bytes: v.Bytes, reads: v.Reads}
	for _, d := range v.Damaged {
		index := ids.LogIndex(d.Index)
		f := flaw{span: span{index, index + 1}, from: -1, to: -1, state: Repairing, reason: d.Error()}
		if t.open != nil {
			for _, b := range t.open.HotBatches(index, index) {
				f.from, f.to, _ = t.open.Affected(index, b.Base, b.End)
			}
		} else if left, ok := r.remains(t, index); ok {
			f.from, f.to = partition.BatchRange(left.Data)
		}
		p.flaws = append(p.flaws, f)
	}
	return p, err
}

func verifyFiles(files *store.Log, s span) (piece, error) {
	v, err := files.Verify(s.Lo, min(s.Hi, files.Last()+1), pieceBytes)
	if errors.Is(err, store.ErrCompacted) {
		return piece{next: max(files.First(), s.Lo+1)}, nil
	}
	p := piece{next: v.Next, bytes: v.Bytes, reads: v.Reads}
	for _, d := range v.Damaged {
		p.flaws = append(p.flaws, flaw{span: span{d.Entry, d.Entry + 1}, from: d.Base, to: d.End, state: Repairing,
			reason: d.Error(), cold: true, base: d.Base, end: d.End})
	}
	return p, err
}

// remains returns a damaged batch in the WAL if its header is consistent, so that the header tells the batch's offsets.
func (r *Repairer) remains(t *target, index ids.LogIndex) (wal.Record, bool) {
	left, ok, _ := r.storage.Load().WAL.Remains(uint64(t.group), uint64(index))
	e := store.Entry{Index: index, Term: ids.Term(left.Term), Type: left.Type, Data: left.Data}
	return left, ok && t.group != ids.MetadataGroup && e.HasConsistentHeader()
}

// repairEntries replaces damaged entries of one piece, and returns the flaws that are left.
func (r *Repairer) repairEntries(ctx context.Context, j *job, t *target, flaws []flaw) (left []flaw, err error) {
	for len(flaws) > 0 {
		first, n := flaws[0], 1
		for n < len(flaws) && flaws[n].Lo == flaws[n-1].Hi {
			n++
		}
		done := 0
		a, err := r.ask(ctx, t, admin.Copy{From: first.Lo, To: flaws[n-1].Hi}, func(c *admin.Copied) (err error) {
			done, err = r.replace(t, first, c.Entries[:min(n, len(c.Entries))])
			return err
		})
		switch {
		case err != nil:
			return left, err
		case a == nil:
			j.repaired, flaws = j.repaired+done, flaws[done:]
			r.repairedEntries.Add(int64(done))
			continue
		case j.dropObsolete(t, first, a):
			flaws = flaws[1:]
			continue
		case t.stopped:
			if dropped, err := r.settle(t, first.Lo, a); dropped || err != nil {
				return left, err
			}
		}
		if t.open != nil && len(t.others) > 0 && first.Lo > t.open.Group.Status().Commit {
			// A leader could never replicate this entry, and only a closed replica may drop it.
			t.open.RequestClose(fmt.Errorf("%w: the uncommitted entry %d has no good copy", wal.ErrCorrupt, first.Lo))
			r.Reconcile.Notify()
		}
		for _, f := range flaws[:a.run] {
			f.state, f.reason = a.outcome(f.reason)
			left = append(left, f)
		}
		flaws = flaws[a.run:]
	}
	return left, nil
}

// replace writes the copies that have the same terms as the damaged entries, which begin with the given flaw. It
// returns the number of copies that it has written.
func (r *Repairer) replace(t *target, first flaw, copies []admin.Entry) (int, error) {
	log := r.storage.Load().WAL
	var entries []store.Entry
	var records []wal.Record
	for i, c := range copies {
		term, _ := log.Term(uint64(t.group), uint64(c.Index))
		if first.cold {
			cold, _ := t.open.Files.Term(c.Index)
			term = uint64(cold)
		}
		if c.Index != first.Lo+ids.LogIndex(i) || uint64(c.Term) != term {
			break
		}
		e := store.Entry(c)
		if err := e.Check(); err != nil && t.group != ids.MetadataGroup {
			return 0, err
		}
		entries = append(entries, e)
		records = append(records, wal.Record{
			Stream: uint64(t.group), Type: c.Type, Index: uint64(c.Index), Term: term, Data: c.Data,
		})
	}
	switch {
	case len(entries) == 0:
		return 0, errNoCopy
	case first.cold:
		return len(entries), t.open.Files.Repair(entries)
	}
	return len(records), log.Restore(records)
}

// settle handles a damaged entry in the WAL of a stopped replica, of which no node has supplied a copy. If the entry
// was never committed, settle drops it and all later entries. If the entry is committed, settle records that in the
// WAL.
func (r *Repairer) settle(t *target, index ids.LogIndex, a *answers) (dropped bool, err error) {
	s, stream := r.storage.Load(), uint64(t.group)
	info, _ := s.WAL.Info(stream)
	term, err := s.WAL.Term(stream, uint64(index))
	write := func(record wal.Record) error {
		return t.change(func() error { return s.AppendDurably(record) })
	}
	switch unconfirmed := uint64(index) > info.State.Commit; {
	case err != nil:
		return false, err
	case unconfirmed && a.disprove(t, index, ids.Term(term)):
		r.Log.Info("dropping a damaged entry that was never committed", "topic", t.name, "partition", t.number,
			"index", index)
		return true, write(wal.Record{Stream: stream, Kind: wal.KindTruncateAfter, Index: uint64(index) - 1})
	case unconfirmed && (a.confirm(index, ids.Term(term)) || t.stable && len(t.others) == 0):
		return false, write(wal.Record{
			Stream: stream, Kind: wal.KindState, Index: uint64(index), Term: info.State.Term, Vote: info.State.Vote,
		})
	}
	return false, nil
}

// change calls the callback, which changes the data of a stopped replica, unless the replica has been removed.
func (t *target) change(do func() error) error {
	if t.closed != nil {
		return t.closed.Change(do)
	}
	return do()
}
