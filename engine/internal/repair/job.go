package repair

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/wal"
)

// job is the repair of one replica. It works in passes. A pass verifies all entries that were reported or that the
// previous pass has left damaged, and repairs what it can. Only the goroutine that carries out the jobs uses a job.
type job struct {
	id       ids.ReplicaID
	settings partition.Settings
	closed   *hosting.Damaged // the closed replica that the last turn has seen

	todo  []span // the entries that the current pass has yet to verify
	later []span // entries that are verified once the replica is open and no rebuild is pending
	found []flaw // what the current pass has left damaged so far
	left  []flaw // what the previous pass has left damaged

	checkIndex bool // a read has failed without naming an entry

	rebuild      *flaw // not nil if the files must be rebuilt
	rebuildCause error
	files        *store.Log     // the new files of a rebuild
	begun        bool           // the new files have their start
	startAfter   ids.LogIndex   // the new files must start after this entry
	through      ids.LogIndex   // the new files must reach this entry, although it is in the WAL
	ownStart     store.Boundary // the end of a damaged, expired entry that no replica has deleted
	unreadable   time.Time      // since when the disk refuses to read batches that no other replica has
	roomNeeded   int64          // the free disk space at which the rebuild may start

	repaired int // entries that were replaced and have not been logged yet
}

const (
	// turnPieces is how many pieces a job may handle before the next job gets a turn.
	turnPieces = 8
	// spansMax limits a list of spans. Above the limit, neighbouring spans are merged, which only costs verification.
	spansMax = 1024
	// flawsMax limits the ranges of damage that a replica lists. Above the limit, the last range grows instead.
	flawsMax = 1024
)

// addSpan adds s to a sorted list of disjoint spans.
func addSpan(list []span, s span) []span {
	i, _ := slices.BinarySearchFunc(list, s.Lo, func(x span, lo ids.LogIndex) int { return cmp.Compare(x.Hi, lo) })
	full := len(list) >= spansMax
	k := i // s replaces list[i:k]
	for ; k < len(list); k++ {
		touches := list[k].Lo <= s.Hi
		needsRoom := full && k == i
		if !touches && !needsRoom {
			break
		}
		s = span{min(s.Lo, list[k].Lo), max(s.Hi, list[k].Hi)}
	}
	if full && k == i { // s follows the last span
		i--
		s.Lo = list[i].Lo
	}
	return slices.Replace(list, i, k, s)
}

// mergeFlaws sorts flaws, and joins those that overlap or that follow each other and have the same state.
func mergeFlaws(flaws []flaw) (out []flaw) {
	slices.SortFunc(flaws, func(a, b flaw) int { return cmp.Compare(a.Lo, b.Lo) })
	for _, f := range flaws {
		n := len(out) - 1
		if n < 0 || len(out) < flawsMax && !f.continues(out[n]) {
			out = append(out, f)
			continue
		}
		if out[n].from < 0 {
			out[n].from = f.from
		}
		if out[n].state == Lost && f.state != Lost { // a part of the range may still have a good copy
			out[n].state, out[n].reason = f.state, f.reason
		}
		out[n].Hi = max(out[n].Hi, f.Hi)
		out[n].to = max(out[n].to, f.to)
		out[n].end = max(out[n].end, f.end)
		out[n].unwanted = out[n].unwanted || f.unwanted
		out[n].cold = out[n].cold && f.cold
	}
	return out
}

// continues reports whether f overlaps an earlier flaw, or follows that flaw directly and has the same state.
func (f flaw) continues(earlier flaw) bool {
	return f.Lo < earlier.Hi || f.Lo == earlier.Hi && f.state == earlier.state
}

// turn does a bounded part of the job. It returns true if the job can continue at once.
func (r *Repairer) turn(ctx context.Context, j *job, t *target) (more bool, err error) {
	if j.checkIndex && t.open != nil && j.rebuild == nil {
		_, err := t.open.Files.CheckFiles(nil)
		if err = cmp.Or(err, t.open.Files.CheckIndex()); hosting.IsDamage(err) {
			j.needsRebuild(err)
		} else if err != nil {
			return false, err
		}
	}
	j.checkIndex = false
	for range turnPieces {
		if len(j.todo) == 0 {
			break
		}
		if err := r.repairPiece(ctx, j, t); err != nil {
			return false, err
		}
		if len(j.todo) == 0 {
			j.left, j.found = mergeFlaws(j.found), nil
			r.dropObsolete(j, t)
		}
	}
	if len(j.todo) > 0 || t.group == ids.MetadataGroup {
		return len(j.todo) > 0, nil
	}
	for i := 0; j.rebuild != nil; i++ {
		if more, err := r.rebuildSome(ctx, j, t); j.rebuild != nil && (!more || i == turnPieces) {
			return more, err
		}
	}
	if t.closed != nil {
		r.reopen(j, t)
	}
	return false, nil
}

