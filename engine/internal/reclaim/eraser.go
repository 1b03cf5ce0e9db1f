package reclaim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/shrink"
	"dyno/internal/sleep"
)

// EraserConfig holds the dependencies of an Eraser.
type EraserConfig struct {
	Offloader *Offloader
	Sweeper   *Sweeper
	// Removals returns how many replicas the node has removed or rebuilt since it started.
	Removals func() int64
	// Within is the longest time for which removed records may stay in the node's files.
	Within time.Duration
	// Scheduler is told how much of its time an erasure has used. It may be nil.
	Scheduler *iosched.Scheduler
	// Saved is the argument of the last call of Save, or nil. Save stores its argument durably.
	Saved []byte
	Save  func([]byte) error
	// Restarted says that the node has stored records before, so that a missing state may have been lost.
	Restarted bool
	Logger    *slog.Logger
}

// Eraser removes the last copies of the records that compaction, retention or the removal of a replica has deleted.
// Such records stay in the WAL, in its recycled and shared segments, and in files that also hold needed records. When
// half of the time for a deletion has passed, or an eighth on a disk with a known limit, the Eraser takes these steps:
//
//  1. Erase the WAL's spare files, and each file that the WAL releases from now on.
//  2. Seal the WAL's current segment, and wait until the Offloader has released it and all older segments.
//  3. Delete or hollow all obsolete entries in the partitions' files.
//  4. Erase everything in the shared segments that no file refers to.
//
// The longer an erasure takes, the more of the disk it is guaranteed, so that producers cannot make it miss its
// deadline. If nothing was deleted, the Eraser writes nothing. Only one goroutine may call Round.
type Eraser struct {
	cfg      EraserConfig
	ledger   ledger
	peak     shrink.Peak // of ledger.Replicas
	unsaved  bool
	removals int64
	due      time.Time                 // zero if nothing waits to be erased
	drained  uint64                    // the result of drain, or 0 if a deletion has followed
	seen     map[ids.GroupID]deletions // the result of the previous look
	erasures atomic.Int64
}

// ledger is what the Eraser remembers across a restart. It is stored as JSON.
type ledger struct {
	Format int   `json:"format"`
	DueMS  int64 `json:"due_ms,omitempty"`
	// Replicas describes each replica at the last erasure, or when the Eraser first saw the replica.
	Replicas map[ids.GroupID]deletions `json:"replicas"`
	// Segments is the argument of store.Shared.Erase.
	Segments map[uint64]int64 `json:"segments"`
}

const ledgerFormat = 1

// deletions tells how far a replica's records were deleted.
type deletions struct {
	LogStart ids.Offset   `json:"start,omitempty"`
	Revision ids.LogIndex `json:"revision,omitempty"`
	LagMS    int64        `json:"lag_ms,omitempty"`  // max.compaction.lag.ms, if it shortens EraserConfig.Within
	Hollows  bool         `json:"hollows,omitempty"` // an erasure can free batches in the middle of a file

	closed bool
}

const (
	// eraseWithinMin limits how far max.compaction.lag.ms shortens the time, because each erasure offloads the WAL.
	eraseWithinMin = 10 * time.Second
	erasePoll      = 100 * time.Millisecond
	// eraseTimeout limits each wait of an erasure. eraseRetryMax limits the pause after a failure.
	eraseTimeout, eraseRetryMax = 10 * time.Minute, 10 * time.Minute
)

// NewEraser returns an Eraser. The caller runs Round every few seconds, once the node has opened its replicas. If the
// saved state is damaged or lost, the Eraser assumes that something waits to be erased.
func NewEraser(cfg EraserConfig) *Eraser {
	e := &Eraser{cfg: cfg}
	if cfg.Saved != nil && (json.Unmarshal(cfg.Saved, &e.ledger) != nil || e.ledger.Format != ledgerFormat) {
		e.ledger = ledger{DueMS: 1}
	}
	e.ledger.Format = ledgerFormat
	if e.ledger.Replicas == nil {
		e.ledger.Replicas = map[ids.GroupID]deletions{}
	}
	if e.ledger.Segments == nil {
		e.ledger.Segments = map[uint64]int64{}
	}
	if e.ledger.DueMS > 0 && !mutant.ForgetErasure.On() {
		e.due = time.Now().Add(min(time.Until(time.UnixMilli(e.ledger.DueMS)), cfg.Within/2))
	}
	if cfg.Saved == nil && cfg.Restarted {
		e.schedule(0)
	}
	return e
}

