package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/limitednet"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
)

// One producer sends this load round-robin and without a linger, so each record is a request of its own. At this rate,
// Kafka's brokers need about 0.6 cores.
const (
	FaultPartitions  = 6
	FaultRate        = 200 // records/s
	FaultRecordBytes = 8 << 10
)

const (
	// RecoveryTimeout limits the wait for a cluster to start, or to recover from a fault.
	RecoveryTimeout = 3 * time.Minute
	// catchUpBytes is more than a node receives while it starts, and less than it receives in 0.1 s of a catch-up.
	catchUpBytes = 128 << 10
	// busyMax is the share of the machine's CPU time above which a lack of CPU may distort the latencies.
	busyMax = 0.8
)

// FaultLoad describes the phases of the load around a fault, and selects the system.
type FaultLoad struct {
	Kafka bool
	// Warmup precedes the quiet phase. WarmupCold replaces it if a node has just started.
	Warmup, WarmupCold time.Duration
	Quiet              time.Duration
	After              time.Duration // the load continues for this time after the recovery
}

// Fixture returns a cluster that undergoes several faults in turn, so that its JVMs need to warm up only once.
func (l FaultLoad) Fixture(name string) *lab.Fixture {
	return &lab.Fixture{Name: name,
		With: func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
			return withFaultCluster(ctx, b, l.Kafka, func(c *faultCluster) error { return measure(ctx, c) })
		}}
}

// Measure measures one fault, on the cluster of the fixture or else on a new cluster.
func (l FaultLoad) Measure(ctx context.Context, b *lab.CellEnv, f Fault) error {
	measure := func(c *faultCluster) error {
		err := (&faultRun{Fault: f, load: l, cluster: c}).run(ctx, b)
		if errors.Is(err, process.ErrInvalid) && b.Rep.Status == record.OK {
			b.Rep.Status, b.Rep.Problem = record.Invalid, err.Error()
			return nil
		}
		return err
	}
	if c, shared := b.Shared.(*faultCluster); shared {
		return measure(c)
	}
	return withFaultCluster(ctx, b, l.Kafka, measure)
}

// faultRun is one measurement of one fault. It has topics of its own.
type faultRun struct {
	Outage
	Fault
	roles
	load    FaultLoad
	cluster *faultCluster
	prober  prober
	times   phases
	leaders [FaultPartitions]leadership // before the load
}

func (r *faultRun) run(ctx context.Context, b *lab.CellEnv) error {
	c := r.cluster
	c.rounds++
	r.B = b
	r.Line = lab.NewTimeline(FaultPartitions)
	r.Found = map[string]float64{}
	r.host = c.on(clientHost)
	r.ready = lab.PrioritizeHook(b.Lab, FaultRate)
	r.requestTimeout = r.RequestTimeout
	r.Spec = lab.LoadSpec{Brokers: c.brokers(), Topic: fmt.Sprint("load-", c.rounds), Existing: true,
		Partitions: FaultPartitions, Acks: "all", SizeBytes: FaultRecordBytes, Rate: FaultRate, Producers: 1, Spread: 1,
		Seed: b.Seed, Connect: resumeTimeout}
	r.prober.connect, r.prober.topic = c.client, fmt.Sprint("probes-", c.rounds)
	if err := r.createTopics(ctx); err != nil {
		return err
	}
	res, err := r.Load(ctx, r.events)
	if err != nil || res == nil {
		return errors.Join(err, c.died())
	}
	if r.times.over > 0 {
		unacked := int(res.Report.Failed + res.Report.Unknown + res.Detail.Unsent)
		b.Rep.Series = map[string][]float64{conclusion.SeriesP99: r.times.figures(r.Line, unacked, r.Found)}
	}
	r.Judge(b.Rep, res)
	if b.Rep.Status == record.Failed { // No later error may hide the failure.
		return fmt.Errorf("%w: %s", process.ErrViolation, b.Rep.Problem)
	}
	if err := errors.Join(c.died(), r.prober.verify(ctx, c.brokers())); err != nil {
		return err
	}
	if _, err := kadm.NewClient(c.admin).DeleteTopics(ctx, r.Spec.Topic, r.prober.topic); err != nil {
		return fmt.Errorf("delete the topics: %w", err)
	}
	return nil
}

