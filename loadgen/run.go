package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"dyno/internal/dialer"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/replicas"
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
	earlier earlierRounds

	faults        *fault.Runner
	faultTimes    atomic.Pointer[fault.Times]
	meter         *fault.Meter                     // nil without Config.Faults; the collector goroutine owns it
	replicasAtEnd atomic.Pointer[replicas.History] // when the load stopped sending

	first    []int64 // end offsets before anything was sent; for Read, the log start offsets
	warm     mark    // offsets and counters at the start of the timed window
	outcome  outcome // of all producers
	pipeBusy bool    // the output of a pipeline was still growing when the wait for it ended
	behind   error   // why the live consumers did not reach the end offsets
	// unfinished is like behind, but includes the groups. passedOver counts the offsets that the groups have skipped.
	unfinished error
	passedOver int64
	caughtUpIn time.Duration // how long the live consumers were awaited after the last response
	final      []int64       // end offsets after the last response arrived
	ended      time.Time     // when the last record of the timed window was confirmed
	// endErr is set if the final end offsets could not be listed. The field final then holds end offsets that are
	// derived from the acknowledged offsets.
	endErr error
	io     float64 // share of the timed window in which tasks waited for I/O; -1 if unknown
}

func newSession(cfg Config) *session {
	s := &session{target: target{cfg: &cfg, witness: client.NewWitness()}, clk: newClock(), run: rand.Uint64(), io: -1}
	cfg.setDefaults()
	s.faults = fault.NewRunner(cfg.Faults, cfg.Undo)
	s.notes = slices.Clone(cfg.Notes)
	if cfg.Events {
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
	s.clk.portable = dialer.Replaced(ctx)
	s.crew = newCrew(s, abort)
	defer s.close()
	defer func() {
		s.faults.Finish()
		err = s.cleanUp(context.WithoutCancel(ctx), r, err)
	}()
	if err := s.setUp(ctx, s.open, s.awaitFailover, s.preflight, s.prepare, s.startConsumers); err != nil {
		return nil, err
	}
	if r, err = s.rounds(ctx); r == nil {
		return nil, err
	}
	r.Detail.Faults = s.faultResults(r.Detail.Verification)
	if s.cfg.Events {
		r.Detail.Begun = r.begun
		r.Detail.Events, r.Detail.EventsDropped = s.events.result(s.start)
		r.Detail.Replicas = s.replicaSteps()
	}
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

// setUp takes the steps in turn, until one fails.
func (s *session) setUp(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		err := step(ctx)
		if lost := s.crew.failure(); lost != nil {
			return lost
		} else if err != nil && errors.Is(ctx.Err(), context.Canceled) {
			return interruptedSetup{err}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// rounds sends and verifies the load. There is one round, unless a load without an end follows a change of its topics.
func (s *session) rounds(ctx context.Context) (r *Result, err error) {
	for {
		err = s.drive(ctx)
		if !s.renews(ctx) {
			s.finishFaults()
		}
		if err == nil {
			err = s.settle()
		}
		if err != nil {
			return r, errors.Join(s.crew.failure(), err)
		}
		var v *Verification
		if err = s.endErr; err == nil && s.crew.failure() == nil {
			v, err = s.verify(ctx)
		}
		if found := s.earlier.found; v == nil && found != nil && !found.clean() {
			v = found // a round that cannot be verified must not hide the findings of an earlier round
		}
		change := s.topicChange()
		if s.gone() {
			s.earlier.unreadable += s.lag()
		}
		if change.what != "" && len(s.notes) < notesMax {
			s.notes = append(s.notes, change.what+" during the run")
		}
		r = s.result(v)
		switch {
		case s.gone() && !change.back && !s.stopRequested(ctx):
			return r, client.Refusal(fmt.Errorf("%s, and did not return within %v", change.what, missingMax))
		case s.cfg.ConsumeOnly && s.unfinished != nil:
			return r, s.unfinished
		case err != nil || s.crew.failure() != nil || !s.renews(ctx):
			return r, err
		}
		if err := s.renew(ctx, v); err != nil && ctx.Err() == nil {
			return r, fmt.Errorf("%s, and the load failed to resume: %w", change.what, err)
		} else if err != nil {
			return r, nil
		}
	}
}

// notesMax limits the notes of a load whose topics keep changing.
const notesMax = 50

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

// prepare hands the plan to the crew, and connects the producers.
func (s *session) prepare(ctx context.Context) error {
	if err := s.crew.brief(ctx, s); err != nil {
		return err
	}
	return s.connect(ctx)
}

// connect connects the producers. Before the first round, it measures the maximum rate of the load generator itself.
func (s *session) connect(ctx context.Context) error {
	cfg := s.cfg
	if err := s.crew.tell(ctx, checkStep{s.lead}); err != nil {
		return err
	}
	wantsProbe := cfg.Capacity <= 0 && cfg.ProbeDuration >= 0 && cfg.System == nil
	probe := wantsProbe && s.earlier.rounds == 0
	if probe && cfg.Progress != nil {
		cfg.Progress(Progress{Phase: "probe", Of: cfg.ProbeDuration})
	}
	return ask(ctx, s.crew, prepareStep{s.run, s.lead, s.facts, probe},
		func(m *member, capacity float64) { m.capacity = max(m.capacity, capacity) })
}

// startConsumers lists the end offsets, at which the run's records will begin, and starts the live consumers there.
func (s *session) startConsumers(ctx context.Context) (err error) {
	listing, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	if s.cfg.FromStart {
		if err := s.partitionBounds(ctx); err != nil {
			return err
		}
	} else if s.first, err = s.loaded.Ends(listing); err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if !s.cfg.consumes() {
		return nil
	}
	if s.cfg.Groups > 0 {
		s.announce("join")
	}
	step := consumeStep{From: s.first}
	if s.topics != nil {
		step.Source = consume.IdentityOf(s.topics)
	}
	return ask(ctx, s.crew, step, func(_ *member, note string) {
		if note != "" {
			s.notes = append(s.notes, note)
		}
	})
}
