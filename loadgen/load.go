package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/nullsink"
)

// load is a running load generator. It owns the producer goroutines, the collector goroutine that gathers their
// measurements, and any live consumers. The drive method waits for the senders and the collector, and the close method
// waits for the clients. The capacity probe and the real run both use this type.
type load struct {
	cfg        *Config
	clk        *clock
	run        uint64
	partitions int
	win        window
	budget     atomic.Int64 // records left in the timed window, if Config.Records is set and there is no schedule
	stopped    atomic.Bool
	silent     atomic.Bool // set if the run stopped because the cluster no longer responded
	errs       client.Errors

	shared    []kgo.Opt // options common to all clients
	witness   *client.Witness
	producers []*producer
	tally     *tally
	cons      *consumers
	from      []int64       // offsets the live consumers start at
	topic     *client.Topic // nil if Config.System is set
	behind    error         // why the live consumers did not reach the end offsets
	ends      func(context.Context) ([]int64, error)
	markWarm  func()             // called once, as the timed window begins after a warm-up; may block on the network
	stop      context.CancelFunc // stops the senders
	begun     time.Time
	until     int64 // when the timed window ended or was interrupted; 0 if Config.Records ends the run
	sentUntil int64 // equals the field until, or the time of the last send if Config.Records ends the run

	deadline      *time.Timer // cancels senders blocked past the timed window; nil with Config.Records
	reachedSteady atomic.Bool // set once Config.UntilSteady has ended the timed window
}

// recordersMax is the number of latency recorders that are shared by closed-loop clients, or by the clients of a
// non-Kafka System. Sharing saves memory, because a recorder takes 1 MiB. Each such client completes at most about
// 10,000 records/s.
const recordersMax = 4

// startDelay is how long the first record is delayed so that live consumers can connect.
const startDelay = 300 * time.Millisecond

func newLoad(cfg *Config, shared []kgo.Opt, heard *client.Witness, partitions int) *load {
	l := &load{cfg: cfg, clk: newClock(), run: rand.Uint64(), partitions: partitions, shared: shared, witness: heard}
	recs := make([]*recorder, cfg.Producers)
	if cfg.ClosedLoop > 0 || cfg.System != nil {
		recs = recs[:min(cfg.Producers, recordersMax)]
	}
	for i := range recs {
		recs[i] = newRecorder(measuredSeries(cfg)...)
	}
	for i := range cfg.Producers {
		l.producers = append(l.producers, newProducer(l, i, recs[i%len(recs)]))
	}
	l.tally = newTally(recs)
	return l
}

// close closes all clients. It is safe to call after the drive method has closed the producers' clients.
func (l *load) close() {
	for _, p := range l.producers {
		if p.cl != nil {
			p.cl.Close()
		}
	}
	if l.cons != nil {
		l.cons.close()
	}
}

