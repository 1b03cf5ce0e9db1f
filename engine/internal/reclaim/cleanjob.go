package reclaim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/iosched"
	"dyno/internal/sleep"
)

// cleanJob is one round of compaction that this node runs as the leader of a partition.
type cleanJob struct {
	c        *Cleaner
	ctx      context.Context
	r        *hosting.Replica
	term     ids.Term
	settings *partition.Settings
	keyBytes int64
	round    *partition.Round // nil below cluster level 10
	began    time.Time
	start    roundStart
	pacer    pacer

	pending      []submitted // the entries that are being committed, oldest first
	pendingBytes int
}

type submitted struct {
	entry  []byte
	result hosting.Submitted
}

const (
	// pendingPieces limits cleanJob.pending, in units of the piece size. The step reads on while these pieces commit.
	// More pieces would delay the producers' records, which share the WAL's frames and the send windows with them.
	pendingPieces = 2
	// carrierTimeout is how long a step waits for one entry to commit.
	carrierTimeout = 30 * time.Second
	roomTimeout    = 10 * time.Second
	// reserveSteps divides what is left of the reserve to give the size of a step, which may append twice its size.
	reserveSteps  = 3
	overloadPause = 50 * time.Millisecond
)

// pace counts a read, and waits for the rate limit.
func (j *cleanJob) pace(bytes int) error {
	j.c.read.Add(int64(bytes))
	if j.r.Group.Status().Term != j.term {
		return replica.ErrNotLeader
	}
	return j.pacer.spend(j.ctx, bytes)
}

// append submits an entry of a step. It waits for the step's first entry, which no other entry may overtake.
func (j *cleanJob) append(entry []byte, first bool) error {
	if err := j.pacer.spend(j.ctx, len(entry)); err != nil {
		return err
	}
	if err := j.c.spread.spend(j.ctx, len(entry)); err != nil {
		return err
	}
	if err := j.settle(pendingPieces*j.c.cfg.PieceBytes - len(entry)); err != nil {
		return err
	}
	if err := j.awaitRoom(len(entry)); err != nil {
		return err
	}
	j.submit(entry)
	if first {
		return j.settle(0)
	}
	return nil
}

// awaitRoom waits until the reserve has room for an entry. The space of the earlier steps returns within seconds.
func (j *cleanJob) awaitRoom(bytes int) error {
	for end := time.Now().Add(roomTimeout); int64(bytes) > j.c.spareBytes(); {
		if time.Now().After(end) {
			return fmt.Errorf("%w: the space that is reserved for compaction is used up", replica.ErrDiskFull)
		}
		if !sleep.For(j.ctx, overloadPause) {
			return j.ctx.Err()
		}
	}
	return nil
}

// commit appends an entry after all earlier entries have committed, unless the topic's configs have changed meanwhile.
// It waits until the entry is applied.
func (j *cleanJob) commit(entry []byte) error {
	err := j.pacer.spend(j.ctx, len(entry))
	if err == nil {
		err = j.settle(0)
	}
	if err == nil {
		err = j.r.Settings().CheckPass(j.settings)
	}
	if err != nil {
		return err
	}
	j.submit(entry)
	return j.settle(0)
}

func (j *cleanJob) submit(entry []byte) {
	j.c.cfg.Scheduler.Prepay(iosched.Compaction, int64(len(entry)))
	j.pending = append(j.pending, submitted{entry, j.r.SubmitCleaned(j.term, entry, j.round != nil)})
	j.pendingBytes += len(entry)
}

// settle waits until at most the given bytes are pending. It retries while the leader is overloaded.
func (j *cleanJob) settle(bytesMax int) error {
	ctx, cancel := context.WithTimeout(j.ctx, carrierTimeout)
	defer cancel()
	for j.pendingBytes > max(bytesMax, 0) {
		oldest := j.pending[0]
		j.pending[0] = submitted{}
		j.pending = j.pending[1:]
		j.pendingBytes -= len(oldest.entry)
		err := oldest.result.Wait(ctx)
		if err == nil {
			j.c.appended.Add(int64(len(oldest.entry)))
		} else if errors.Is(err, replica.ErrOverloaded) {
			sleep.For(ctx, overloadPause)
			if err = ctx.Err(); err == nil {
				err = j.r.Settings().CheckPass(j.settings)
			}
			if err == nil {
				j.submit(oldest.entry)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// step runs the next step of the round, and reports whether the round has ended.
func (j *cleanJob) step(now *partition.Situation) (done bool, err error) {
	stepBytes, pieceBytes := j.c.stepBytes()
	if err := j.awaitRoom(reserveSteps * pieceBytes); err != nil {
		return false, err
	}
	stepBytes = min(stepBytes, j.c.spareBytes()/reserveSteps+1)
	appended := 0
	return j.round.Step(&partition.Stepping{
		Situation: *now, StepBytes: stepBytes, PieceBytes: pieceBytes, Pace: j.pace,
		Append: func(entry []byte) error {
			appended++
			return j.append(entry, appended == 1)
		},
		Commit: func(entry []byte) error {
			err := j.commit(entry)
			if err == nil {
				j.c.steps.Add(1)
			}
			return err
		},
	})
}

// pacer limits a rate in bytes per second. The time of the caller's work counts toward the wait.
type pacer struct {
	rate func() float64
	owed float64 // the bytes that the time so far does not cover; negative for a small credit
	at   time.Time
}

// spend waits in steps of at most a second, so that a new limit applies at once.
func (p *pacer) spend(ctx context.Context, bytes int) error {
	const creditSeconds = 0.05
	for added := float64(bytes); ; added = 0 {
		rate := p.rate()
		p.owed = max(p.owed-rate*time.Since(p.at).Seconds(), -rate*creditSeconds) + added
		p.at = time.Now()
		if p.owed <= 0 {
			return ctx.Err()
		}
		if !sleep.For(ctx, time.Duration(min(p.owed/rate, 1)*float64(time.Second))+time.Microsecond) {
			return ctx.Err()
		}
	}
}
