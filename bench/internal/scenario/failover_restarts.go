package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/bench/stats"
	"dyno/internal/proc"
)

// Outage holds the state of one measurement in which a producer writes at a fixed rate while nodes are stopped,
// restarted or added. An Events function performs these disruptions concurrently with the load. The Events function and
// the load have both ended when MeasureOutage returns.
type Outage struct {
	B     *lab.CellEnv
	C     *process.Cluster
	Spec  lab.LoadSpec
	Line  *lab.Timeline
	rng   *rand.Rand         // used only by the Events function
	phase atomic.Value       // string: the current phase, for the progress line
	Found map[string]float64 // the values that the Events function measured

	host           []string      // if set, these words precede the command of the load generator
	ready          func(pid int) // see process.Job.Ready
	requestTimeout time.Duration // see lab.SteadySpec
}

// Events is a function that disrupts a cluster under load, and stores its measurements in o.Found.
type Events func(ctx context.Context, o *Outage) error

const (
	startTimeout  = 60 * time.Second // time allowed for every partition to acknowledge its first record
	resumeTimeout = 30 * time.Second // time allowed for a partition to resume acknowledging after a disruption
)

// onCluster starts a dyno cluster, calls the work callback, and stops the cluster. The optional arguments are passed to
// `dyno up`.
func onCluster(ctx context.Context, b *lab.CellEnv, work func(context.Context, *process.Cluster) error,
	up ...string) error {
	t := lab.Trial{Lab: b.Lab, Name: b.Name, Dyno: b.Dyno, Nodes: process.DefaultNodes, Up: up,
		Dir: filepath.Join(b.Dir, "cluster")}
	return t.WithCluster(ctx, work)
}

// MeasureOutage starts a dyno cluster and writes fill.Records records to it. It then runs the load described by spec
// concurrently with the events function. Finally it reads all records back and stores the outcome in b.Rep.
func MeasureOutage(ctx context.Context, b *lab.CellEnv, spec, fill lab.LoadSpec, events Events, up ...string) error {
	spec.Seed, fill.Seed = b.Seed, b.Seed
	o := &Outage{B: b, Line: lab.NewTimeline(spec.Partitions), rng: rand.New(rand.NewPCG(b.Seed, 0x6f75)),
		Found: map[string]float64{}}
	var res *lab.LoadResult
	err := onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) (err error) {
		spec.Brokers = strings.Split(c.Bootstrap, ",")
		o.C, o.Spec = c, spec
		if fill.Records > 0 {
			fill.Brokers = spec.Brokers
			if err := Write(ctx, b, fill); err != nil {
				return err
			}
		}
		res, err = o.Load(ctx, events)
		return err
	}, up...)
	if err == nil && res != nil {
		o.Judge(b.Rep, res)
	}
	return err
}

// Write writes a fixed number of records and verifies them. It returns ErrViolation if an acknowledged record fails
// verification, and another error if not all records could be written.
func Write(ctx context.Context, b *lab.CellEnv, spec lab.LoadSpec) error {
	b.Lab.Progress.Say(b.Name, "fill", "")
	res, err := lab.GenerateLoad(ctx, b.Lab, spec, nil)
	if err != nil {
		return err
	}
	switch status, problem := lab.JudgeLoad(&res); status {
	case record.Failed:
		return fmt.Errorf("%w: preloading the cluster failed: %s", process.ErrViolation, problem)
	case record.Invalid:
		return fmt.Errorf("preloading the cluster failed: %s", problem)
	}
	return nil
}

// Load runs the load generator concurrently with the events function, and stops the generator when that function
// returns. If a partition stalls, Load marks the measurement as failed. If the load generator then fails too, the
// returned result is nil.
func (o *Outage) Load(ctx context.Context, events Events) (*lab.LoadResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var progressErr, eventsErr error
	var stall *lab.Standstill
	var wg sync.WaitGroup
	stop := make(chan struct{}) // closed when the events function returns
	wg.Go(func() {
		defer close(stop)
		if eventsErr = o.runEvents(ctx, events); eventsErr != nil && !errors.As(eventsErr, &stall) {
			cancel()
		}
	})
	res, err := process.RunJob[lab.LoadResult](ctx, process.Job{
		Name: "the load generator", Argv: slices.Concat(o.host, o.B.Lab.Child), Work: lab.WorkSteady,
		Spec: lab.SteadySpec{LoadSpec: o.Spec, RequestTimeout: o.requestTimeout}, Stop: stop, Ready: o.ready,
		Progress: func(_ int, report json.RawMessage) {
			if progressErr == nil {
				if progressErr = o.handleProgress(report); progressErr != nil {
					cancel()
				}
			}
		},
	})
	cancel()
	wg.Wait()
	if stall != nil {
		o.B.Rep.Status, o.B.Rep.Problem = record.Failed, eventsErr.Error()
		if err != nil { // The stall caused the generator's error, so report only the stall.
			return nil, progressErr
		}
		eventsErr = nil
	}
	return &res, process.FirstCause([]error{progressErr, eventsErr, err})
}

