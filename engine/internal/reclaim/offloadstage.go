package reclaim

import (
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/internal/mutant"
	"dyno/wal"
)

// This file contains the steps that write the files of one replica. They run under Replica.FileLock; see withFiles.
// Between two steps, retention may checkpoint the appended (staged) entries, or installing a snapshot may discard them.
// Each step therefore looks up the index of the last staged entry again.

// readBytes is how many bytes of entries are read from the WAL at a time.
const readBytes = 1 << 20

// stageEntriesMax is how many entries are staged at a time. Each of them takes about 200 bytes of memory meanwhile.
const stageEntriesMax = 1024

// segmentRange is a range of shared WAL segments, with both ends. The zero value has no segment.
type segmentRange struct{ first, last uint64 }

func (s segmentRange) has(seq uint64) bool { return s.first <= seq && seq <= s.last }

// withFiles calls the callback under the replica's file lock. On an error, it discards uncheckpointed entries.
func withFiles(r *hosting.Replica, step func() error) error {
	r.FileLock.Lock()
	defer r.FileLock.Unlock()
	if err := step(); err != nil {
		return errors.Join(err, r.Files.Discard())
	}
	return nil
}

// offloadable returns the last entry that may be written to the partition's files. The entry must be applied and
// visible to consumers, because a restarted replica lets consumers read everything in its files.
func offloadable(r *hosting.Replica) ids.LogIndex { return min(r.AppliedIndex(), r.Shown()) }

// stage appends the applied, consumer-visible entries of r up to the given index to its files, without a checkpoint.
// Batches in the given shared segments are stored as references, and all other entries are copied.
func (o *Offloader) stage(r *hosting.Replica, last ids.LogIndex, shared segmentRange) error {
	if err := o.skipExpired(r); err != nil {
		return fmt.Errorf("cannot skip expired entries: %w", err)
	}
	next := r.Files.Staged().Index + 1
	last = min(last, offloadable(r))
	if next > last {
		return nil
	}
	var obsolete *partition.Obsolete
	if g := r.Generation(); g.Horizon > 0 && g.First <= r.Shown() && r.CleansInSteps() {
		obsolete = r.Obsolete()
	}
	for ; next <= last; next += stageEntriesMax {
		if err := o.stageRange(r, next, min(last, next+stageEntriesMax-1), shared, obsolete); err != nil {
			return err
		}
	}
	return nil
}

// stageRange stages the entries [next, last]; see stage and copyEntries.
func (o *Offloader) stageRange(
	r *hosting.Replica, next, last ids.LogIndex, shared segmentRange, obsolete *partition.Obsolete,
) error {
	refs, err := o.references(r, next, last, shared)
	if err != nil {
		return err
	}
	for len(refs) > 0 {
		n := 1
		for n < len(refs) && refs[n].Index == refs[0].Index+uint64(n) {
			n++
		}
		if err := o.copyEntries(r, next, ids.LogIndex(refs[0].Index)-1, obsolete); err != nil {
			return err
		}
		if err := r.Files.Refer(refs[:n]); err != nil {
			return err
		}
		for _, ref := range refs[:n] {
			o.sharedBytes.Add(ref.Bytes)
		}
		next, refs = ids.LogIndex(refs[n-1].Index)+1, refs[n:]
	}
	return o.copyEntries(r, next, last, obsolete)
}

// references returns a reference for each batch among the entries [first, last] that is in a shared segment. It does
// not read the disk, because the WAL keeps each entry's position in memory, and the partition keeps each batch's
// offsets and timestamp in memory.
func (o *Offloader) references(r *hosting.Replica, first, last ids.LogIndex, shared segmentRange) ([]store.Ref, error) {
	if shared == (segmentRange{}) {
		return nil, nil
	}
	places, err := o.cfg.WAL.Places(r.Stream(), uint64(first), uint64(last)+1)
	if err != nil {
		return nil, fmt.Errorf("cannot locate WAL entries from index %d: %w", first, err)
	}
	refs := make([]store.Ref, 0, len(places))
	for _, b := range r.HotBatches(first, first+ids.LogIndex(len(places))-1) {
		if at := places[b.Index-first]; shared.has(at.Segment) && at.Bytes == b.Bytes {
			refs = append(refs, store.Ref{Place: at, Base: b.Base, End: b.End, MaxTimestampMS: b.MaxTimestampMS})
		}
	}
	return refs, nil
}

