package reclaim

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/iosched"
	"dyno/internal/sleep"
)

// CleanerConfig holds the dependencies and the limits of a Cleaner.
type CleanerConfig struct {
	Replicas Replicas
	Clock    Clock
	Sweeper  *Sweeper // may be nil
	// Scheduler paces the appends; the reads wait for it by themselves. It may be nil.
	Scheduler *iosched.Scheduler
	// Limits returns the memory for the keys of all rounds, and the bytes per second that they may read and append.
	Limits func() (keyBytes int64, bytesPerSecond float64)
	// Room returns the free disk space.
	Room func() int64
	// WALBytes returns the size and the budget of the WAL. If it is nil, only the disk's size bounds the garbage.
	WALBytes func() (size, budget int64)
	// SpareBytes returns how many more bytes the WAL accepts from its reserve, or math.MaxInt64 if the disk is not
	// full. It may be nil.
	SpareBytes func() int64
	// Obstacle returns the end of the entries that must leave a log because they are damaged, or zeros. The cleaner
	// moves all needed records before that position. It may be nil.
	Obstacle func(ids.GroupID) (before ids.LogIndex, below ids.Offset)
	// RecentBytesMin is the size of the recent records that the partitions spare together even on a full disk.
	RecentBytesMin int64
	// Every is how often Clean looks for partitions that need cleaning, while it works on other partitions.
	Every         time.Duration
	StepBytes     int64 // see partition.Stepping
	PieceBytes    int
	EntryBytesMax int // the size of the largest entry that the log accepts from a pass
	Logger        *slog.Logger

	InflatedBytesMax int64 // see partition.Cleaning
}

// Cleaner runs log compaction for the partitions that this node leads. The partitions take turns after each step. Only
// one goroutine may call Clean or CleanIfDue.
type Cleaner struct {
	cfg CleanerConfig

	passes, steps, failures, read, appended atomic.Int64
	keyBytes                                atomic.Int64 // see KeyBytes

	jobs   []*cleanJob
	failed map[ids.GroupID]*failedRound // the partitions whose last step has failed
	space  space
	limits producerLimits
	spread pacer // see spreadRate

	mu     sync.Mutex
	status map[ids.GroupID]CleanStatus
}

// failedRound delays the next round of a partition.
type failedRound struct {
	err      error
	failures int // the number of attempts in a row that have failed
	pause    time.Duration
	retry    time.Time
}

const (
	cleanPauseMin = 2 * time.Second
	cleanPauseMax = 5 * time.Minute
	// cleanFailuresShown is the number of failures in a row from which CleanStatus has the error.
	cleanFailuresShown = 3
	// keysPerStep divides the memory for keys to give the largest step, and piecesPerStep divides a step into pieces.
	keysPerStep, piecesPerStep = 2, 4
	// A commit can wait behind one piece, so on a slow disk a piece is written in pieceTime, or has slowPieceBytes.
	pieceTime, slowPieceBytes = 5 * time.Millisecond, 128 << 10
	// cleanJobsMax limits Cleaner.jobs. Further partitions wait.
	cleanJobsMax = 8
)

// NewCleaner returns a Cleaner. The caller runs Clean at intervals.
func NewCleaner(cfg CleanerConfig) *Cleaner {
	cfg.StepBytes = cmp.Or(cfg.StepBytes, partition.CompactedFileBytes)
	c := &Cleaner{cfg: cfg, failed: map[ids.GroupID]*failedRound{}}
	c.limits.superseding = map[*hosting.Replica]float64{}
	c.spread.rate = c.spreadRate
	return c
}

// CleanerStats counts the work of a Cleaner and its Sweeper since they were created.
type CleanerStats struct {
	Passes, Steps, Failures              int64
	ReadBytes, AppendedBytes, FreedBytes int64
	// Throttled is for how long any producer was paused.
	Throttled time.Duration
}

// Stats returns the counters.
func (c *Cleaner) Stats() CleanerStats {
	return CleanerStats{c.passes.Load(), c.steps.Load(), c.failures.Load(), c.read.Load(), c.appended.Load(),
		c.cfg.Sweeper.Freed(), c.limits.throttle.Paused()}
}

// CleanStatus describes the compaction of a partition that this node leads.
type CleanStatus struct {
	Err      error     // the error of the last step, if several attempts in a row have failed
	Began    time.Time // when this node began or resumed the current round; zero if there is none
	Progress float64   // see partition.Round.Progress
}