// runEvents waits until every partition has acknowledged a record, and then calls the events function.
func (o *Outage) runEvents(ctx context.Context, events Events) error {
	o.phase.Store("load")
	if _, err := o.awaitAcks(ctx, 0, startTimeout); err != nil {
		return err
	}
	err := events(ctx, o)
	o.phase.Store("read back")
	return err
}

func (o *Outage) handleProgress(report json.RawMessage) error {
	news, err := o.Line.Hear(report)
	if doing, ok := o.phase.Load().(string); ok && err == nil {
		o.B.Lab.Progress.Say(o.B.Name, doing, fmt.Sprintf("%d records acknowledged", news.Acked))
	}
	return err
}

// awaitAcks waits until every partition has acknowledged a record after the given moment, and returns the time of each
// partition's acknowledgement.
func (o *Outage) awaitAcks(ctx context.Context, moment int64, timeout time.Duration) ([]int64, error) {
	return o.Line.Await(ctx, o.partitions(), timeout, func(p int) (int64, bool) { return o.Line.AckedAfter(p, moment) })
}

func (o *Outage) partitions() []int {
	all := make([]int, o.Spec.Partitions)
	for i := range all {
		all[i] = i
	}
	return all
}

// Judge stores the values and the status of a load in rep. Producer errors are stored as a value and do not fail the
// repetition; the experiment's performance targets decide how many errors are acceptable. Judge ignores whether the
// load generator kept its schedule, because late sends can only make an outage look longer.
func (o *Outage) Judge(rep *record.Repetition, res *lab.LoadResult) {
	lab.ReportValues(o.Found, &res.Report)
	for _, name := range []string{"throughput", "bandwidth", "response_p50", "response_p99", "response_p999"} {
		delete(o.Found, name) // meaningless for a load with outages
	}
	o.Found["errors"] = float64(res.Report.Failed + res.Report.Unknown)
	rep.Values = o.Found
	taken := *res
	taken.Report.Failed = 0
	taken.Report.Unknown = 0
	taken.Detail.Unsent = 0
	if status, problem := lab.JudgeLoad(&taken); status == record.Failed || rep.Status == record.OK {
		rep.Status, rep.Problem = status, problem
	}
}

// Kills returns an Events function that kills the current leader of partition 0 a total of n times. The killed node is
// restarted and catches up before the next kill. The function measures how soon each partition that the node led
// accepts records again.
func Kills(n int) Events {
	return func(ctx context.Context, o *Outage) error {
		var resumed, rejoined []float64
		killed := map[int]bool{}
		for i := range n {
			o.phase.Store(fmt.Sprintf("kill %d of %d", i+1, n))
			// A random delay keeps the kills from synchronizing with the cluster's heartbeats and periodic checks.
			if err := proc.Sleep(ctx, time.Duration(200+o.rng.IntN(1000))*time.Millisecond); err != nil {
				return err
			}
			victim, led, err := o.Leader(ctx)
			if err != nil {
				return err
			}
			at, err := o.C.End(victim, syscall.SIGKILL)
			if err != nil {
				return err
			}
			killed[victim] = true
			away, err := o.Away(ctx, led, at)
			if err != nil {
				return fmt.Errorf("leader kill number %d: %w", i+1, err)
			}
			resumed = append(resumed, away...)
			begun := proc.Monotonic()
			if err := o.bringBack(ctx, victim); err != nil {
				return err
			}
			rejoined = append(rejoined, float64(proc.Monotonic()-begun))
		}
		o.Found["resume_median"], o.Found["resume_worst"] = stats.Median(resumed), stats.Quantile(resumed, 1)
		o.Found["rejoin"] = stats.Median(rejoined)
		o.Found["kills"] = float64(n)
		o.Found["killed_nodes"] = float64(len(killed))
		return nil
	}
}

