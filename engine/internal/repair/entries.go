package repair

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/internal/iosched"
	"dyno/wal"
)

// span is the range [Lo, Hi) of a group's log.
type span struct{ Lo, Hi ids.LogIndex }

// flaw is a range of damaged entries.
type flaw struct {
	span
	from, to      ids.Offset // the offsets [from, to); both -1 if they are unknown
	state, reason string
	cold          bool // the entries are in the partition's files, and none is in the WAL
	// [base, end) is the entry's own offset range, if the replica is open. It is empty for a command or a carrier.
	base, end ids.Offset
	hollow    bool // a cold entry has the size of a hollow entry
	unwanted  bool // see target.unwanted
}

// piece is the result of verifying a part of a log.
type piece struct {
	next  ids.LogIndex // the first entry that was not checked
	bytes int64
	flaws []flaw // one for each damaged entry
}

// verify checks a piece of the entries in s on the disk. It skips entries that do not exist. If the replica is closed,
// it checks only the WAL. An error that hosting.IsDamage accepts means that the partition's files must be rebuilt.
func (r *Repairer) verify(t *target, s span) (p piece, err error) {
	if t.open != nil && s.Lo <= t.open.Files.Last() {
		p, err = verifyFiles(t, s)
		for i := range p.flaws {
			f := &p.flaws[i]
			f.from, f.to, _ = t.open.Affected(f.Lo, f.from, f.to)
		}
		return p, err
	}
	log := r.storage.Load().WAL
	if t.scrub != nil {
		if next := t.scrub.firstUnverified(log, t.group, s); next > s.Lo {
			return piece{next: next}, nil
		}
	}
	v, err := log.View(t.class(), 0).Verify(uint64(t.group), uint64(s.Lo), uint64(s.Hi), pieceBytes)
	info, _ := log.Info(uint64(t.group))
	switch {
	case errors.Is(err, wal.ErrUnavailable):
		return piece{next: s.Hi}, nil
	case errors.Is(err, wal.ErrCompacted) && t.open != nil && s.Lo <= t.open.Files.Last():
		return piece{next: s.Lo}, nil // the entries were offloaded meanwhile
	case errors.Is(err, wal.ErrCompacted):
		return piece{next: max(ids.LogIndex(info.First), s.Lo+1)}, nil
	}
	p = piece{next: ids.LogIndex(v.Next), bytes: v.Bytes}
	for _, d := range v.Damaged {
		index := ids.LogIndex(d.Index)
		f := flaw{span: span{index, index + 1}, from: -1, to: -1, state: Repairing, reason: d.Error()}
		if t.open != nil {
			for _, b := range t.open.HotBatches(index, index) {
				f.from, f.to, _ = t.open.Affected(index, b.Base, b.End)
				f.base, f.end = b.Base, b.End
			}
		} else if left, ok := r.remains(t, index); ok {
			f.from, f.to = partition.BatchRange(left.Data)
		}
		p.flaws = append(p.flaws, f)
	}
	return p, err
}

// class returns the class of work as which the target is read.
func (t *target) class() iosched.Class {
	if t.scrub != nil {
		return iosched.Scrub
	}
	return iosched.Repair
}

func verifyFiles(t *target, s span) (_ piece, err error) {
	var v store.Verified
	files := t.open.Files
	hi := min(s.Hi, files.Last()+1)
	if t.scrub != nil {
		v, err = files.Scrub(s.Lo, hi, pieceBytes, t.scrub.verified)
	} else {
		v, err = files.Verify(s.Lo, hi, pieceBytes)
	}
	if errors.Is(err, store.ErrCompacted) {
		return piece{next: max(files.First(), s.Lo+1)}, nil
	}
	p := piece{next: v.Next, bytes: v.Bytes}
	for _, d := range v.Damaged {
		p.flaws = append(p.flaws, flaw{span: span{d.Entry, d.Entry + 1}, from: d.Base, to: d.End, state: Repairing,
			reason: d.Error(), cold: true, base: d.Base, end: d.End, hollow: d.Bytes == int64(partition.HollowBytes)})
	}
	return p, err
}

