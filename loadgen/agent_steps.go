package loadgen

import (
	"context"
	"encoding/gob"
	"fmt"
	"time"

	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/timeline"
	"dyno/loadgen/internal/verify"
)

// step is a request from a session to a load. In one process, the session calls the step's method directly. With
// agents, the step and its reply travel over a connection, which is why their fields are exported.
//
// A session uses the steps in the order of this file. From windowStep on, it also uses sampleStep, steerStep,
// faultsStep and countersStep concurrently with the other steps.
type step interface {
	apply(ctx context.Context, l *load) (reply any, err error)
}

func init() {
	for _, v := range []any{
		samplesStep{}, planStep{}, pingStep{}, finishStep{}, checkStep{},
		prepareStep{}, consumeStep{}, windowStep{}, sendStep{}, sampleStep{},
		steerStep{}, countersStep{}, drainStep{}, positionsStep{}, exportStep{}, importStep{}, verifyStep{},
		coverageStep{}, []consume.OffsetSet{}, pipeStep{}, closeStep{}, renewStep{}, faultsStep{}, pipeEnd{},
		pong{}, &sample{}, counters{}, &outcome{}, verify.Packed{},
	} {
		gob.Register(v)
	}
}

// checkStep checks that the process may open enough connections, given the leader of each partition.
type checkStep struct{ Leaders []int32 }

func (c checkStep) apply(_ context.Context, l *load) (any, error) {
	return nil, l.checkFiles(c.Leaders)
}

// prepareStep measures the capacity of the process, and connects its producers. The reply is the capacity in records/s,
// or 0 if it was not measured.
type prepareStep struct {
	Run     uint64
	Leaders []int32 // of each partition
	Facts   []topicFacts
	Probe   bool
}

func (p prepareStep) apply(ctx context.Context, l *load) (_ any, err error) {
	var capacity float64
	if p.Probe {
		if capacity, err = probeCapacity(ctx, l.cfg, l.layout, l.part); err != nil {
			return nil, err
		}
	}
	l.run, l.facts = p.Run, p.Facts
	l.createProducers()
	ctx, cancel := context.WithTimeout(ctx, l.cfg.ConnectTimeout+time.Duration(len(l.producers))*connectEach)
	defer cancel()
	if err := l.connect(ctx, p.Leaders); err != nil {
		return nil, l.cfg.advise(fmt.Errorf("%w: %w", ErrUnreachable, l.witness.Explain(err)))
	}
	return capacity, nil
}

// consumeStep starts the live consumers at the given offsets, and waits until the members of groups have joined. The
// reply is a note for the user, or nil.
type consumeStep struct {
	From   []int64
	Source consume.TopicIdentity // of the first topic, for a pipeline
}

func (c consumeStep) apply(ctx context.Context, l *load) (_ any, err error) {
	if l.cfg.piped() {
		note := ""
		if l.verifierOf(0) == l.part.Index {
			note, err = l.startPipe(ctx, c.Source)
		}
		return note, err
	}
	l.gate.Set(l.cfg.FromStart) // such consumers begin with the window
	if err := l.startDirect(c.From); err != nil || l.cfg.Groups == 0 {
		return nil, err
	}
	return nil, l.joinGroups(ctx, c.From)
}

// windowStep fixes the times of the warm-up and the timed window on the run's clock. End is 0 if Config.Records ends
// the run.
type windowStep struct {
	Start, WarmEnd, End int64
	Resume              int64 // when a later round joins the schedule; 0 in the first round
	Faults              fault.Times
}

func (w windowStep) apply(_ context.Context, l *load) (any, error) {
	l.openWindow(w)
	return nil, nil
}

// sendStep sends records until the timed window ends or the step is cancelled.
type sendStep struct{}

func (sendStep) apply(ctx context.Context, l *load) (any, error) {
	return nil, l.send(ctx)
}

// sampleStep takes the measurements since the previous sampleStep. The reply is a *sample, which is valid until the
// next sampleStep.
type sampleStep struct{}

