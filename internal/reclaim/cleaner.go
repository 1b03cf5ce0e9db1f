package reclaim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/hosting"
	"dyno/internal/problem"
)

// CleanerConfig holds the dependencies and the limits of a Cleaner.
type CleanerConfig struct {
	Replicas Replicas
	Clock    Clock
	// Limits returns the memory for the keys of one pass, and the bytes per second that a pass may read and append.
	Limits func() (keyBytes int64, bytesPerSecond float64)
	// Room returns the free disk space that a pass may use.
	Room          func() int64
	PieceBytes    int // see partition.Cleaning
	EntryBytesMax int // the size of the largest entry that the log accepts
	Logger        *slog.Logger

	InflatedBytesMax int64 // see partition.Cleaning
}

// Cleaner runs log compaction for the partitions that this node leads, one partition at a time. On every replica it
// deletes the files that compaction has made obsolete. One goroutine may call Clean, and another may call Sweep.
type Cleaner struct {
	cfg CleanerConfig

	passes, failures, read, appended, freed atomic.Int64

	mu     sync.Mutex
	failed map[ids.GroupID]*failedPass // the partitions whose last pass has failed
}

// failedPass delays the next pass of a partition, because each failed pass leaves garbage in the log.
type failedPass struct {
	err   error
	pause time.Duration
	retry time.Time
}

const (
	cleanPauseMin = 2 * time.Second
	cleanPauseMax = 5 * time.Minute
	// carrierTimeout is how long a pass waits for one piece to commit.
	carrierTimeout = 30 * time.Second
	// sparedDivisor divides the free disk space to give the most bytes of recent records that a partition spares.
	// Compaction cannot free a full disk, so recent records must not fill the disk.
	sparedDivisor = 8
)

// NewCleaner returns a Cleaner. The caller runs Clean and Sweep at intervals.
func NewCleaner(cfg CleanerConfig) *Cleaner {
	return &Cleaner{cfg: cfg, failed: map[ids.GroupID]*failedPass{}}
}

// CleanerStats counts the work of a Cleaner since it was created.
type CleanerStats struct {
	Passes, Failures                     int64
	ReadBytes, AppendedBytes, FreedBytes int64
}

// Stats returns the counters.
func (c *Cleaner) Stats() CleanerStats {
	return CleanerStats{c.passes.Load(), c.failures.Load(), c.read.Load(), c.appended.Load(), c.freed.Load()}
}

// Stuck returns the error of a partition's last pass if several passes in a row have failed, and otherwise nil.
func (c *Cleaner) Stuck(g ids.GroupID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.failed[g]; f != nil && f.pause > 2*cleanPauseMin {
		return f.err
	}
	return nil
}

