package loadgen

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/dialer"
	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
	"dyno/loadgen/internal/verify"
)

// target is what every client of a run needs in order to reach the topics.
type target struct {
	cfg     *Config
	shared  []kgo.Opt   // options common to all clients
	dial    dialer.Func // the dialer among them
	seeds   []string    // the brokers among them, after addSeeds
	witness *client.Witness
	layout  *client.Layout
	topics  *client.Topics // nil if Config.System is set
}

func (t *target) roster() roster {
	return roster{producers: t.cfg.Producers, topics: len(t.layout.Names), shared: t.cfg.weighsTopics()}
}

// load is the part of a run that one process sends and consumes: the whole run, or one agent's share. It makes no
// decisions. A session drives it through the steps in agent_steps.go. The capacity probe also uses this type.
//
// A load owns its sender goroutines, for which the send method waits, and its consumers, for which the close method
// waits.
type load struct {
	target
	clk         *clock
	part        part
	run         uint64
	facts       []topicFacts
	contents    *contents     // nil without samples
	rarePayload []byte        // see rareSizes
	router      *shape.Router // nil without weights

	topicContents []topicContents // nil unless the topics have their own shapes

	faultTimes atomic.Pointer[fault.Times] // set with the window

	win       window
	began     atomic.Int64 // when the senders started
	timedFrom atomic.Int64 // win.warmEnd, for the consumers, which start before the window is known
	budget    atomic.Int64 // records left in the timed window, if Config.Records is set and there is no schedule
	stopped   atomic.Bool
	silent    atomic.Bool // set if the run stopped because the cluster did not respond
	errs      client.Errors
	earlier   totals      // the fields Sent and Full of the earlier rounds
	pauses    *pauseMeter // nil without Config.Events

	sending  context.Context // its end stops the senders that wait for a free record buffer
	endSend  context.CancelFunc
	deadline *time.Timer // ends sending after the timed window

	producers []*producer // in the order of their ids
	recorders []*recorder
	scratch   histograms

	commits    commitLatencies
	lastValues []proof.LastValues // by topic; nil unless the run verifies a compacted topic

	cons     *consume.Direct // the consumers without a group; nil if there are none
	groups   *consume.Groups // nil without Config.Groups
	pipe     *consume.Pipe   // nil unless this process reads the output of a pipeline
	gate     consume.Gate    // pauses the consumers while a backlog is built
	fetchErr client.Errors
	found    verify.Board

	samples  []byte // on an agent, the encoded samples until the plan arrives
	ledgers  importedLedgers
	verified atomic.Int64 // records read back so far
}

// never is a time that the run does not reach.
const never = math.MaxInt64

// A recorder takes 1 MiB, so many clients share a few recorders. Closed-loop clients and the clients of a non-Kafka
// System share the fewest, because each of them completes at most about 10,000 records/s.
const (
	recordersMax       = 32
	closedRecordersMax = 4
)

// addRecorders returns the recorders for n clients. Client i uses the recorder at i modulo their number.
func (l *load) addRecorders(n int, which ...series) []*recorder {
	first := len(l.recorders)
	for range min(n, recordersMax) {
		l.recorders = append(l.recorders, newRecorder(which...))
	}
	return l.recorders[first:]
}

// createProducers creates this process's producers, without their clients.
func (l *load) createProducers() {
	cfg := l.cfg
	l.contents, l.router = newContents(cfg.Workload), cfg.Workload.router(l.layout)
	l.timedFrom.Store(never)
	l.trackLastValues()
	n := l.part.count(cfg.Producers)
	if cfg.ClosedLoop > 0 || cfg.System != nil {
		n = min(n, closedRecordersMax)
	}
	recorders := l.addRecorders(n, measuredSeries(cfg)...)
	for i, id := range every(l.part.Index, l.part.Of, cfg.Producers) {
		l.producers = append(l.producers, newProducer(l, int(id), recorders[i%len(recorders)]))
	}
}

// close closes all clients. It is idempotent.
func (l *load) close() {
	if l.deadline != nil {
		l.deadline.Stop()
		l.endSend()
	}
	for _, p := range l.producers {
		if p.cl != nil {
			p.cl.Close()
		}
	}
	l.pauses.close()
	l.cons.Close()
	l.groups.Close()
	l.pipe.Close()
}

// openWindow sets the start and the end of the warm-up and the timed window.
func (l *load) openWindow(w windowStep) {
	l.win.start = w.Start
	l.win.warmEnd = w.WarmEnd
	l.win.records = l.cfg.Records
	l.win.resume = w.Resume
	l.faultTimes.Store(&w.Faults)
	l.timedFrom.Store(w.WarmEnd)
	if l.cfg.Events {
		l.witness.Begin()
		l.pauses = measurePauses(l.clk, w.WarmEnd)
	}
	l.clk.adjust(l.clk.now())
	l.budget.Store(share(l.cfg.Records, l.part.Index, l.part.Of))
	l.sending, l.endSend = context.WithCancel(context.Background())
	l.deadline = time.AfterFunc(math.MaxInt64, l.endSend)
	l.setEnd(w.End)
}

