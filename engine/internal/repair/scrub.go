package repair

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/store"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/sleep"
	"dyno/wal"
)

const (
	// catalogEvery is how often the WAL's catalog is saved while the WAL changes. Damage to the headers of newer
	// records makes the node lose its WAL if the node also crashes.
	catalogEvery = 5 * time.Second
	// checkEvery is how often the node looks for deleted files, and how long the scrub waits after a start. A shorter
	// Config.ScrubEvery shortens both.
	checkEvery = 30 * time.Second
	// progressFile holds the scrub's position and the known damage. It only saves work, and may be deleted.
	progressFile = "scrub.json"
)

// cursor is the position of the scrub.
type cursor struct {
	Began time.Time    `json:"began"`           // when the current pass or the last pass began
	Group ids.GroupID  `json:"group,omitempty"` // 0 between two passes
	Index ids.LogIndex `json:"index,omitempty"`
	// Segment is the last shared segment that the pass has read in the order of its file.
	Segment uint64 `json:"segment,omitempty"`
}

// progress is the content of progressFile.
type progress struct {
	cursor
	Damaged map[ids.GroupID][]span `json:"damaged,omitempty"`
}

func (r *Repairer) position() cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor
}

func (r *Repairer) setPosition(c cursor) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursor = c
}

// scrub reads the entries of all replicas, group by group, again and again.
func (r *Repairer) scrub(ctx context.Context) {
	for pause := min(checkEvery, r.ScrubEvery); ; pause = 0 {
		at := r.position()
		if at.Group == 0 {
			pause = max(pause, min(r.ScrubEvery-time.Since(at.Began), r.ScrubEvery))
		}
		if !sleep.For(ctx, pause) {
			return
		}
		resumes := at.Group != 0
		if !resumes {
			at = cursor{Began: time.Now(), Group: ids.MetadataGroup}
			r.setPosition(at)
		}
		r.scrubMetadataSnapshot()
		pass := r.beginScrubPass(ctx, &at, resumes)
		targets := []*target{r.metadataTarget()}
		for _, open := range r.Replicas.List() {
			targets = append(targets, &target{group: open.Group.ID(), open: open})
		}
		var failed error
		for _, t := range targets {
			t.scrub = pass
			if t.group > at.Group {
				at.Group, at.Index = t.group, 0
			}
			if t.group == at.Group && !mutant.NoScrub.On() {
				failed = cmp.Or(failed, r.scrubReplica(ctx, t, at))
			}
			if ctx.Err() != nil {
				return
			}
			if failed != nil {
				problem.Raise(r.Log, problem.TaskFailing, "scrub", failed)
			}
		}
		if failed == nil {
			problem.Clear(r.Log, problem.TaskFailing, "scrub")
		}
		r.scrubPasses.Add(1)
		r.setPosition(cursor{Began: at.Began})
	}
}

// scrubPass describes what a pass of the scrub has to verify replica by replica.
type scrubPass struct {
	// last holds the last entry of each group when the pass began. Entries that are written or rewritten later are left
	// to the next pass, which reads their segments in the order of the files.
	last     map[ids.GroupID]ids.LogIndex
	verified map[uint64]bool // the segments that the pass has already read in the order of their files
}

// beginScrubPass verifies the segments in which the batches of many partitions alternate. The WAL comes first, because
// its segments become shared segments meanwhile. The cursor does not cover that step, so a pass that resumes reads the
// WAL replica by replica. It then advances however often the node restarts.
func (r *Repairer) beginScrubPass(ctx context.Context, at *cursor, resumes bool) *scrubPass {
	log, began := r.storage.Load().WAL, time.Now()
	pass := &scrubPass{last: map[ids.GroupID]ids.LogIndex{}, verified: map[uint64]bool{}}
	if mutant.NoScrub.On() {
		return pass
	}
	for _, stream := range log.Streams() {
		info, _ := log.Info(stream)
		pass.last[ids.GroupID(stream)] = ids.LogIndex(info.Last)
	}
	if !resumes {
		pass.verified = log.View(iosched.Scrub, 0).ScrubSegments(func(bytes int64) bool {
			began = r.capScrub(ctx, bytes, began)
			return ctx.Err() == nil
		})
	}
	maps.Copy(pass.verified, r.scrubShared(ctx, at))
	return pass
}

// firstUnverified returns the first entry of a span of the WAL that the pass has yet to read. It may stop early.
func (p *scrubPass) firstUnverified(log *wal.Log, group ids.GroupID, s span) ids.LogIndex {
	const placesMax = 1024
	places, _ := log.Places(uint64(group), uint64(s.Lo), uint64(min(s.Hi, s.Lo+placesMax))) // Verify reports an error
	for ; len(places) > 0 && p.verified[places[0].Segment]; places = places[1:] {
		s.Lo++
	}
	return s.Lo
}

