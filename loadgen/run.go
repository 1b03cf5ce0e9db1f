package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/timeline"
)

// session holds the state of one call of Run, Read or Reread. It prepares the topics, makes all decisions, and builds
// the result. The records are sent by the members of its crew: either one load in this process, or the agents.
type session struct {
	target
	clk    *clock
	run    uint64
	loaded interface { // the load's target: the topics or a System
		Ends(ctx context.Context) ([]int64, error)
		Close()
	}
	lead  []int32 // the broker that leads each partition at the start
	facts []topicFacts
	notes []string // for Detail.Notes
	crew  *crew
	collector

	first   []int64 // end offsets before anything was sent; for Read, the log start offsets
	warm    mark    // offsets and counters at the start of the timed window
	outcome outcome // of all producers
	behind  error   // why the live consumers did not reach the end offsets
	// unfinished is like behind, but includes the groups. passedOver counts the offsets that the groups have skipped.
	unfinished error
	passedOver int64
	final      []int64   // end offsets after the last response arrived
	ended      time.Time // when the last record of the timed window was confirmed
	// endErr is set if the final end offsets could not be listed. The field final then holds end offsets that are
	// derived from the acknowledged offsets.
	endErr error
	io     float64 // share of the timed window in which tasks waited for I/O; -1 if unknown
}

func newSession(cfg Config) *session {
	s := &session{target: target{cfg: &cfg, witness: client.NewWitness()}, clk: newClock(), run: rand.Uint64(), io: -1}
	if s.notes = slices.Clone(cfg.Notes); cfg.Events {
		s.witness.Events = timeline.NewLog(s.clk.now)
	}
	return s
}

// Run puts load on the cluster as configured. It blocks until every sent record has an outcome and, with cfg.Verify,
// has been read back. If ctx is cancelled, Run stops sending, waits for the outcomes of the sent records, and returns
// the partial result with ErrInterrupted.
//
// Run fails with ErrUsage, ErrUnreachable, ErrNothingAcked, ErrIncomplete, ErrAgent or ErrInterrupted. It returns a
// result together with an error in these cases:
//
//   - The error is ErrInterrupted, and sending had begun.
//   - The error is ErrIncomplete, or the cluster became unreachable at the end. The result then has no verification,
//     unless only the live consumers fell short.
//   - An agent was lost after sending began. The other agents stop, and the result has no verification.
//   - Only the deletion of the topic failed.
//
// A violation is not an error; see Result.Violation. Despite cfg.Delete, the topics are kept if they have lost,
// duplicated, reordered or corrupted records, or if they could not be read back.
func Run(ctx context.Context, cfg Config) (r *Result, err error) {
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	s := newSession(cfg)
	s.crew = newCrew(s, abort)
	defer s.close()
	defer func() { err = s.cleanUp(context.WithoutCancel(ctx), r, err) }()
	for _, step := range []func(context.Context) error{s.open, s.awaitFailover, s.preflight, s.prepare,
		s.startConsumers} {
		err := step(ctx)
		if lost := s.crew.failure(); lost != nil {
			return nil, lost
		} else if err != nil && errors.Is(ctx.Err(), context.Canceled) {
			return nil, interruptedSetup{err}
		} else if err != nil {
			return nil, err
		}
	}
	if err = s.drive(ctx); err == nil {
		err = s.settle()
	}
	if err != nil {
		return nil, errors.Join(s.crew.failure(), err)
	}
	var v *Verification
	if err = s.endErr; err == nil && s.crew.failure() == nil {
		v, err = s.verify(ctx)
	}
	r = s.result(v)
	if lost := s.crew.failure(); lost != nil {
		r.Detail.Failure = lost.Error()
		return r, lost
	}
	r.Detail.Interrupted = ctx.Err() != nil && (!cfg.UntilStopped || r.Detail.Confirmed == 0)
	if r.Detail.Interrupted && (err == nil || errors.Is(err, context.Canceled)) {
		return r, ErrInterrupted
	}
	return r, err
}

// interruptedSetup is the error of a run that was interrupted before it sent a record. It matches both ErrInterrupted
// and the error of the cancelled step, but its text does not blame the cluster.
type interruptedSetup struct{ cause error }

func (e interruptedSetup) Error() string   { return "interrupted before the load began" }
func (e interruptedSetup) Unwrap() []error { return []error{ErrInterrupted, e.cause} }

// announce reports the start of a phase of the preparation or the clean-up that takes a noticeable time.
func (s *session) announce(phase string) {
	if s.cfg.Progress != nil {
		s.cfg.Progress(Progress{Phase: phase})
	}
}

func (s *session) close() {
	if s.loaded != nil {
		s.loaded.Close()
	}
}

// prepare hands the plan to the crew, measures the maximum rate of the load generator itself, and connects the
// producers.
func (s *session) prepare(ctx context.Context) error {
	cfg := s.cfg
	if err := s.crew.brief(ctx, s); err != nil {
		return err
	}
	if err := s.crew.tell(ctx, checkStep{s.lead}); err != nil {
		return err
	}
	probe := cfg.Capacity <= 0 && cfg.ProbeDuration >= 0 && cfg.System == nil
	if probe && cfg.Progress != nil {
		cfg.Progress(Progress{Phase: "probe", Of: cfg.ProbeDuration})
	}
	return ask(ctx, s.crew, prepareStep{s.run, s.lead, s.facts, probe},
		func(m *member, capacity float64) { m.capacity = capacity })
}

// startConsumers lists the end offsets, at which the run's records will begin, and starts the live consumers there.
func (s *session) startConsumers(ctx context.Context) (err error) {
	listing, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	if s.first, err = s.loaded.Ends(listing); err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if !s.cfg.consumes() {
		return nil
	}
	if s.cfg.Groups > 0 {
		s.announce("join")
	}
	return ask(ctx, s.crew, consumeStep{s.first}, func(_ *member, note string) {
		if note != "" {
			s.notes = append(s.notes, note)
		}
	})
}