// Away measures how long partitions were unavailable. It waits until each of the given partitions has acknowledged a
// record that was sent after the given moment. For each partition, it returns the time from that moment to the
// acknowledgement, in ns.
func (o *Outage) Away(ctx context.Context, led []int, moment int64) ([]float64, error) {
	again, err := o.Line.Await(ctx, led, resumeTimeout, func(p int) (int64, bool) {
		return o.Line.SentAfter(p, moment)
	})
	long := make([]float64, len(again))
	for i, at := range again {
		long[i] = float64(at - moment)
	}
	return long, err
}

// Rolls performs a rolling restart, and measures the longest stall of any partition. It stops the next node only after
// the previous node has caught up and leadership has returned to the preferred leaders.
func Rolls(ctx context.Context, o *Outage) error {
	var took []float64
	from := proc.Monotonic()
	for i := range o.C.Nodes {
		o.phase.Store(fmt.Sprintf("restart node %d", o.C.Nodes[i].ID))
		begun, err := o.C.End(i, syscall.SIGTERM)
		if err != nil {
			return err
		}
		if err := o.bringBack(ctx, i); err != nil {
			return err
		}
		took = append(took, float64(proc.Monotonic()-begun))
		if err := process.PollUntil(ctx, "every partition is led by its preferred node", func() (bool, error) {
			l, err := o.C.Layout(ctx, o.B.Http, i)
			return err == nil && l.Preferred(), err
		}); err != nil {
			return err
		}
	}
	to := proc.Monotonic()
	// Wait for a record that is acknowledged after the restart. By then, the load generator has reported all earlier
	// acknowledgements.
	if _, err := o.awaitAcks(ctx, to, resumeTimeout); err != nil {
		return err
	}
	o.Found["stall_max"], o.Found["restart"] = float64(o.Line.Stall(from, to)), stats.Median(took)
	return nil
}

// Whole returns an Events function that stops all nodes at once with sig and restarts them. The function measures the
// time until all nodes are ready, and the time until every partition has acknowledged a record.
func Whole(sig syscall.Signal) Events {
	return func(ctx context.Context, o *Outage) error {
		o.phase.Store("stop all nodes")
		begun := proc.Monotonic()
		if err := o.C.Each(func(i int) error { _, err := o.C.End(i, sig); return err }); err != nil {
			return err
		}
		o.phase.Store("start all nodes")
		started := proc.Monotonic()
		if err := startAll(o.C); err != nil {
			return err
		}
		var serve int64
		var wg sync.WaitGroup
		var serveErr error
		wg.Go(func() {
			serveErr = o.C.Each(func(i int) error { return o.C.AwaitReady(ctx, o.B.Http, i) })
			serve = proc.Monotonic()
		})
		acked, err := o.awaitAcks(ctx, started, resumeTimeout)
		wg.Wait()
		if err := errors.Join(serveErr, err); err != nil {
			return err
		}
		last := max(started, slices.Max(acked))
		o.Found["stop"] = float64(started - begun)
		o.Found["full_ready"] = float64(serve - started)
		o.Found["full_acked"] = float64(last - started)
		o.Found["full"] = float64(max(serve, last) - started)
		return nil
	}
}

// startAll starts all stopped nodes. It does not wait for readiness, because no node is ready before a majority has
// started.
func startAll(c *process.Cluster) error {
	for i := range c.Nodes {
		if err := c.Start(i); err != nil {
			return err
		}
	}
	return nil
}

// bringBack starts node i and waits until it is ready and has caught up.
func (o *Outage) bringBack(ctx context.Context, i int) error {
	if err := o.C.Start(i); err != nil {
		return err
	}
	if err := o.C.AwaitReady(ctx, o.B.Http, i); err != nil {
		return err
	}
	return o.C.AwaitCaughtUp(ctx, o.B.Http, i)
}

// Leader returns the node that leads partition 0, and all partitions that this node leads. It relies on each node's
// report of its own role, because the other nodes may have stale information.
func (o *Outage) Leader(ctx context.Context) (node int, led []int, err error) {
	err = process.PollUntil(ctx, "partition 0 has a leader", func() (bool, error) {
		for i := range o.C.Nodes {
			s, err := o.C.Status(ctx, o.B.Http, i)
			if err != nil {
				return false, err
			}
			if led = s.Led(); len(led) > 0 && led[0] == 0 {
				node = i
				return true, nil
			}
		}
		return false, nil
	})
	return node, led, err
}