// scrubShared verifies the unsorted shared segments, and returns them.
func (r *Repairer) scrubShared(ctx context.Context, at *cursor) map[uint64]bool {
	shared, began := r.storage.Load().Shared, time.Now()
	if shared == nil {
		return nil
	}
	return shared.Scrub(ctx, store.Scrubbing{
		Done: at.Segment,
		Progress: func(bytes int64, done uint64) {
			at.Segment = done
			r.setPosition(*at)
			began = r.capScrub(ctx, bytes, began)
		},
		Suspect: func(files *store.Log, index ids.LogIndex) {
			for _, open := range r.Replicas.List() {
				if open.Files == files {
					r.suspect(open.Group.ID(), span{index, index + 1})
				}
			}
		},
		Mended: func(seq uint64) {
			r.Log.Warn("the table of a sorted segment was damaged, and has been written again", "segment", seq)
			problem.Note(r.Log, problem.DataRepaired, fmt.Sprintf("%016x.packed", seq),
				errors.New("one copy of the table was damaged"))
		},
	})
}

// scrubReplica verifies a replica from the given position on, at the scrub's rate.
func (r *Repairer) scrubReplica(ctx context.Context, t *target, at cursor) error {
	began := time.Now()
	_, err := r.inspect(ctx, t, at.Index, func(p *piece) {
		at.Index = p.next
		r.setPosition(at)
		began = r.capScrub(ctx, p.bytes, began)
	})
	if err == nil && t.open != nil {
		if err = t.open.Files.CheckEmptyFile(); hosting.IsDamage(err) {
			r.rebuildFiles(t.group, err)
			err = nil
		}
	}
	if err == nil || ctx.Err() != nil {
		return nil
	}
	if t.open != nil && t.open.Removed() {
		return nil
	}
	r.Log.Warn("the scrub could not read a replica", "group", t.group, "err", err)
	return fmt.Errorf("read the replica of group %d: %w", t.group, err)
}

// capScrub counts bytes whose reading began at the given time, and keeps the scrub below its configured rate. It
// returns the time at which the next read begins.
func (r *Repairer) capScrub(ctx context.Context, bytes int64, began time.Time) time.Time {
	r.scrubbedBytes.Add(bytes)
	sleep.For(ctx, time.Duration(bytes*int64(time.Second)/r.ScrubBytesPerSecond)-time.Since(began))
	return time.Now()
}

// inspect verifies a replica's entries from the given index up to the current end of its log. It calls the callback
// after each piece. It returns the damage that it has found, and schedules the repair.
func (r *Repairer) inspect(ctx context.Context, t *target, from ids.LogIndex, each func(*piece)) ([]flaw, error) {
	info, _ := r.storage.Load().WAL.Info(uint64(t.group))
	last := ids.LogIndex(info.Last)
	if t.scrub != nil {
		last = min(last, t.scrub.last[t.group])
	}
	var found []flaw
	for s := (span{max(from, 1), last + 1}); s.Lo < s.Hi && ctx.Err() == nil; {
		p, err := r.verify(t, s)
		if hosting.IsDamage(err) && t.open != nil {
			r.rebuildFiles(t.group, err)
			return append(found, flaw{from: -1, to: -1, state: Repairing, reason: err.Error()}), nil
		} else if err != nil {
			return found, err
		}
		for _, f := range p.flaws {
			r.suspect(t.group, f.span)
			if !t.expired(f) {
				found = append(found, f)
			}
		}
		s.Lo, found = p.next, mergeFlaws(found)
		each(&p)
	}
	return found, ctx.Err()
}

// Verify reads all entries of a replica from the disk, as fast as possible. It returns all damage that it finds, and
// schedules the repair.
func (r *Repairer) Verify(ctx context.Context, open *hosting.Replica) ([]Damage, error) {
	t := &target{group: open.Group.ID(), name: open.Name, number: open.Number, open: open}
	found, err := r.inspect(ctx, t, 0, func(*piece) {})
	if indexErr := open.Files.CheckIndex(); len(found) == 0 && hosting.IsDamage(indexErr) {
		// the last file may be empty
		r.rebuildFiles(t.group, indexErr)
		found = append(found, flaw{from: -1, to: -1, state: Repairing, reason: indexErr.Error()})
	}
	return (&job{left: found}).describe(t, time.Now(), nil), err
}