// Status describes the compaction of a partition. It is safe for concurrent use.
func (c *Cleaner) Status(g ids.GroupID) CleanStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status[g]
}

// KeyBytes returns the memory that the current rounds have for their keys. It is safe for concurrent use.
func (c *Cleaner) KeyBytes() int64 { return c.keyBytes.Load() }

func (c *Cleaner) publish() {
	status, keyBytes := map[ids.GroupID]CleanStatus{}, int64(0)
	for _, j := range c.jobs {
		keyBytes += j.keyBytes
		if j.round != nil {
			status[j.r.Group.ID()] = CleanStatus{Began: j.began, Progress: j.round.Progress()}
		}
	}
	c.keyBytes.Store(keyBytes)
	for g, f := range c.failed {
		if f.failures >= cleanFailuresShown {
			status[g] = CleanStatus{Err: f.err}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = status
}

// Clean runs a round for each partition that this node leads and that needs cleaning, and returns when no round is
// left. Followers only note which records have arrived, so that a change of the leader does not postpone compaction.
func (c *Cleaner) Clean(ctx context.Context) {
	var waiting []*hosting.Replica
	defer c.cfg.Scheduler.SetBehind(iosched.Compaction, 0)
	for looked := (time.Time{}); ctx.Err() == nil; {
		surveys := looked.IsZero() || time.Since(looked) >= c.cfg.Every
		if surveys {
			waiting, looked = c.survey(waiting), time.Now()
			c.cfg.Scheduler.SetBehind(iosched.Compaction, c.space.behind())
		}
		waiting = slices.DeleteFunc(waiting, func(r *hosting.Replica) bool { return c.admit(ctx, r) })
		if surveys {
			c.limitProducers(waiting)
		}
		paused := 0
		c.jobs = slices.DeleteFunc(c.jobs, func(j *cleanJob) bool {
			if j.r.Loading.Load() > 0 {
				paused++
				return false
			}
			done, err := c.advance(j, c.failed[j.r.Group.ID()] != nil)
			if done || err != nil {
				c.noteResult(ctx, j.r, err)
			}
			return done || err != nil
		})
		c.publish()
		if len(c.jobs)+len(waiting) == 0 {
			return
		} else if paused > 0 && paused == len(c.jobs) {
			sleep.For(ctx, busyInterval) // the loop checks the context
		}
	}
}

// survey measures the disk, and appends the partitions that may begin a round to the list of waiting partitions.
func (c *Cleaner) survey(waiting []*hosting.Replica) []*hosting.Replica {
	uncompacted := func(r *hosting.Replica) bool { return !r.Settings().Compact }
	compacted := slices.DeleteFunc(c.cfg.Replicas.List(), uncompacted)
	failed, known := map[ids.GroupID]*failedRound{}, map[*hosting.Replica]bool{}
	for _, r := range waiting {
		known[r] = true
	}
	for _, j := range c.jobs {
		known[j.r] = true
	}
	c.measureSpace(compacted)
	for _, r := range compacted {
		r.SpareRecent(time.Now(), c.space.recent)
		if r.Group.Status().State != replica.Leader {
			continue
		}
		c.space.led = append(c.space.led, r)
		f := c.failed[r.Group.ID()]
		if f != nil {
			failed[r.Group.ID()] = f
		}
		hasRoomAgain := f != nil && errors.Is(f.err, replica.ErrDiskFull) && c.spareBytes() == math.MaxInt64
		if known[r] {
			continue
		}
		if f == nil || time.Now().After(f.retry) || hasRoomAgain {
			waiting = append(waiting, r)
		}
	}
	c.failed = failed
	return waiting
}

// admit begins a round if the partition needs one. It returns false if the partition must wait for other rounds.
//
// A round takes at most three quarters of the memory that the other rounds have left, so that a huge partition does not
// hold up small partitions.
func (c *Cleaner) admit(ctx context.Context, r *hosting.Replica) bool {
	all, _ := c.cfg.Limits()
	left := all
	for _, j := range c.jobs {
		left -= j.keyBytes
	}
	needed := r.KeyBytes()
	granted := min(needed, left-left/4)
	if len(c.jobs) > 0 && (len(c.jobs) == cleanJobsMax || granted < min(needed, all/8)) {
		return false
	}
	j, err := c.begin(ctx, r, granted)
	if j != nil {
		c.jobs = append(c.jobs, j)
	} else {
		c.noteResult(ctx, r, err)
	}
	return true
}

// begin returns a job for a leader whose partition needs cleaning, and otherwise nil.
func (c *Cleaner) begin(ctx context.Context, r *hosting.Replica, keyBytes int64) (*cleanJob, error) {
	if r.Group.Status().State != replica.Leader || !r.RoundDue(c.situation(r)) {
		return nil, nil
	}
	// A new leader must first apply the entries of its predecessor, which may include steps.
	term := r.Group.Status().Term
	limited, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := r.CatchUp(limited); err != nil {
		return nil, err
	}
	now := c.situation(r)
	if !r.RoundDue(now) {
		return nil, nil
	}
	j := &cleanJob{c: c, ctx: ctx, r: r, term: term, settings: r.Settings(), keyBytes: keyBytes, began: time.Now()}
	j.start, j.pacer.rate = startOfRound(r), c.configuredRate
	if r.CleansInSteps() {
		j.round = r.BeginRound(now, keyBytes, c.cfg.InflatedBytesMax)
	}
	return j, nil
}

// advance runs one step of a job, and reports whether the job is complete.
func (c *Cleaner) advance(j *cleanJob, failedBefore bool) (done bool, err error) {
	if err := confirmStart(j.ctx, j.r); err != nil { // cleaning drops everything below the leader's log start
		return false, err
	}
	now := c.situation(j.r)
	if j.round == nil {
		done, err = true, c.wholePass(j, now, failedBefore)
	} else {
		began, worked := time.Now(), c.workedBytes()
		done, err = j.step(now)
		if err == nil {
			c.limits.noteWork(c.workedBytes()-worked, time.Since(began))
		}
	}
	if done && err == nil {
		c.limits.noteRound(j.r, j.start)
		c.passes.Add(1)
	}
	return done, err
}

func (c *Cleaner) workedBytes() int64 { return c.read.Load() + c.appended.Load() }

// configuredRate returns log.cleaner.io.max.bytes.per.second.
func (c *Cleaner) configuredRate() float64 {
	_, rate := c.cfg.Limits()
	return rate
}

// CleanIfDue runs one whole round on a leader, if its partition needs cleaning.
func (c *Cleaner) CleanIfDue(ctx context.Context, r *hosting.Replica, failedBefore bool) error {
	c.measureSpace([]*hosting.Replica{r})
	keyBytes, _ := c.cfg.Limits()
	j, err := c.begin(ctx, r, keyBytes)
	for done := j == nil; !done && err == nil; {
		done, err = c.advance(j, failedBefore)
	}
	return err
}

// isFailure reports whether work on a replica has failed. An error is expected, and is no failure, if the work was
// cancelled, the replica was removed, or the replica does not lead.
func isFailure(ctx context.Context, r *hosting.Replica, err error) bool {
	if err == nil {
		return false
	}
	return ctx.Err() == nil && !r.Removed() && !errors.Is(err, replica.ErrNotLeader)
}

// noteResult records how a round has ended.
func (c *Cleaner) noteResult(ctx context.Context, r *hosting.Replica, err error) {
	previous := c.failed[r.Group.ID()]
	delete(c.failed, r.Group.ID())
	if !isFailure(ctx, r, err) {
		return
	}
	if hosting.IsDamage(err) {
		r.ReportDamage(err)
	}
	failures, pause := 1, cleanPauseMin
	if previous != nil {
		failures, pause = previous.failures+1, min(2*previous.pause, cleanPauseMax)
	}
	c.failed[r.Group.ID()] = &failedRound{err, failures, pause, time.Now().Add(pause)}
	c.failures.Add(1)
	c.cfg.Logger.Warn("log compaction failed; will retry", "topic", r.Name, "partition", r.Number, "err", err)
}

// spareBytes calls CleanerConfig.SpareBytes.
func (c *Cleaner) spareBytes() int64 {
	if c.cfg.SpareBytes == nil {
		return math.MaxInt64
	}
	return c.cfg.SpareBytes()
}

// stepBytes returns the sizes of a step and of a piece. Under a low rate limit a step is small, so
// that the partitions take turns every few seconds.
func (c *Cleaner) stepBytes() (step int64, piece int) {
	keyBytes, rate := c.cfg.Limits()
	step = max(min(c.cfg.StepBytes, keyBytes/keysPerStep), 1)
	onDisk := max(c.cfg.Scheduler.Limit()*pieceTime.Seconds(), slowPieceBytes)
	piece = int(min(float64(min(int64(c.cfg.PieceBytes), step/piecesPerStep)), onDisk))
	return max(int64(min(float64(step), rate)), 1), piece
}