// remains returns a damaged batch in the WAL if its header is consistent, so that the header tells the batch's offsets.
func (r *Repairer) remains(t *target, index ids.LogIndex) (wal.Record, bool) {
	left, ok, _ := r.storage.Load().WAL.Remains(uint64(t.group), uint64(index))
	e := store.Entry{Index: index, Term: ids.Term(left.Term), Type: left.Type, Data: left.Data}
	return left, ok && t.group != ids.MetadataGroup && e.HasConsistentHeader()
}

// repairEntries replaces damaged entries of one piece, and returns the flaws that are left. An entry that only a
// rebuild can remove goes to j.later. Otherwise its next report would start another pass, and the rebuild would never
// begin.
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
		case errors.Is(err, errHollowCopy):
			j.needsRebuild(fmt.Errorf("entry %d: %w", first.Lo, err))
			j.through = max(j.through, first.Lo)
			j.later = addSpan(j.later, first.span)
			flaws = flaws[1:]
			continue
		case err != nil:
			return left, err
		case a == nil:
			j.repaired += done
			flaws = flaws[done:]
			r.repairedEntries.Add(int64(done))
			continue
		case j.dropDeleted(t, first, a):
			j.later = addSpan(j.later, first.span)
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
			f.unwanted = t.unwanted(f, a)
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
		e := &entries[0]
		obsolete := t.open.Obsolete()
		if first.hollow && obsolete.CoversEntry(e.Index, e.Data) { // the other replica has not freed the entry yet
			e.Data = obsolete.Hollow(e.Data)
			entries = entries[:1]
		}
		return repairFiles(t.open, entries)
	}
	err := log.Restore(records)
	if errors.Is(err, wal.ErrWrongCopy) && t.group != ids.MetadataGroup && r.eitherHollow(t, &entries[0]) {
		return 0, errHollowCopy
	} else if errors.Is(err, wal.ErrWrongCopy) && len(records) > 1 { // a later copy may be hollow
		return r.replace(t, first, copies[:1])
	}
	return len(records), err
}

// errHollowCopy means that a damaged entry in the WAL is obsolete, and that either it or its copy is hollow. The WAL
// accepts only an identical copy, so a rebuild must move the copy to the partition's files.
var errHollowCopy = errors.New("the damaged entry has been freed on another replica")

func (r *Repairer) eitherHollow(t *target, e *store.Entry) bool {
	places, _ := r.storage.Load().WAL.Places(uint64(t.group), uint64(e.Index), uint64(e.Index)+1)
	return partition.IsHollow(e.Data) || len(places) == 1 && places[0].Bytes == int64(partition.HollowBytes)
}

// repairFiles writes the leading copies that are hollow, or the leading copies that are not hollow, and returns their
// number. A hollow copy proves that the damaged batch is obsolete.
func repairFiles(open *hosting.Replica, copies []store.Entry) (n int, err error) {
	files := open.Files
	hollow := partition.IsHollow(copies[0].Data)
	known := map[ids.LogIndex][]byte{}
	for ; n < len(copies) && partition.IsHollow(copies[n].Data) == hollow; n++ {
		known[copies[n].Index] = copies[n].Data
	}
	if !hollow {
		return n, files.Repair(copies[:n])
	}
	open.FileLock.Lock()
	defer open.FileLock.Unlock()
	if !files.IsSealed(copies[0].Index) {
		if err := errors.Join(files.Discard(), files.Seal(open.CheckpointState())); err != nil {
			return 0, err
		}
	}
	_, err = files.Hollow(copies[0].Index, store.Hollowing{
		Covers:  func(index ids.LogIndex, _, _ ids.Offset) bool { return known[index] != nil },
		Remains: func(batch []byte) []byte { return batch }, Known: known,
	})
	return n, err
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
	onlyReplica := t.stable && len(t.others) == 0
	switch {
	case err != nil:
		return false, err
	case uint64(index) <= info.State.Commit: // the WAL already records that the entry is committed
		return false, nil
	case a.disprove(t, index, ids.Term(term)):
		r.Log.Info("dropping a damaged entry that was never committed", "topic", t.name, "partition", t.number,
			"index", index)
		return true, write(wal.Record{Stream: stream, Kind: wal.KindTruncateAfter, Index: uint64(index) - 1})
	case a.confirm(index, ids.Term(term)) || onlyReplica:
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
