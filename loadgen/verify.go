package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/verify"
)

// Offence identifies one record that failed verification.
type Offence = verify.Offence

// Verification is the result of reading the records back. It counts the records that were read, and each kind of
// violation. `go doc dyno/loadgen/internal/verify.Result` describes its fields.
type Verification verify.Result

// result returns v with the methods of its underlying type, which are not part of this package's API.
func (v *Verification) result() *verify.Result { return (*verify.Result)(v) }

// clean calls verify.Result.Clean. It returns false if v is nil.
func (v *Verification) clean() bool { return v.result().Clean() }

// verify checks every record of the run if verification is enabled.
func (s *session) verify(ctx context.Context) (*Verification, error) {
	if !s.cfg.Verify {
		return nil, nil
	}
	step := verifyStep{From: s.first, To: s.final, Unfinished: s.gone() && !s.cfg.piped() || s.pipeBusy}
	if s.cfg.VerifyLive {
		// At acks 1 and 0, the end offsets may have grown since the consumers last caught up.
		if s.behind == nil && !s.cfg.piped() && !s.gone() {
			s.behind = s.catchUp(ctx, s.final, false)
		}
		if s.behind != nil {
			return nil, fmt.Errorf("%w: %w", ErrIncomplete, s.behind)
		}
		ctx, step.Acked = context.WithoutCancel(ctx), s.outcome.Ends
	} else if ctx.Err() != nil {
		// An interrupted run is still verified, but with a time limit. The limit can be shorter than the run, because
		// reading is faster than writing.
		most := max(s.cfg.DrainTimeout, time.Duration(s.clk.now())/4)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), most,
			fmt.Errorf("the run was interrupted, and reading back took longer than %v", most.Round(time.Second)))
		defer cancel()
	}
	defer s.reportVerified(ctx)()
	sum := &verify.Result{}
	err := s.relayLedgers(ctx)
	if err == nil {
		err = ask(ctx, s.crew, step, func(_ *member, found verify.Packed) { sum.Add(found.Unpack()) })
		sum.FindTorn()
		if s.earlier.found != nil {
			sum.Add(s.earlier.found.result())
		}
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && err != nil:
		return nil, fmt.Errorf("%w: %w", ErrIncomplete, context.Cause(ctx))
	case err != nil || s.crew.failure() != nil:
		return nil, err
	}
	v := (*Verification)(sum)
	return v, s.checkConsumers(v)
}

// checkConsumers counts the records that the live consumers have missed. It returns ErrIncomplete if they have not
// reached the end offsets, unless the verification explains that.
func (s *session) checkConsumers(v *Verification) error {
	sum := &s.tally.sum
	onlyVerifiers := s.cfg.VerifyLive && s.cfg.Groups == 0
	switch {
	case s.cfg.Consumers == 0 || onlyVerifiers || s.cfg.Acks != AcksAll:
	case s.gone() && s.earlier.found != nil:
		v.Missed = s.earlier.found.Missed
	case s.gone():
	case s.unfinished != nil && v.clean() && s.backlog == nil:
		return fmt.Errorf("%w: %w", ErrIncomplete, s.unfinished)
	case s.unfinished != nil:
	case slices.ContainsFunc(s.facts, func(f topicFacts) bool { return f.Compacted || f.MayCompact }):
		v.Missed = s.passedOver // compaction may remove a record before a consumer reaches it
	default:
		stored := s.readable() + v.Unacked - v.Lost - v.Corrupted
		if s.cfg.Transactions && s.cfg.readsCommitted() { // a record can be both unacknowledged and undecided
			stored = v.Read - v.Duplicated - v.Aborted
		}
		v.Missed = max(0, s.cfg.readsEach()*stored-sum.Consumed-sum.Expired-s.earlier.unreadable)
	}
	return nil
}

// reportVerified reports the progress of reading back, until the returned function is called.
func (s *session) reportVerified(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for begun := time.Now(); s.cfg.Progress != nil && !s.cfg.VerifyLive && sleep.For(ctx, collectEvery); {
			p := Progress{Phase: "verify", Elapsed: time.Since(begun), Sent: span(s.first, s.final)}
			if ask(ctx, s.crew, countersStep{}, func(_ *member, c counters) { p.Acked += c.Verified }) == nil {
				s.cfg.Progress(p)
			}
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}

// verifyStep verifies the partitions that belong to a process, between two lists of offsets. The reply is a
// verify.Packed.
type verifyStep struct {
	From, To []int64
	Acked    []int64 // the end offsets according to the acknowledgements; set only for a live verification
	// Unfinished says that the live consumers could not wait for the last records, which are therefore not lost.
	Unfinished bool
}

func (v verifyStep) apply(ctx context.Context, l *load) (_ any, err error) {
	var found *verify.Result
	if l.pipe != nil {
		l.pipe.Close()
		found = l.pipe.Findings(v.Unfinished)
	} else if l.cfg.piped() {
		found = &verify.Result{}
	} else if l.cfg.VerifyLive {
		found, err = l.finishLive(ctx, v.To, v.Acked, v.Unfinished)
	} else {
		found, err = l.readBack(ctx, v.From, v.To)
	}
	if err != nil {
		return nil, err
	}
	return found.Pack(), nil
}

// verifierOf returns the index of the process that verifies a partition.
func (l *load) verifierOf(index int32) int {
	if l.cfg.VerifyLive {
		n, _ := l.directConsumers()
		return int(index) % n % l.part.Of
	}
	return int(index) % l.part.Of
}

// finishLive stops the live consumers and sums up their findings.
func (l *load) finishLive(ctx context.Context, final, acked []int64, unfinished bool) (_ *verify.Result, err error) {
	l.cons.Close()
	// Unless a partition was truncated, the end offsets must cover every acknowledged record that the consumers read.
	// At acks=1 a record can become visible after the final offsets were listed, so list them again if necessary.
	if beyond(acked, final) > 0 {
		ctx, cancel := context.WithTimeout(ctx, visibleWaitMax)
		defer cancel()
		if final, err = l.topics.Ends(ctx); err != nil {
			return nil, fmt.Errorf("%w: failed to list the end offsets: %w", ErrIncomplete, err)
		}
	}
	return l.cons.Findings(final, acked, unfinished), nil
}

// readBack reads this process's partitions after the window, and checks each record.
func (l *load) readBack(ctx context.Context, from, to []int64) (*verify.Result, error) {
	to, err := l.sealEnds(ctx, to)
	if err == nil {
		from, err = l.skipCleaned(ctx, from)
	}
	if err != nil {
		return nil, err
	}
	var opts []kgo.Opt
	if l.cfg.Transactions {
		opts = append(opts, readCommitted)
	}
	indexes := every(l.part.Index, l.part.Of, len(from))
	found, err := l.reader().Audit(ctx, l.verifiedRun(), indexes, from, to, &l.verified, opts...)
	if errors.Is(err, kerr.OffsetOutOfRange) {
		err = fmt.Errorf("%w (if retention deleted the records, verify during the run with --verify-live)", err)
	}
	return found, err
}