// createTopics waits for the cluster, assigns the roles, creates the topics, and checks that a new client can write.
func (r *faultRun) createTopics(ctx context.Context) error {
	c := r.cluster
	err := c.await(ctx, RecoveryTimeout, func(ctx context.Context) (err error) {
		r.roles, err = c.findRoles(ctx)
		return err
	})
	if err != nil {
		return err
	}
	for _, topic := range []string{r.Spec.Topic, r.prober.topic} {
		if err := c.createTopic(ctx, topic, r.Leaders, r.roles); err != nil {
			return err
		}
	}
	if r.leaders, err = r.awaitPreferredLeaders(ctx); err != nil {
		return err
	}
	return c.await(ctx, RecoveryTimeout, func(ctx context.Context) error {
		return r.prober.probe(ctx, c.address(r.controller, 0))
	})
}

// events takes the cluster through the phases while the load runs.
func (r *faultRun) events(ctx context.Context, _ *Outage) error {
	if r.CatchUp != nil {
		defer r.cluster.network.SetLink(r.CatchUp(r.roles), QuietLink)
	}
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{{"warm up", r.warmUp}, {"quiet", r.measureQuiet}, {"fault", r.applyFault}, {"recover", r.awaitRecovery}} {
		r.phase.Store(phase.name)
		if err := phase.run(ctx); err != nil {
			return fmt.Errorf("phase %q: %w", phase.name, err)
		}
	}
	err := proc.Sleep(ctx, r.load.After)
	r.times.over = proc.Monotonic()
	return err
}

// awaitPreferredLeaders waits until the intended nodes lead, and returns their leaderships.
func (r *faultRun) awaitPreferredLeaders(ctx context.Context) (all [FaultPartitions]leadership, err error) {
	err = r.cluster.await(ctx, RecoveryTimeout, func(ctx context.Context) (err error) {
		var preferred bool
		if all, preferred, err = r.cluster.leaderships(ctx, r.controller, r.Spec.Topic); err == nil && !preferred {
			err = fmt.Errorf("the leaders %v are not the preferred leaders", all)
		}
		return err
	})
	return all, err
}

// warmUp ends when the replicas have caught up and the intended nodes lead. Before a catch-up, it then limits a link to
// four thirds of the traffic in the link's busier direction.
func (r *faultRun) warmUp(ctx context.Context) error {
	c, warmup := r.cluster, r.load.Warmup
	if c.cold {
		warmup, c.cold = r.load.WarmupCold, false
	}
	if err := proc.Sleep(ctx, warmup); err != nil {
		return err
	}
	if _, err := r.awaitPreferredLeaders(ctx); err != nil {
		return err
	}
	err := c.await(ctx, RecoveryTimeout, func(ctx context.Context) error { return c.checkCaughtUp(ctx, r.Spec.Topic) })
	if err != nil || r.CatchUp == nil {
		return err
	}
	host, begun := r.CatchUp(r.roles), time.Now()
	sent, received := c.network.Traffic(host)
	if err := proc.Sleep(ctx, r.load.Warmup); err != nil {
		return err
	}
	sentNow, receivedNow := c.network.Traffic(host)
	used := float64(max(sentNow.Bytes-sent.Bytes, receivedNow.Bytes-received.Bytes)) / time.Since(begun).Seconds()
	c.network.SetLink(host, limitednet.Link{BytesPerSecond: int64(used * 4 / 3), RoundTrip: QuietLink.RoundTrip})
	r.Found["link_rate"] = used * 4 / 3 / 1e6
	return nil
}