// connect opens every producer's connections and loads its metadata, so that the first record does not wait for them.
// The argument named lead lists the leader of each partition. Other brokers need not be reachable.
func (l *load) connect(ctx context.Context, lead []int32) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	gate := make(chan struct{}, connectAtOnce)
	var wg sync.WaitGroup
	for _, p := range l.producers {
		gate <- struct{}{}
		wg.Go(func() {
			if err := p.connect(ctx, lead); err != nil {
				cancel(err) // the other producers would fail in the same way
			}
			<-gate
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

const (
	connectAtOnce = 48                    // below Kafka's default listen backlog of 50
	connectEach   = 10 * time.Millisecond // extra connect timeout per client; a client needs about 3 ms of CPU
)

// connect prepares one producer. It produces a record to partition -1, which makes the client load the topic's metadata
// and then fail the record without sending it. In a closed loop, which can have thousands of clients, the method
// finally closes the connections that only this setup needed. A client reconnects on demand.
func (p *producer) connect(ctx context.Context, lead []int32) error {
	cfg := p.load.cfg
	if cfg.System != nil {
		cl, err := cfg.System.Connect(ctx, int(p.id), int(p.part))
		if err == nil {
			p.cl = cl
		}
		return err
	}
	cl, err := kgo.NewClient(append(producerOpts(cfg, p.load.shared), kgo.WithHooks(&p.dialled))...)
	if err != nil {
		return err
	}
	p.cl = cl
	if cfg.Acks == AcksAll {
		if _, _, err := cl.ProducerID(ctx); err != nil {
			return fmt.Errorf("failed to obtain a producer id: %w", err)
		}
	}
	answer := make(chan error, 1)
	cl.TryProduce(ctx, &kgo.Record{Topic: cfg.Topic, Partition: -1}, func(_ *kgo.Record, err error) { answer <- err })
	err = <-answer
	var refused *kerr.Error
	if ctx.Err() != nil || errors.As(err, &refused) {
		return fmt.Errorf("topic %s: %w", cfg.Topic, err)
	}
	spare := p.dialled.take(false)
	if p.pinned { // the producer sends to only one partition, so it needs only one leader
		lead = lead[p.part : p.part+1]
	}
	if err := cl.EnsureProduceConnectionIsOpen(ctx, distinct(lead)...); err != nil {
		return fmt.Errorf("failed to connect to a broker at the address that the cluster advertises: %w", err)
	}
	if cfg.ClosedLoop > 0 {
		for _, c := range spare {
			_ = c.Close() // the connection is idle
		}
	}
	p.dialled.take(true)
	return nil
}

// connTracker is a client hook that collects the connections that the client opens during setup.
type connTracker struct {
	mu    sync.Mutex
	conns []net.Conn // guarded by mu
	done  bool       // guarded by mu; setup has finished
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (d *connTracker) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && !d.done {
		d.conns = append(d.conns, conn)
	}
}

func (d *connTracker) take(last bool) (conns []net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	conns, d.conns, d.done = d.conns, nil, last
	return conns
}

// drive runs the warm-up and the timed window, and then waits for the outstanding responses (the drain). It returns
// when every record has an outcome and all goroutines except the consumers have exited. If ctx is cancelled, sending
// stops and the drain begins.
func (l *load) drive(ctx context.Context) error {
	if err := l.initWindow(); err != nil {
		return err
	}
	// Only l.stop cancels sendCtx, and l.stop sets l.stopped first. A sender that saw the cancellation before l.stopped
	// was set would count the rest of the window as unsent.
	sendCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	l.stop = func() { l.stopped.Store(true); stop() }
	defer context.AfterFunc(ctx, l.stop)()

	windowCtx, endWindow := context.WithCancel(sendCtx)
	defer endWindow()
	if l.cfg.Duration > 0 {
		l.deadline = time.AfterFunc(l.sendTimeLeft(), endWindow)
		defer l.deadline.Stop()
	}

	quit := make(chan struct{})
	var side sync.WaitGroup // the collector, and the goroutine that calls markWarm
	var collectErr error
	side.Go(func() { collectErr = l.collect(quit) })
	if l.cfg.Warmup > 0 {
		side.Go(func() {
			if client.Sleep(sendCtx, time.Duration(l.win.warmEnd-l.clk.now())) {
				l.markWarm()
			}
		})
	}
	sendErr := l.send(windowCtx)
	l.until = l.win.end.Load()
	if ctx.Err() != nil {
		l.until = min(l.until, l.clk.now())
	}
	l.sentUntil = cmp.Or(l.until, l.clk.now())
	timeout := l.cfg.DrainTimeout
	if l.onlyRefusals() {
		timeout = min(timeout, rejectedDrainTimeout)
	}
	drain, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	finishErr := l.finish(drain)
	if l.cons != nil {
		l.catchUp(ctx)
	}
	close(quit)
	side.Wait()
	return errors.Join(sendErr, finishErr, collectErr)
}

// rejectedDrainTimeout limits the wait for outstanding responses if the brokers have rejected every record so far.
const rejectedDrainTimeout = time.Second

// onlyRefusals reports whether a batch or connection was rejected and no record has been acknowledged yet.
func (l *load) onlyRefusals() bool {
	_, refused := l.witness.Refused.Snapshot()
	return refused != "" && l.acked() == 0
}

// initWindow sets the start and end of the timed window, and starts the live consumers, which need a head start to
// connect.
func (l *load) initWindow() (err error) {
	start := l.clk.now()
	if l.cfg.consumes() {
		start += int64(startDelay)
	}
	warm := start + int64(l.cfg.Warmup)
	l.win = window{start: start, warmEnd: warm, records: l.cfg.Records}
	if l.cfg.Duration > 0 {
		l.win.end.Store(warm + int64(l.cfg.Duration))
	}
	l.budget.Store(l.cfg.Records)
	l.begun = l.clk.wallAt(start)
	if l.cfg.consumes() {
		l.cons, err = startConsumers(l)
	}
	return err
}

// sendTimeLeft returns how much longer a sender is allowed to wait for a free record buffer. The limit is the end of
// the timed window, plus a grace period in an open loop.
func (l *load) sendTimeLeft() time.Duration {
	last := l.win.end.Load()
	if l.cfg.Rate > 0 {
		last += l.win.grace()
	}
	return time.Duration(last - l.clk.now())
}

// endIfSteady ends the timed window if the load has been steady for Config.SteadyFor. The collector goroutine calls it.
func (l *load) endIfSteady() {
	end := l.win.end.Load()
	if l.stopped.Load() || l.clk.now() >= end || !l.tally.timed(l.win.warmEnd, end).levelFor(l.cfg.SteadyFor) {
		return
	}
	l.reachedSteady.Store(true)
	l.win.end.Store(min(end, l.clk.now()))
	l.deadline.Reset(l.sendTimeLeft())
}

// send runs all senders until the timed window ends.
func (l *load) send(ctx context.Context) error {
	if !client.Sleep(ctx, time.Duration(l.win.start-l.clk.now())) {
		return nil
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
	return errors.Join(errs...)
}

// waitClosed waits for the closed-loop clients to stop. A client stops at its first response after the timed window,
// but an unresponsive cluster never sends that response. The wait therefore ends with the window, and the finish method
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

// finish waits for the outstanding responses of all producers concurrently.
func (l *load) finish(drain context.Context) error {
	l.stopped.Store(true)
	errs := make([]error, len(l.producers))
	var wg sync.WaitGroup
	for i, p := range l.producers {
		wg.Go(func() { errs[i] = p.finish(drain) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// catchUp waits up to Config.DrainTimeout for the live consumers to read all records. A timeout is recorded as an error
// in the result. With Config.VerifyLive, the timeout also makes the verification fail with ErrIncomplete.
func (l *load) catchUp(ctx context.Context) {
	listing, cancel := context.WithTimeout(context.Background(), l.cfg.DrainTimeout)
	defer cancel()
	ends, err := l.ends(listing)
	if err == nil {
		err = l.cons.catchUp(ctx, ends)
		l.behind = err
	}
	if err != nil {
		l.errs.Note(fmt.Errorf("live consumers: %w", err))
	}
}

const collectEvery = time.Second

// collect gathers the recorders' measurements once a second, and a last time when the quit channel is closed. If the
// run is limited by Config.Records, collect also stops it when no response arrives for Config.DrainTimeout.
func (l *load) collect(quit <-chan struct{}) error {
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	from, heard := l.win.start, l.win.start // heard is the time of the last response
	var sent, full, answered int64
	for over := false; !over; {
		select {
		case <-quit:
			over = true
		case <-tick.C:
		}
		now := l.clk.now()
		l.clk.adjust(now)
		if now <= from { // the load has not started, because the consumers are still connecting
			continue
		}
		allSent, allFull := l.count()
		iv, err := l.tally.collect(from, now, now <= l.win.warmEnd)
		if err != nil {
			l.stop()
			return err
		}
		iv.Sent, iv.Backpressure = allSent-sent, allFull-full
		sent, full = allSent, allFull
		sum := &l.tally.sum
		if all := sum.acked + sum.failed + sum.unknown; all != answered || all == sent {
			answered, heard = all, now
		} else {
			l.witness.Listen()
			if l.onlyRefusals() && now-l.win.start > int64(l.cfg.ConnectTimeout) {
				l.stop()
			} else if l.win.end.Load() == 0 && now-heard > int64(l.cfg.DrainTimeout) {
				// Stop only a run that is limited by a record count. A run with a duration ends by itself, and the
				// cluster may recover before then.
				l.silent.Store(true)
				l.stop()
			}
		}
		if l.cfg.Progress != nil {
			l.cfg.Progress(l.progress(iv, now, sent))
		}
		if l.cfg.UntilSteady {
			l.endIfSteady()
		}
		from = now
	}
	return nil
}

// count returns the number of records sent, and how often a sender found no free record buffer.
func (l *load) count() (sent, full int64) {
	for _, p := range l.producers {
		sent += p.sent.Load()
		full += p.full.Load()
	}
	return sent, full
}

// acked returns the number of acknowledged records. It may be called during the run.
func (l *load) acked() (n int64) {
	for _, r := range l.tally.recorders {
		r.mu.Lock()
		n += r.acked
		r.mu.Unlock()
	}
	return n
}

func (l *load) progress(iv *interval, now, sent int64) Progress {
	p := Progress{
		Phase: "measure", Elapsed: time.Duration(now - l.win.start), Sent: sent, Acked: l.tally.sum.acked,
		Rate: float64(iv.Acked) / float64(iv.EndNs-iv.StartNs) * 1e9,
	}
	if l.win.end.Load() > 0 {
		p.Of = l.cfg.Warmup + l.cfg.Duration
	}
	if iv.Response != nil {
		p.P99 = iv.Response.P99
	}
	if l.stopped.Load() || l.win.end.Load() > 0 && now > l.win.end.Load() {
		p.Phase = "drain"
	} else if iv.Warmup {
		p.Phase = "warmup"
	}
	return p
}

// nullSinkBuffer is the size of the fake broker's read buffer for each connection. A closed loop uses a smaller buffer,
// because it can have thousands of clients with one record in flight each.
const nullSinkBuffer = 256 << 10

// probeCapacity runs the load generator against a fake broker (the null sink), and returns its maximum rate in
// records/s. For an open loop, the probe sends as fast as possible, to find the highest rate that a schedule could
// reach. The sink uses plain TCP, so the result excludes the client's cost of TLS.
func probeCapacity(ctx context.Context, cfg *Config, partitions int) (rate float64, err error) {
	buffer := nullSinkBuffer
	if cfg.ClosedLoop > 0 {
		buffer = 4 << 10
	}
	sink, err := nullsink.Start(cfg.Topic, partitions, buffer)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, sink.Close()) }()
	c := *cfg
	c.Brokers, c.Rate, c.Records = []string{sink.Addr()}, 0, 0
	c.Warmup, c.Duration = cfg.ProbeDuration/5, cfg.ProbeDuration-cfg.ProbeDuration/5
	c.TLS, c.SASL = TLSConfig{}, SASLConfig{}
	c.Consumers, c.Progress, c.Acked = 0, nil, nil
	c.Verify, c.VerifyLive, c.UntilSteady = false, false, false
	// Use the buffer size of a saturating run, because a larger buffer only takes longer to empty at the end.
	c.BufferedBytesMax = min(c.BufferedBytesMax, max(saturatingBytesMax, c.Workload.Size.max()))
	heard := client.NewWitness()
	shared, err := clientOpts(ctx, &c, heard)
	if err != nil {
		return 0, err
	}
	l := newLoad(&c, shared, heard, partitions)
	defer l.close()
	if err := l.connect(ctx, make([]int32, partitions)); err != nil {
		return 0, fmt.Errorf("failed to measure the generator's capacity: %w", err)
	}
	// Count every acknowledgement from the start of the timed window to the last response, and divide by that whole
	// time.
	var from, before, last int64
	l.markWarm = func() { from, before = l.clk.now(), l.acked() }
	if err := l.drive(ctx); err != nil {
		return 0, fmt.Errorf("failed to measure the generator's capacity: %w", err)
	}
	for _, p := range l.producers {
		last = max(last, p.last)
	}
	if from == 0 || last <= from {
		return 0, nil // the probe was too short for any response; report it as not probed
	}
	return float64(l.tally.sum.acked-before) / float64(last-from) * 1e9, nil
}