// sample holds a process's measurements of about one second.
type sample struct {
	Counts  counts
	Hists   map[series]histogram // the histograms that are not empty
	Brokers brokerLoads
	Events  []timeline.Entry
	Dropped int64 // events that did not fit into Events
	Totals  totals
	Waiting waiting
	Signs   fault.Signs
	Pauses  ages // of the machine
}

// totals holds what a process has counted since the start of the run.
type totals struct {
	Began      int64 // when the senders started; 0 until then
	Sent, Full int64 // records sent, and how often a sender found no free record buffer
	// Errors counts the errors of records and consumers. Retried counts the errors of retried batches and of
	// connections. The two strings are the first error of a record and the first retried error.
	Errors, Retried          map[string]int64
	FirstError, FirstRetried string
	Found                    verify.Live
}

func (sampleStep) apply(_ context.Context, l *load) (any, error) {
	l.clk.adjust(l.clk.now())
	s := gather(l.recorders, &l.scratch)
	t := &s.Totals
	t.Began, t.Found = l.began.Load(), l.found.Sum()
	t.Sent, t.Full = l.sentAndFull()
	s.Waiting, s.Pauses = l.findWaiting(), l.pauses.take()
	t.Errors, t.FirstError = l.errs.Snapshot()
	t.Retried, t.FirstRetried = l.witness.Refused.Snapshot()
	fetches, _ := l.fetchErr.Snapshot()
	codes, _ := l.witness.Codes.Snapshot()
	t.Errors = addCounts(addCounts(t.Errors, "", fetches), "", codes)
	s.Events, s.Dropped = l.witness.Events.Take()
	return s, nil
}

// addCounts adds the counts of a map to the counts in sum, with a prefix before each key. It returns sum.
func addCounts(sum map[string]int64, prefix string, counts map[string]int64) map[string]int64 {
	for key, n := range counts {
		if sum == nil {
			sum = map[string]int64{}
		}
		sum[prefix+key] += n
	}
	return sum
}

// steerStep changes a running load.
type steerStep struct {
	End    int64 // the end of the timed window
	Paused bool  // the consumers must not read
	Silent bool  // the run is about to stop because the cluster does not respond
}

func (s steerStep) apply(_ context.Context, l *load) (any, error) {
	if s.End != l.win.end.Load() {
		l.setEnd(s.End)
	}
	l.gate.Set(s.Paused)
	l.silent.Store(s.Silent)
	return nil, nil
}

// countersStep reads the counters that the session compares between two moments. The reply is of the type counters.
type countersStep struct{}

type counters struct {
	Acked, Verified int64
	CPU             float64 // seconds
	Throttled       time.Duration
}

func (countersStep) apply(_ context.Context, l *load) (any, error) {
	return counters{l.acked(), l.verified.Load(), cpuSeconds(), l.witness.Throttled()}, nil
}

// drainStep waits for the outstanding responses. The reply is an *outcome.
type drainStep struct {
	Gone bool // a topic was deleted, so its records will get no response
}

// rejectedDrainTimeout limits the wait for outstanding responses if the brokers have rejected every record so far.
const rejectedDrainTimeout = time.Second

func (d drainStep) apply(ctx context.Context, l *load) (any, error) {
	if _, refused := l.witness.Refused.Snapshot(); refused != "" && l.acked() == 0 || d.Gone {
		return l.drain(ctx, min(l.cfg.DrainTimeout, rejectedDrainTimeout))
	}
	return l.drain(ctx, l.cfg.DrainTimeout)
}

// positionsStep returns the next offset of this process's consumers in each partition, as a []int64. With Groups, the
// reply has one row of all partitions for each group of a topic. Otherwise it has one row, for the consumers without a
// group.
type positionsStep struct{ Groups bool }

func (p positionsStep) apply(_ context.Context, l *load) (any, error) {
	if p.Groups {
		return l.groups.Positions(), nil
	}
	return l.cons.Positions(), nil
}