// Erasures returns the number of completed erasures. It is safe for concurrent use.
func (e *Eraser) Erasures() int64 { return e.erasures.Load() }

// Round notes new deletions, and erases their records if that is due.
func (e *Eraser) Round(ctx context.Context) {
	now := e.look()
	if !maps.Equal(now, e.seen) {
		e.seen, e.drained = now, 0
	}
	var err error
	if !e.due.IsZero() && !time.Now().Before(e.due) {
		err = e.erase(ctx)
		if ctx.Err() != nil {
			return
		} else if err == nil {
			e.due = time.Time{}
			e.ledger.DueMS = 0
			e.ledger.Replicas = maps.Clone(now)
			e.unsaved = true
			e.drained = 0
			e.erasures.Add(1)
		} else {
			e.due = time.Now().Add(min(time.Since(time.UnixMilli(e.ledger.DueMS))+time.Second, eraseRetryMax))
		}
		problem.Attempt(e.cfg.Logger, problem.TaskFailing, "erase deleted records", err)
	}
	if e.unsaved { // on a full disk, the next round tries again
		data, _ := json.Marshal(&e.ledger)
		e.unsaved = e.cfg.Save(data) != nil
	}
}

// look returns the current deletions of all replicas, and schedules an erasure if there are new deletions.
func (e *Eraser) look() map[ids.GroupID]deletions {
	removals, replicas := e.cfg.Removals(), e.cfg.Offloader.cfg.Replicas
	now := map[ids.GroupID]deletions{}
	for _, r := range replicas.List() {
		g, v := r.Group.ID(), r.ObsoleteVersion()
		d := deletions{LogStart: v.LogStart, Revision: v.Revision, Hollows: r.CleansInSteps()}
		if s := r.Settings(); s.Compact && s.MaxCompactionLagMS < e.cfg.Within.Milliseconds() {
			d.LagMS = s.MaxCompactionLagMS
		}
		old, known := e.ledger.Replicas[g]
		deletedAny := d.LogStart > 0 || d.Revision > 0
		deletedMore := d.LogStart > old.LogStart || d.Revision > old.Revision
		beganHollowing := d.Hollows && !old.Hollows
		if deletedMore || beganHollowing && deletedAny {
			e.schedule(d.LagMS)
		}
		now[g] = d
		if !known || old.LagMS != d.LagMS {
			old.LagMS = d.LagMS
			e.ledger.Replicas[g], e.unsaved = old, true
		}
	}
	for g, old := range e.ledger.Replicas {
		if _, open := now[g]; !open && replicas.Get(g) == nil && !replicas.IsDamaged(g) {
			e.schedule(old.LagMS) // the ledger now has the due time, and so does not need the replica
			shrink.Delete(&e.ledger.Replicas, &e.peak, g)
		} else if !open {
			old.closed = true // its entries stay in the WAL, so the WAL must be emptied again once it is open
			now[g] = old
		}
	}
	if removals != e.removals { // the replica may have existed only between two rounds
		e.removals, e.drained = removals, 0
		e.schedule(0)
	}
	return now
}

// within returns the time for erasing the records of a replica with the given deletions.LagMS.
func (e *Eraser) within(lagMS int64) time.Duration {
	if lagMS > 0 {
		return min(e.cfg.Within, max(time.Duration(lagMS)*time.Millisecond, eraseWithinMin))
	}
	return e.cfg.Within
}

func (e *Eraser) schedule(lagMS int64) {
	wait := e.within(lagMS) / 2
	if !math.IsInf(e.cfg.Scheduler.Limit(), 1) { // the erasure may have to share a slow disk with the producers
		wait /= 4
	}
	due := time.Now().Add(wait)
	if e.due.IsZero() || due.Before(e.due) && due.UnixMilli() < e.ledger.DueMS {
		e.due = due
		e.ledger.DueMS = due.UnixMilli()
		e.unsaved = true
	}
}

// drain takes the first two steps. It returns the last segment that has left the WAL.
func (e *Eraser) drain(ctx context.Context) (sealed uint64, err error) {
	o := e.cfg.Offloader
	if err := e.awaitSpares(ctx); err != nil {
		return 0, err
	}
	if sealed, err = o.cfg.WAL.Seal(); err != nil {
		return 0, fmt.Errorf("cannot begin a new WAL segment: %w", err)
	}
	o.drainThrough.Store(sealed)
	if err := await(ctx, "the offloader", func() (bool, error) { return !o.draining(), nil }); err != nil {
		return 0, err
	}
	return sealed, nil
}

