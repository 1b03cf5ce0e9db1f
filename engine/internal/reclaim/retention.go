package reclaim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/internal/hosting"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// Clock provides the cluster time. multiraft.Manager implements it.
type Clock interface{ Clock() multiraft.Clock }

// Retention enforces the retention settings of topics. The leader of a partition proposes a new log
// start, and every replica frees the records below its log start.
type Retention struct {
	replicas Replicas
	clock    Clock
	logger   *slog.Logger

	// Workers is how many replicas Round handles at a time, so that their commands and their syncs overlap. If Workers
	// is 0 or 1, Round starts no goroutine. Set it before the first round.
	Workers int
	// Reserve is the Offloader's Config.Reserve. If it is set, the Offloader deletes the files that Retention cannot
	// delete on a full disk. Set it before the first round.
	Reserve *Reserve
	// LowOnSpace is like Config.LowOnSpace. Set it before the first round.
	LowOnSpace func() bool

	commands, freed atomic.Int64
	failure         atomic.Pointer[error] // the last failure of the current round
}

// RetentionStats counts the work of a Retention since it was created.
type RetentionStats struct {
	Commands   int64 // commands from Partition.Housekeep replicated through Raft
	FreedBytes int64 // bytes of batches deleted
}

// commandTimeout is how long retention waits for one command to commit. It keeps a partition that cannot commit from
// delaying the other partitions for long.
const commandTimeout = 5 * time.Second

// fullPeerTimeout replaces commandTimeout for a partition that has a replica on a full disk.
const fullPeerTimeout = 20 * time.Millisecond

var errFullPeer = errors.New("another replica has a full disk")

// NewRetention returns a Retention. The caller runs Round at intervals.
func NewRetention(replicas Replicas, clock Clock, logger *slog.Logger) *Retention {
	return &Retention{replicas: replicas, clock: clock, logger: logger}
}

// Stats returns the counters.
func (t *Retention) Stats() RetentionStats {
	s := RetentionStats{Commands: t.commands.Load(), FreedBytes: t.freed.Load()}
	if t.Reserve != nil {
		s.FreedBytes += t.Reserve.freed.Load()
	}
	return s
}

// Round enforces retention once on all replicas. Failures are logged, and the next call retries them.
func (t *Retention) Round(ctx context.Context) {
	list, urgent := t.replicas.List(), sync.OnceValue(t.lowOnSpace)
	inParallel(t.Workers, len(list), func(i int) {
		r := list[i]
		err := t.enforce(ctx, r, urgent)
		if err == nil && r.UnconfirmedStart() != nil {
			err = asLeader(ctx, r, confirmStart)
		}
		if hosting.IsDiskFull(err) && t.Reserve != nil {
			t.Reserve.wanted.Store(true)
		} else if isFailure(ctx, r, err) {
			t.logger.Warn("retention failed; will retry", "topic", r.Name, "partition", r.Number, "err", err)
		} else {
			return
		}
		failure := fmt.Errorf("%s/%d: %w", r.Name, r.Number, err)
		t.failure.Store(&failure)
	})
	var err error
	if failure := t.failure.Swap(nil); failure != nil {
		err = *failure
	}
	problem.Round(t.logger, problem.TaskFailing, "apply retention", err)
}

// Enforce enforces retention on one replica. On a leader, it waits until its Raft proposals are applied.
func (t *Retention) Enforce(ctx context.Context, r *hosting.Replica) error {
	return t.enforce(ctx, r, t.lowOnSpace)
}

func (t *Retention) lowOnSpace() bool { return t.LowOnSpace != nil && t.LowOnSpace() }

// enforce implements Enforce. If urgent returns true, it frees even small parts of files.
func (t *Retention) enforce(ctx context.Context, r *hosting.Replica, urgent func() bool) error {
	if r.Removed() {
		return nil
	}
	err := asLeader(ctx, r, func(ctx context.Context, r *hosting.Replica) error {
		return t.housekeep(ctx, r, func() bool { return r.HasFullPeer() || urgent() })
	})
	if err != nil {
		return err
	}
	err = whenIdle(r, func() error {
		freed, err := r.FreeExpired(urgent)
		t.freed.Add(freed)
		return err
	})
	if hosting.NeedsRebuild(err) {
		r.ReportDamage(err)
	}
	return err
}

// housekeep proposes the commands that the partition's settings call for.
func (t *Retention) housekeep(ctx context.Context, r *hosting.Replica, urgent func() bool) error {
	nowMS := pastMS(t.clock)
	for _, command := range r.Housekeep(nowMS, r.RetentionFiles(nowMS, urgent)) {
		if err := propose(ctx, r, command); err != nil {
			return err
		}
		t.commands.Add(1)
	}
	return nil
}

// asLeader calls a function that proposes commands, if the replica leads. Beside a full disk, a command may commit only
// when all partitions have freed their space, so asLeader waits for it only briefly.
func asLeader(ctx context.Context, r *hosting.Replica, f func(context.Context, *hosting.Replica) error) error {
	if r.Group.Status().State != replica.Leader {
		return nil
	}
	if r.HasFullPeer() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, fullPeerTimeout, errFullPeer)
		defer cancel()
	}
	if err := f(ctx, r); !errors.Is(err, errFullPeer) {
		return err
	}
	return nil
}

// confirmStart makes sure that all replicas will reach the leader's log start.
func confirmStart(ctx context.Context, r *hosting.Replica) error {
	if command := r.UnconfirmedStart(); command != nil {
		return propose(ctx, r, command)
	}
	return nil
}

// pastMS returns a lower bound on the current time, in milliseconds. If the nodes' clocks differ too much to give a
// bound, pastMS returns 0, and no record expires by time.
func pastMS(clock Clock) int64 {
	if c := clock.Clock(); c.Sure {
		return c.Past
	}
	return 0
}

func propose(ctx context.Context, r *hosting.Replica, command []byte) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return r.Command(ctx, command)
}
