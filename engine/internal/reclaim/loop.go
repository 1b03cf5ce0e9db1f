package reclaim

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/problem"
	"dyno/wal"
)

// Node is the part of the broker that a Loop needs in order to handle an offloading failure.
type Node interface {
	// HasRoom reports whether the disk has room for another WAL segment.
	HasRoom() bool
	// Fail makes the node stop serving.
	Fail(error)
}

// LoopConfig configures a Loop.
type LoopConfig struct {
	Node   Node
	Every  time.Duration   // the shortest pause between two calls of Offloader.Round
	Wake   <-chan struct{} // starts offloading early; signalled when the disk becomes full
	Logger *slog.Logger
}

// Loop calls Offloader.Round repeatedly on a background goroutine, and retries after an error. If only a restart can
// fix the error, it calls Node.Fail instead.
type Loop struct {
	cfg       LoopConfig
	offloader *Offloader
	failures  atomic.Int64
	cancel    context.CancelFunc
	done      chan struct{} // closed when the run method returns

	// failedWithRoom counts the offloading rounds that failed with store.ErrFailed although the disk was no longer
	// full. Only the loop's goroutine uses it.
	failedWithRoom int
	// These are the times of the last log lines about a full disk and about any other failure.
	loggedFull, loggedError time.Time
}

const (
	retryPause        = time.Second     // the pause after offloading has failed
	failedWithRoomMax = 5               // above this value of Loop.failedWithRoom, the loop calls Node.Fail
	logEvery          = 5 * time.Minute // the shortest interval between two log lines about the same kind of failure
	growthMax         = 1               // the fastest assumed growth of the WAL, in bytes per nanosecond
)

// StartLoop starts a goroutine that calls o.Round repeatedly. Until Close returns, no other goroutine may call o.Round.
func StartLoop(o *Offloader, cfg LoopConfig) *Loop {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Loop{cfg: cfg, offloader: o, cancel: cancel, done: make(chan struct{})}
	o.cfg.Index.noteRunning(true)
	go l.run(ctx)
	return l
}

// Close stops the loop and waits until the current WAL segment has been offloaded. It is idempotent.
func (l *Loop) Close() error {
	l.cancel()
	<-l.done
	return nil
}

// Failures returns the number of calls of Offloader.Round that have failed.
func (l *Loop) Failures() int64 { return l.failures.Load() }

func (l *Loop) run(ctx context.Context) {
	defer close(l.done)
	l.offloader.inLoop = true
	defer func() {
		l.offloader.inLoop = false
		l.offloader.cfg.Index.noteRunning(false)
		_ = l.offloader.awaitCollect() // the next start tries again
	}()
	timer := time.NewTimer(l.cfg.Every)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.cfg.Wake:
		case <-l.offloader.cfg.Index.dueSignal():
		case <-ctx.Done():
			return
		}
		err := l.offloader.Round(ctx)
		pause := l.pause()
		if err != nil && !errors.Is(err, replica.ErrStopped) {
			l.failures.Add(1)
			if l.needsRestart(err) {
				l.cfg.Node.Fail(err)
				return
			}
			l.report(err, time.Now())
			pause = retryPause
		}
		if l.offloader.cfg.WAL.Full() { // the status already shows the full disk
			err = nil
		}
		problem.Attempt(l.cfg.Logger, problem.TaskFailing, "offload the WAL", err)
		l.offloader.freeImage(time.Now())
		timer.Reset(pause)
	}
}

// report logs a failed round, unless the same kind of failure was logged recently. A full disk is only a warning here,
// because the node logs an error when it begins to refuse records.
func (l *Loop) report(err error, now time.Time) {
	level := slog.LevelError
	text := "failed to reclaim disk space; will retry"
	last := &l.loggedError
	if hosting.IsDiskFull(err) || errors.Is(err, wal.ErrDiskFull) {
		level, last = slog.LevelWarn, &l.loggedFull
		text = "the disk is too full to offload the WAL: shorten retention, delete records or topics, or add space"
	}
	if now.Sub(*last) >= logEvery {
		*last = now
		l.cfg.Logger.Log(context.Background(), level, text, "err", err)
	}
}

// needsRestart reports whether the node must restart after err. If a sync of partition files has failed, only a restart
// can determine which data is durable. On a full disk the node keeps serving reads. It restarts only if the files keep
// failing after the disk has free space again.
func (l *Loop) needsRestart(err error) bool {
	switch {
	case !errors.Is(err, store.ErrFailed):
		return false
	case !hosting.IsDiskFull(err):
		return true
	case l.offloader.cfg.WAL.Full() || !l.cfg.Node.HasRoom():
		l.failedWithRoom = 0
	default:
		l.failedWithRoom++
	}
	return l.failedWithRoom > failedWithRoomMax
}

// pause returns the delay before the next offloading round. The delay is too short for the WAL to grow to the offload
// threshold in the meantime, but it is at least cfg.Every. An idle node checks once a second. A node with a full disk
// always has work, so it uses the shortest delay.
func (l *Loop) pause() time.Duration {
	if l.offloader.cfg.WAL.Full() || l.offloader.cfg.Index.due() {
		return l.cfg.Every
	}
	room := max(0, -l.offloader.excess())
	return max(l.cfg.Every, min(time.Second, time.Duration(room/growthMax)))
}