func (e *Eraser) awaitSpares(ctx context.Context) error {
	log := e.cfg.Offloader.cfg.WAL
	return await(ctx, "the WAL's spare segments", func() (bool, error) {
		if err := log.FreeReusable(0); err != nil {
			return false, err
		}
		return log.SparesErased()
	})
}

// erase takes all steps. A retry skips the first two steps if the WAL has not been used since, so that a lasting
// failure does not keep an idle node writing.
func (e *Eraser) erase(ctx context.Context) (err error) {
	o := e.cfg.Offloader
	log, shared := o.cfg.WAL, o.cfg.Shared
	log.EraseSpares(true)
	defer log.EraseSpares(false)
	defer e.hurry(ctx)()
	if _, rotated := log.Oldest(); e.drained == 0 || rotated || log.OldestSeq() != e.drained+1 {
		if e.drained, err = e.drain(ctx); err != nil {
			return err
		}
	}
	sealed := e.drained
	failure := e.eraseFiles(ctx, o.cfg.Replicas.List())
	if errors.Is(failure, errNotShown) { // the entries have stayed in the WAL
		e.drained = 0
	}
	if shared != nil && !mutant.KeepShared.On() {
		segments := maps.Clone(e.ledger.Segments)
		for more := true; more; { // the timeout starts again whenever a segment is erased
			before := maps.Clone(segments)
			err := await(ctx, "the shared segments", func() (_ bool, err error) {
				more, err = shared.Erase(sealed, segments)
				return !more || !maps.Equal(before, segments), err
			})
			failure = errors.Join(failure, cmp.Or(err, ctx.Err()))
			more = more && err == nil && ctx.Err() == nil
		}
		e.ledger.Segments = segments
	}
	if n := o.cfg.Replicas.DamagedCount(); n > 0 {
		failure = errors.Join(failure, fmt.Errorf("%d replicas wait for their repair", n))
	}
	return errors.Join(failure, e.awaitSpares(ctx), log.SyncNames())
}

// An erasure's share of the disk rises in at least hurrySteps steps. The rise takes the shortest time that any replica
// allows for erasing, divided by hurryDivisor.
const hurrySteps, hurryDivisor = 8, 8

// hurry raises the guaranteed share of reclaiming as time passes, until the returned function is called.
func (e *Eraser) hurry(ctx context.Context) (stop func()) {
	disk := e.cfg.Scheduler
	due := time.UnixMilli(e.ledger.DueMS)
	within := e.cfg.Within
	for _, d := range e.ledger.Replicas {
		within = min(within, e.within(d.LagMS))
	}
	rise := max(within/hurryDivisor, hurrySteps*erasePoll)
	lag := &e.cfg.Offloader.lag
	ctx, cancel := context.WithCancel(ctx)
	var steps sync.WaitGroup
	steps.Go(func() {
		for running := true; running; running = sleep.For(ctx, min(rise/hurrySteps, time.Minute)) {
			lag.set(&lag.erase, float64(time.Since(due))/float64(rise), disk)
		}
		lag.set(&lag.erase, 0, disk)
	})
	return func() {
		cancel()
		steps.Wait()
	}
}

// eraseFiles frees all obsolete entries of the replicas. They have left the WAL, unless they wait for another site.
func (e *Eraser) eraseFiles(ctx context.Context, list []*hosting.Replica) (failure error) {
	for _, r := range list {
		v := r.ObsoleteVersion()
		if ctx.Err() != nil || v.LogStart == 0 && v.Revision == 0 {
			continue
		}
		err := errNotShown
		if v.Revision <= r.Shown() {
			err = e.cfg.Sweeper.erase(r)
		}
		if hosting.IsDamage(err) {
			r.ReportDamage(err)
		}
		if err != nil && !r.Removed() && !errors.Is(failure, errNotShown) {
			failure = fmt.Errorf("%s/%d: %w", r.Name, r.Number, err)
		}
	}
	return failure
}

// await polls the callback until it returns true or an error.
func await(ctx context.Context, what string, done func() (bool, error)) error {
	for end := time.Now().Add(eraseTimeout); time.Now().Before(end); {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !sleep.For(ctx, erasePoll) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("timeout while waiting for %s", what)
}