// Clean runs one pass for each partition that this node leads and that needs cleaning. Followers only note which
// records have arrived, so that a change of the leader does not postpone compaction.
func (c *Cleaner) Clean(ctx context.Context) {
	still, room := map[ids.GroupID]*failedPass{}, sync.OnceValue(c.cfg.Room)
	for _, r := range c.cfg.Replicas.List() {
		if !r.Settings().Compact || ctx.Err() != nil {
			continue
		}
		r.SpareRecent(time.Now(), room()/sparedDivisor)
		if r.Group.Status().State != replica.Leader {
			continue
		}
		f := c.failed[r.Group.ID()] // only this goroutine changes the map
		if f == nil || time.Now().After(f.retry) {
			f = c.noteResult(ctx, r, f, c.CleanIfDue(ctx, r, f != nil))
		}
		if f != nil {
			still[r.Group.ID()] = f
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = still
}

// noteResult returns the failure that results from a pass, or nil. The third argument is the previous failure.
func (c *Cleaner) noteResult(ctx context.Context, r *hosting.Replica, previous *failedPass, err error) *failedPass {
	if err == nil || ctx.Err() != nil || r.Removed() || errors.Is(err, replica.ErrNotLeader) {
		return nil
	}
	if hosting.IsDamage(err) {
		r.ReportDamage(err)
	}
	c.failures.Add(1)
	pause := cleanPauseMin
	if previous != nil {
		pause = min(2*previous.pause, cleanPauseMax)
	}
	c.cfg.Logger.Warn("log compaction failed; will retry", "topic", r.Name, "partition", r.Number, "err", err)
	return &failedPass{err, pause, time.Now().Add(pause)}
}

// CleanIfDue runs one pass on a leader, if its partition needs cleaning. If the previous pass has failed, this pass
// appends nothing before a rehearsal has succeeded. A lasting fault would otherwise fill the disk with garbage.
func (c *Cleaner) CleanIfDue(ctx context.Context, r *hosting.Replica, failedBefore bool) error {
	if !r.NeedsCleaning(pastMS(c.cfg.Clock), r.Bytes()) {
		return nil
	}
	// A new leader must first apply the entries of its predecessor, which may include a whole generation.
	term := r.Group.Status().Term
	limited, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if _, err := r.Latest(limited); err != nil {
		return err
	}
	if !r.NeedsCleaning(pastMS(c.cfg.Clock), r.Bytes()) {
		return nil
	}
	keyBytes, _ := c.cfg.Limits()
	pace := pacer{ctx: ctx, limits: c.cfg.Limits}
	pieces := pieceWriter{pace: &pace, r: r, term: term, began: r.Settings(), appended: &c.appended}
	now := c.cfg.Clock.Clock() // a clock that is behind must not shorten the life of a tombstone
	err := r.Partition.Clean(partition.Cleaning{
		PastMS: pastMS(c.cfg.Clock), NowMS: now.Now + now.Doubt.Milliseconds(), KeyBytesMax: keyBytes,
		PieceBytes: c.cfg.PieceBytes, InflatedBytesMax: c.cfg.InflatedBytesMax,
		Pace: func(bytes int) error {
			if c.read.Add(int64(bytes)); r.Group.Status().Term != term {
				return replica.ErrNotLeader
			}
			return pace.spend(bytes)
		},
		Plan: func(inputBytes int64, rehearse func(func([]byte) error) error) error {
			if !failedBefore && inputBytes <= c.cfg.Room() {
				return nil
			}
			return c.rehearse(r, rehearse)
		},
		Append: pieces.append,
	})
	if err = cmp.Or(err, pieces.wait()); err == nil {
		c.passes.Add(1)
	}
	return err
}

// rehearse checks that a pass can read its input, and that its result fits into the log and onto the disk.
func (c *Cleaner) rehearse(r *hosting.Replica, run func(check func([]byte) error) error) error {
	var total int64
	err := run(func(carrier []byte) error {
		if total += int64(len(carrier)); len(carrier) > c.cfg.EntryBytesMax {
			return fmt.Errorf("%w: a cleaned batch needs %d bytes, and the log accepts %d", partition.ErrBatchTooLarge,
				len(carrier), c.cfg.EntryBytesMax)
		}
		return nil
	})
	// An internal topic is small, and must not grow while the disk is full.
	if room := c.cfg.Room(); err == nil && total > room && !hosting.IsInternal(r.Name) {
		err = fmt.Errorf("the pass needs %d MB of free disk space, and %d MB are available", total>>20+1,
			max(room, 0)>>20)
	}
	return err
}

// pieceWriter appends the pieces of one pass. The pass reads the input of a piece while the previous piece commits.
type pieceWriter struct {
	pace     *pacer
	r        *hosting.Replica
	term     ids.Term
	began    *partition.Settings
	appended *atomic.Int64

	pending []byte // the piece that is being committed, or nil
	result  hosting.Submitted
}

// append waits for the rate limit and for the previous piece, and submits the next piece.
func (w *pieceWriter) append(carrier []byte) error {
	if err := cmp.Or(w.pace.spend(len(carrier)), w.wait()); err != nil {
		return err
	}
	return w.submit(carrier)
}

// submit submits a piece, unless the topic's configs have changed during a wait.
func (w *pieceWriter) submit(carrier []byte) error {
	err := w.r.Settings().CheckPass(w.began)
	if err == nil {
		w.pending, w.result = carrier, w.r.SubmitCarrier(w.term, carrier)
	}
	return err
}

// wait waits for the commit of the pending piece. It retries while the leader is overloaded.
func (w *pieceWriter) wait() error {
	const overloadPause = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(w.pace.ctx, carrierTimeout)
	defer cancel()
	for w.pending != nil {
		carrier, err := w.pending, w.result.Wait(ctx)
		if w.pending = nil; err == nil {
			w.appended.Add(int64(len(carrier)))
		} else if errors.Is(err, replica.ErrOverloaded) {
			if err = sleep(ctx, overloadPause); err == nil {
				err = w.submit(carrier)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pacer limits the rate of a pass. Time that the pass has spent on its work counts toward the wait.
type pacer struct {
	ctx    context.Context
	limits func() (keyBytes int64, bytesPerSecond float64)
	owed   float64 // the bytes that the time so far does not cover; negative for a small credit
	at     time.Time
}

// spend waits in steps of at most a second, so that a new limit applies at once.
func (p *pacer) spend(bytes int) error {
	const creditSeconds = 0.05
	for added := float64(bytes); ; added = 0 {
		_, rate := p.limits()
		p.owed, p.at = max(p.owed-rate*time.Since(p.at).Seconds(), -rate*creditSeconds)+added, time.Now()
		if p.owed <= 0 {
			return p.ctx.Err()
		}
		if err := sleep(p.ctx, time.Duration(min(p.owed/rate, 1)*float64(time.Second))+time.Microsecond); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Sweep deletes the obsolete files and the old refusals of all replicas. On leaders it also moves long lists of aborted
// transactions from the partition's state into its log. Failures are reported, and the next call retries them.
func (c *Cleaner) Sweep(ctx context.Context) {
	var failure error
	for _, r := range c.cfg.Replicas.List() {
		r.ExpireRefusals(time.Now())
		if r.Plain() || ctx.Err() != nil {
			continue
		}
		err := c.deleteObsolete(r)
		if s := r.Group.Status(); s.State == replica.Leader && err == nil {
			err = appendAbortedLists(ctx, r, s.Term)
		}
		if hosting.NeedsRebuild(err) {
			r.ReportDamage(err)
		} else if err != nil && ctx.Err() == nil && !r.Removed() && !errors.Is(err, replica.ErrNotLeader) {
			failure = fmt.Errorf("%s/%d: %w", r.Name, r.Number, err)
		}
	}
	problem.Attempt(c.cfg.Logger, problem.TaskFailing, "free obsolete data", failure)
}

func appendAbortedLists(ctx context.Context, r *hosting.Replica, term ids.Term) (err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for list := r.AbortedList(); list != nil && err == nil; list = r.AbortedList() {
		err = r.SubmitCarrier(term, list).Wait(ctx)
	}
	return err
}

// deleteObsolete deletes the files that lie wholly below the horizon and before the current generation. The same
// checkpoint stores the current state. With an older state, a restart would take the deleted offsets for expired.
func (c *Cleaner) deleteObsolete(r *hosting.Replica) error {
	g := r.Generation()
	if g.Horizon == 0 {
		return nil
	}
	r.FileLock.Lock()
	defer r.FileLock.Unlock()
	if r.Removed() || g != r.Generation() { // a snapshot may have replaced the files
		return nil
	}
	state := r.CheckpointState
	if mutated("stale-generation") {
		state = nil
	}
	freed, err := r.Files.TruncateObsolete(g.Horizon, g.First, state)
	if errors.Is(err, store.ErrStaged) {
		if err = checkpoint(r); err == nil {
			freed, err = r.Files.TruncateObsolete(g.Horizon, g.First, state)
		}
	}
	if err == nil {
		c.freed.Add(freed)
	}
	return err
}