// measureQuiet lets the load run without a fault, and counts the partitions whose leadership has moved since the load
// began. The measurement is invalid if the controller has moved, because the fault would hit other roles.
func (r *faultRun) measureQuiet(ctx context.Context) error {
	before, cpu := machine.ReadPressures(), r.cluster.cpu()
	r.times.quiet = proc.Monotonic()
	if err := proc.Sleep(ctx, r.load.Quiet); err != nil {
		return err
	}
	var leaders [FaultPartitions]leadership
	var now roles
	if err := r.cluster.await(ctx, resumeTimeout, func(ctx context.Context) (err error) {
		if leaders, _, err = r.cluster.leaderships(ctx, r.controller, r.Spec.Topic); err == nil {
			now, err = r.cluster.findRoles(ctx)
		}
		return err
	}); err != nil {
		return err
	}
	if now != r.roles {
		return fmt.Errorf("%w: the controller has moved from node %d to node %d before the fault", process.ErrInvalid,
			r.controller+1, now.controller+1)
	}
	r.Found["broker_cores"] = (r.cluster.cpu() - cpu) / time.Duration(proc.Monotonic()-r.times.quiet).Seconds()
	moves, busy := 0, machine.BusyShare(before, machine.ReadPressures())
	for p := range FaultPartitions {
		if leaders[p] != r.leaders[p] {
			moves++
		}
	}
	r.Found["quiet_moves"], r.Found["cpu_busy"] = float64(moves), busy
	if busy > busyMax {
		r.B.Lab.Caution(fmt.Sprintf("%s: the CPUs were %.0f %% busy in the quiet phase, so the latencies include "+
			"waits for a CPU", r.B.Name, 100*busy))
	}
	return nil
}

// applyFault begins the fault, probes with new clients if the fault asks for it, and ends the fault.
func (r *faultRun) applyFault(ctx context.Context) error {
	r.times.begun = proc.Monotonic()
	if err := r.set(r, true); err != nil {
		return err
	}
	if r.Probed {
		seeds := r.cluster.brokers()
		if !r.NeedsNetwork { // The victim is dead or frozen.
			seeds = slices.Delete(seeds, r.victim, r.victim+1)
		}
		r.Found["new_clients"] = float64(refusal(ctx, r.Length, len(seeds), func(ctx context.Context, i int) error {
			return r.prober.probe(ctx, seeds[i])
		}))
	}
	err := proc.Sleep(ctx, r.Length-time.Duration(proc.Monotonic()-r.times.begun))
	r.times.ended = proc.Monotonic()
	return errors.Join(err, r.set(r, false))
}

// awaitRecovery waits until all replicas have caught up, and every partition has acknowledged a new record.
func (r *faultRun) awaitRecovery(ctx context.Context) error {
	c := r.cluster
	if r.CatchUp != nil { // The start of a JVM takes the CPUs for seconds, which is not a cost of the catch-up.
		_, before := c.network.Traffic(r.victim)
		if err := process.PollUntil(ctx, "the restarted node receives records", func() (bool, error) {
			_, now := c.network.Traffic(r.victim)
			r.times.catching = proc.Monotonic()
			return now.Bytes-before.Bytes > catchUpBytes, c.died()
		}); err != nil {
			return err
		}
	}
	err := c.await(ctx, RecoveryTimeout, func(ctx context.Context) error { return c.checkCaughtUp(ctx, r.Spec.Topic) })
	if errors.Is(err, process.ErrInvalid) { // The measurement stays valid, and its recovery takes the whole timeout.
		r.B.Lab.Caution(fmt.Sprintf("%s: the cluster did not recover within %v", r.B.Name, RecoveryTimeout))
	} else if err != nil {
		return err
	}
	_, err = r.Away(ctx, r.partitions(), r.times.ended)
	r.times.recovered = proc.Monotonic()
	return err
}