// errStaged means that the offloader is moving the entries, so that their place is about to change.
var errStaged = errors.New("the entries are being offloaded")

// repairPiece verifies and repairs the first piece of j.todo.
func (r *Repairer) repairPiece(ctx context.Context, j *job, t *target) error {
	s := j.todo[0]
	if t.closed != nil {
		j.later = addSpan(j.later, s)
	}
	p, err := r.verify(t, s)
	if hosting.IsDamage(err) {
		j.needsRebuild(err)
		j.later = addSpan(j.later, s)
		p = piece{next: s.Hi}
		err = nil
	}
	if err != nil {
		return err
	}
	// Expired batches are repaired too, because a new replica receives whole files. They are just not listed.
	left, err := r.repairEntries(ctx, j, t, p.flaws)
	if err != nil && len(p.flaws) > 0 {
		j.left = mergeFlaws(slices.Concat(j.left, p.flaws))
		// A deleted file stays readable while it is open, but only the pending rebuild can replace its entries.
		deleted := j.rebuild != nil && errors.Is(err, fs.ErrNotExist)
		if p.flaws[0].cold && (deleted || hosting.IsDamage(err)) {
			j.needsRebuild(err) // a bad sector may refuse the write
			j.later, err = addSpan(j.later, s), nil
		}
	}
	if t.open != nil && t.open.Files.Staged().Index >= s.Lo && t.open.Files.Last() < s.Lo {
		err = cmp.Or(err, errStaged)
	}
	if err != nil {
		return err
	}
	j.found = append(j.found, left...)
	if len(j.found) > 2*flawsMax {
		j.found = mergeFlaws(j.found)
	}
	// Damage seldom ends exactly where a read has noticed it, so look beyond a damaged entry at the end of the span.
	if n := len(p.flaws); n > 0 && p.flaws[n-1].Hi >= s.Hi {
		j.todo[0].Hi = p.next + lookAhead
	}
	j.todo[0].Lo = p.next
	if p.next >= j.todo[0].Hi {
		j.todo = j.todo[1:]
	}
	return nil
}

// lookAhead is how many entries after a damaged entry are verified too.
const lookAhead = 64

// expired reports whether retention or compaction has made the damaged entries obsolete.
func (t *target) expired(f flaw) bool {
	if t.open == nil {
		return false
	}
	if f.to < 0 { // a command, or a batch below the log start
		last, _, ok := t.open.Expired()
		return ok && f.Hi-1 <= last
	}
	for index := f.Lo; index < f.Hi; index++ {
		if _, _, needed := t.open.Affected(index, 0, 0); needed {
			return false
		}
	}
	_, _, needed := t.open.Affected(f.Lo, f.from, f.to)
	return !needed
}

// producerIDPos is the position of the producer id in a batch's header. The value -1 means no producer.
const producerIDPos = 43

// reopen lets a closed replica open if its WAL holds no damaged entry. It also does so if the damaged entries are
// committed batches that no replica has, and their headers still tell their offsets.
func (r *Repairer) reopen(j *job, t *target) {
	info, _ := r.storage.Load().WAL.Info(uint64(t.group))
	var remains []wal.Record
	for _, f := range j.left {
		for index := max(f.Lo, ids.LogIndex(info.First)); index < f.Hi; index++ {
			left, ok := r.remains(t, index)
			if !ok || f.state != Lost || uint64(index) > info.State.Commit {
				return
			}
			// Nothing confirms the producer's fields. A wrong sequence number would make a new batch look like a retry.
			left.Data = slices.Clone(left.Data[:partition.HeadBytes])
			binary.BigEndian.PutUint64(left.Data[producerIDPos:], math.MaxUint64)
			remains = append(remains, left)
		}
	}
	t.closed.Reopen(remains)
	r.Reconcile.Notify()
}

const (
	pauseMin = 100 * time.Millisecond // the first pause before a job is retried; each pause doubles
	pauseMax = 2 * time.Second
	// lostPauseMax limits the pauses for damage of which no replica has a good copy. An operator may yet restore one.
	lostPauseMax = time.Minute
)