// scrubMetadataSnapshot writes a new snapshot of the metadata if the stored snapshot is damaged or missing.
func (r *Repairer) scrubMetadataSnapshot() {
	if damage := r.Meta.CheckSnapshot(r.storage.Load().WAL); errors.Is(damage, wal.ErrCorrupt) {
		r.Log.Warn("the snapshot of the metadata is damaged and is written again; check the disk",
			"reason", damage, "err", r.Meta.Compact())
		r.noteRepair(r.metadataTarget(), damage)
	}
}

// watchFiles saves the WAL's catalog, looks for deleted and truncated files, and saves the scrub's progress.
func (r *Repairer) watchFiles(ctx context.Context) {
	every := min(checkEvery, r.ScrubEvery)
	var saved []byte
	var failing bool
	tick := time.NewTicker(min(catalogEvery, every))
	defer tick.Stop()
	for checked := time.Now(); ; {
		select {
		case <-tick.C:
		case <-r.wakeWatch:
		case <-ctx.Done():
			return
		}
		err := r.startCheckups(ctx)
		if time.Since(checked) >= every {
			if r.ScrubBytesPerSecond > 0 {
				filesErr := r.checkFiles(ctx, r.Replicas.List())
				r.attempt("check the node's files", filesErr)
				err = errors.Join(err, filesErr)
			}
			checked, saved = time.Now(), r.saveProgress(saved)
		}
		err = errors.Join(err, r.storage.Load().WAL.SaveCatalog())
		newFailure := err != nil && !failing
		if newFailure && !hosting.IsDiskFull(err) && r.Life.Err() == nil {
			r.Log.Warn("could not check the node's files or save the WAL's catalog", "err", err)
		}
		failing = err != nil
		r.attempt("check replicas and save the WAL's catalog", err)
	}
}

// attempt reports the result of a periodic task. A full disk is a problem of its own.
func (r *Repairer) attempt(task string, err error) {
	if hosting.IsDiskFull(err) {
		err = nil
	}
	problem.Attempt(r.Log, problem.TaskFailing, task, err)
}

func (r *Repairer) checkFiles(ctx context.Context, replicas []*hosting.Replica) error {
	log := r.storage.Load().WAL
	files, err := log.CheckFiles()
	for _, name := range files.Recreated {
		r.Log.Warn("a file of the WAL was deleted or damaged, and has been written again", "file", name)
		problem.Note(r.Log, problem.DataRepaired, name, errors.New("the file was deleted, replaced or damaged"))
	}
	for _, run := range files.Truncated {
		r.suspect(ids.GroupID(run.Stream), span{ids.LogIndex(run.First), ids.LogIndex(run.Last) + 1})
	}
	if err != nil {
		return err
	}
	missing := r.storage.Load().Shared.Missing(files.Shared)
	for _, open := range replicas {
		suspect, fileErr := open.Files.CheckFilesWithout(missing)
		if hosting.IsDamage(fileErr) && !open.Removed() {
			r.rebuildFiles(open.Group.ID(), fileErr)
		} else if !open.Removed() {
			err = errors.Join(err, fileErr)
		}
		for _, f := range suspect {
			r.suspect(open.Group.ID(), span{f.First, f.Last + 1})
		}
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

// loadProgress resumes the scrub, and schedules the repairs that were unfinished when the node stopped.
func (r *Repairer) loadProgress() {
	var p progress
	b, err := datadir.ReadFile(r.Dir.FS, path.Join(r.Dir.Home(), progressFile))
	if err != nil || json.Unmarshal(b, &p) != nil {
		return
	}
	r.setPosition(p.cursor)
	for g, spans := range p.Damaged {
		for _, s := range spans {
			if 0 < s.Lo && s.Lo < s.Hi {
				r.suspect(g, s)
			}
		}
	}
}

// saveProgress writes progressFile unless its content would equal the argument. It returns the file's content.
func (r *Repairer) saveProgress(saved []byte) []byte {
	r.mu.Lock()
	p := progress{r.cursor, map[ids.GroupID][]span{}}
	for g, q := range r.queue {
		p.Damaged[g] = append(append([]span{}, q.known...), q.reported...)
	}
	r.mu.Unlock()
	b, err := json.Marshal(p)
	nothingYet := saved == nil && p.Began.IsZero() && len(p.Damaged) == 0
	if err != nil || bytes.Equal(b, saved) || nothingYet {
		return saved
	}
	if datadir.WriteFile(r.Dir.FS, r.Dir.Home(), progressFile, b) != nil {
		return saved // on a full disk, the next start only repeats some work
	}
	return b
}