// copyEntries appends the entries [first, last] to the partition's files. Their data points into the in-memory segment
// cache. That is safe, because the store checks the CRC of each batch and does not retain the entries. If
// obsolete is not nil, the entries that it covers are made hollow instead of being copied.
func (o *Offloader) copyEntries(r *hosting.Replica, first, last ids.LogIndex, obsolete *partition.Obsolete) error {
	for first <= last {
		list, err := o.image.Read(r.Stream(), uint64(first), uint64(last)+1, readBytes)
		if damage, ok := errors.AsType[*wal.DamageError](err); ok && !o.cfg.WAL.Permanent(err) {
			r.ReportDamage(err)
			return fmt.Errorf("%w: %w", errUnreadable, err)
		} else if ok && damage.Index > 0 {
			bad := ids.LogIndex(damage.Index)
			if err = o.copyEntries(r, first, bad-1, obsolete); err == nil {
				err = o.copyDamaged(r, bad, damage)
			}
			first = bad + 1
			if err == nil {
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("cannot read WAL entries from index %d: %w", first, err)
		}
		out := make([]store.Entry, len(list))
		var bytes int64
		for i := range list {
			e := &list[i]
			out[i] = store.Entry{Index: ids.LogIndex(e.Index), Term: ids.Term(e.Term), Type: e.Type, Data: e.Data}
			covered := obsolete != nil && e.Type == 0 && obsolete.CoversEntry(out[i].Index, e.Data)
			if covered && out[i].Check() == nil {
				out[i].Data = obsolete.Hollow(e.Data)
			}
			bytes += int64(len(out[i].Data))
		}
		if err := r.Files.Append(out); err != nil {
			return err
		}
		o.entries.Add(int64(len(list)))
		o.bytes.Add(bytes)
		first += ids.LogIndex(len(list))
	}
	return nil
}

// errUnreadable means that the disk refuses to read entries, and may yet recover. The entries must stay where they are.
var errUnreadable = errors.New("cannot read WAL entries")

// copyDamaged handles an entry that is damaged in the WAL. A batch gets its place in the files without its data, and is
// repaired there. Any other entry must be repaired in the WAL first, unless no other replica exists to supply it or to
// need it. Its effect is then part of the next checkpoint's state, and an empty entry takes its place.
func (o *Offloader) copyDamaged(r *hosting.Replica, index ids.LogIndex, damage error) error {
	defer r.ReportDamage(damage)
	term, err := o.cfg.WAL.Term(r.Stream(), uint64(index))
	if err != nil {
		return err
	}
	for _, b := range r.HotBatches(index, index) {
		at := wal.Place{Index: uint64(index), Term: term, Extent: wal.Extent{Bytes: b.Bytes}}
		return r.Files.AppendDamaged([]store.Ref{{Place: at, Base: b.Base, End: b.End,
			MaxTimestampMS: b.MaxTimestampMS}})
	}
	if r.Group == nil || len(r.Nodes()) > 1 { // a replica that is opening does not know its nodes
		return damage
	}
	return r.Files.Append([]store.Entry{{Index: index, Term: ids.Term(term)}})
}

// skipExpired resets the files to start after the records that expired while they were in the WAL. The result is the
// same as if the records had been copied and retention had then deleted the files.
func (o *Offloader) skipExpired(r *hosting.Replica) error {
	last, end, ok := r.Expired()
	if mutant.SkipLive.On() {
		last = offloadable(r)
		end = r.Offsets().HighWatermark
		ok = true
	}
	staged := r.Files.Staged()
	beyondFiles := end > staged.End && last > staged.Index
	if !ok || !beyondFiles || last > offloadable(r) {
		return nil
	}
	term, err := o.cfg.WAL.Term(r.Stream(), uint64(last))
	if err != nil {
		return err
	}
	if err := r.Files.Discard(); err != nil {
		return err
	}
	at := store.Boundary{Index: last, Term: ids.Term(term), End: end}
	if err := r.Files.TruncateAll(at, r.CheckpointState()); err != nil {
		return err
	}
	r.Moved(last)
	o.expiredEntries.Add(int64(last - staged.Index))
	return nil
}

// finish makes the entries up to the given index durable in the partition's files. It first copies any entries that are
// missing from the files, for example because a failure on another goroutine has discarded them.
func (o *Offloader) finish(r *hosting.Replica, last ids.LogIndex) error {
	if err := o.stage(r, last, segmentRange{}); err != nil {
		return err
	}
	return checkpoint(r)
}

// checkpoint makes the entries appended to the partition's files durable. The partition then reads them from the files.
func checkpoint(r *hosting.Replica) error {
	last := r.Files.Staged().Index
	if last == r.Files.Last() {
		return nil
	}
	if err := r.Files.Checkpoint(r.CheckpointState()); err != nil {
		return err
	}
	r.Moved(last)
	return nil
}

// beginCut starts to truncate the WAL stream, removing the entries that are durable in the files. It needs no lock.
func beginCut(r *hosting.Replica) (wait func() error) {
	return r.Group.BeginCompact(min(r.Files.Last(), offloadable(r)) + 1)
}