// setEnd sets the end of the timed window, unless it is 0. A sender may wait for a free record buffer until that end,
// plus a grace period in an open loop.
func (l *load) setEnd(end int64) {
	if end == 0 {
		return
	}
	l.win.end.Store(end)
	if l.cfg.Rate > 0 {
		end += l.win.grace()
	}
	l.deadline.Reset(time.Duration(end - l.clk.now()))
}

// stop stops the senders. It sets l.stopped first, because a sender that saw only the end of l.sending would count the
// rest of the window as unsent.
func (l *load) stop() {
	l.stopped.Store(true)
	l.endSend()
}

// send runs all senders until the timed window or ctx ends.
func (l *load) send(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.stop)()
	ctx = l.sending
	for l.clk.now() < l.win.start { // an agent's clock may be set back during the sleep
		if !sleep.For(ctx, time.Duration(l.win.start-l.clk.now())) {
			return nil
		}
	}
	l.began.CompareAndSwap(0, l.clk.now())
	if l.cfg.FromStart {
		l.gate.Set(false)
	}
	var wg sync.WaitGroup
	errs := make([]error, len(l.producers))
	for i, p := range l.producers {
		switch {
		case l.cfg.ClosedLoop > 0:
			p.next(p.free.pop(), l.clk.now())
		case l.cfg.Rate > 0:
			wg.Go(func() { errs[i] = p.followSchedule(ctx) })
		default:
			wg.Go(func() { p.saturate(ctx) })
		}
	}
	if l.cfg.ClosedLoop > 0 {
		l.waitClosed(ctx)
	}
	wg.Wait()
	// The window lasts to its end even if no record is due, because consumers or faults may still be at work.
	if l.cfg.ConsumeOnly || l.cfg.Profile.Curve != nil || len(l.cfg.Faults) > 0 {
		for ctx.Err() == nil && l.clk.now() < l.win.end.Load() {
			sleep.For(ctx, min(sleepMax, time.Duration(l.win.end.Load()-l.clk.now())))
		}
	}
	return errors.Join(errs...)
}

// sentAndFull returns the fields of the same names in totals.
func (l *load) sentAndFull() (sent, full int64) {
	sent, full = l.earlier.Sent, l.earlier.Full
	for _, p := range l.producers {
		sent, full = sent+p.sent.Load(), full+p.full.Load()
	}
	return sent, full
}

// waitClosed waits for the closed-loop clients to stop. A client stops at its first response after the timed window,
// but an unresponsive cluster never sends that response. The wait therefore ends with the window, and the drain method
// handles the records that are still in flight.
func (l *load) waitClosed(ctx context.Context) {
	for _, p := range l.producers {
		select {
		case <-p.done:
		case <-ctx.Done():
			return
		}
	}
}

// outcome describes the producers of a process, or of all processes, once every record has an outcome.
type outcome struct {
	Lag  lag
	Last int64   // the time of the last acknowledgement; 0 if there was none
	Ends []int64 // 1 + the highest acknowledged offset of each partition
	// Possible counts the records that a read_committed consumer may find.
	Possible int64
	Sent     int64 // in this round
	// Commits holds the commit latencies. It is nil if there are none.
	Commits *histogram
	// Partitions is nil unless the run measures brokers.
	Partitions []partitionLoad
}

// add combines two outcomes. It takes the maximum of the times and of the offsets, and sums the other fields.
func (o *outcome) add(lag lag, last int64) {
	o.Lag.Late += lag.Late
	o.Lag.LateFor += lag.LateFor
	o.Lag.Blocked += lag.Blocked
	o.Lag.Unsent += lag.Unsent
	o.Lag.Final, o.Last = max(o.Lag.Final, lag.Final), max(o.Last, last)
}

// drain waits for the outstanding responses of all producers concurrently, for at most the given time, and closes the
// producers' clients.
func (l *load) drain(ctx context.Context, timeout time.Duration) (*outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l.stopped.Store(true)
	l.pauses.close()
	errs := make([]error, len(l.producers))
	var wg sync.WaitGroup
	for i, p := range l.producers {
		wg.Go(func() { errs[i] = p.finish(ctx) })
	}
	wg.Wait()
	o := &outcome{Ends: make([]int64, l.layout.Len())}
	if l.commits.h != nil {
		o.Commits = &l.commits.histogram
	}
	if l.cfg.measuresBrokers() {
		o.Partitions = make([]partitionLoad, l.layout.Len())
	}
	for _, p := range l.producers {
		o.add(p.lag, p.last)
		o.Sent += p.sent.Load()
		for i, served := range p.served {
			o.Partitions[int(p.first)+i].add(served)
		}
		for i := range p.ledger.Parts {
			o.Possible += p.ledger.Parts[i].Possible()
			end := &o.Ends[int(p.first)+i]
			*end = max(*end, p.ledger.Parts[i].End)
		}
	}
	return o, errors.Join(errs...)
}

// acked returns the number of acknowledged records. It may be called during the run.
func (l *load) acked() (n int64) {
	for _, r := range l.recorders {
		r.mu.Lock()
		n += r.acked
		r.mu.Unlock()
	}
	return n
}
