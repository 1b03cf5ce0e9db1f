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
)

// Outage is one repetition of a steady load during which nodes are ended, started
// again or added. Its events go on beside the load; both are over when MeasureOutage returns.
type Outage struct {
	B     *lab.CellEnv
	C     *process.Cluster
	Spec  lab.LoadSpec
	Line  *lab.Timeline
	rng   *rand.Rand         // of the events
	doing atomic.Value       // string: what happens, for people
	Found map[string]float64 // by the events
}

// Events are what happens to a cluster during a load.
type Events func(ctx context.Context, o *Outage) error

const (
	startPatience  = 60 * time.Second // until every partition has taken a first record
	resumePatience = 30 * time.Second // after that a partition that takes nothing has failed
)

// onCluster starts a cluster of dyno, with more arguments of dyno up, has work done with it and stops it.
func onCluster(ctx context.Context, b *lab.CellEnv, work func(context.Context, *process.Cluster) error, up ...string) error {
	b.Lab.Progress.Say(b.Name, "start", "")
	c, err := process.StartCluster(ctx, b.Dyno, process.DefaultNodes, filepath.Join(b.Dir, "cluster"), up...)
	if err != nil {
		return err
	}
	err = c.WhileUp(ctx, func(ctx context.Context) error { return work(ctx, c) })
	if stopErr := c.Stop(); err == nil {
		err = stopErr
	}
	return err
}

// MeasureOutage starts a cluster of dyno, fills it where fill has records, loads it as
// spec says while events happen, reads everything back and judges the outcome.
func MeasureOutage(ctx context.Context, b *lab.CellEnv, spec, fill lab.LoadSpec, events Events, up ...string) error {
	spec.Seed, fill.Seed = b.Seed, b.Seed
	o := &Outage{B: b, Line: lab.NewTimeline(spec.Partitions), rng: rand.New(rand.NewPCG(b.Seed, 0x6f75)), Found: map[string]float64{}}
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

// Write has a fixed number of records written, and demands that all were. Error:
// ErrViolation where one of them was not kept.
func Write(ctx context.Context, b *lab.CellEnv, spec lab.LoadSpec) error {
	b.Lab.Progress.Say(b.Name, "fill", "")
	res, err := lab.GenerateLoad(ctx, b.Lab, spec, nil)
	if err != nil {
		return err
	}
	switch status, problem := lab.JudgeLoad(&res); status {
	case record.Failed:
		return fmt.Errorf("%w: fill the cluster: %s", process.ErrViolation, problem)
	case record.Invalid:
		return fmt.Errorf("fill the cluster: %s", problem)
	}
	return nil
}

// Load runs the generator, and has the load stopped when the events beside it are
// over. A standstill is in the repetition; the result is nil where the load ended
// badly because of it.
func (o *Outage) Load(ctx context.Context, events Events) (*lab.LoadResult, error) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var hearErr, eventsErr error
	var stands *lab.Standstill
	var beside sync.WaitGroup
	stop := make(chan struct{}) // closed by the goroutine of the events
	beside.Go(func() {
		defer close(stop)
		if eventsErr = o.happen(ctx, events); eventsErr != nil && !errors.As(eventsErr, &stands) {
			giveUp()
		}
	})
	res, err := process.RunJob[lab.LoadResult](ctx, process.Job{
		Name: "the load generator", Argv: o.B.Lab.Child, Work: lab.WorkSteady, Spec: o.Spec, Stop: stop,
		Progress: func(_ int, report json.RawMessage) {
			if hearErr == nil {
				if hearErr = o.hear(report); hearErr != nil {
					giveUp()
				}
			}
		},
	})
	giveUp()
	beside.Wait()
	if stands != nil {
		o.B.Rep.Status, o.B.Rep.Problem = record.Failed, eventsErr.Error()
		if err != nil { // of a load that nobody answered: it takes nothing back
			return nil, hearErr
		}
		eventsErr = nil
	}
	return &res, process.FirstCause([]error{hearErr, eventsErr, err})
}

// happen lets the events begin once the load goes on everywhere.
func (o *Outage) happen(ctx context.Context, events Events) error {
	o.doing.Store("load")
	if _, err := o.allTake(ctx, 0, startPatience); err != nil {
		return err
	}
	err := events(ctx, o)
	o.doing.Store("read back")
	return err
}

func (o *Outage) hear(report json.RawMessage) error {
	news, err := o.Line.Hear(report)
	if doing, ok := o.doing.Load().(string); ok && err == nil {
		o.B.Lab.Progress.Say(o.B.Name, doing, fmt.Sprintf("%d records acknowledged", news.Acked))
	}
	return err
}

// allTake waits until every partition has acknowledged a record after a moment, and gives
// when each did.
func (o *Outage) allTake(ctx context.Context, moment int64, patience time.Duration) ([]int64, error) {
	return o.Line.Await(ctx, o.partitions(), patience, func(p int) (int64, bool) { return o.Line.AckedAfter(p, moment) })
}

func (o *Outage) partitions() []int {
	all := make([]int, o.Spec.Partitions)
	for i := range all {
		all[i] = i
	}
	return all
}

// Judge fills in a repetition. An error that the producer saw is a value, not a
// verdict: what it may be is a matter of targets. How punctual the generator was
// is no matter: what it sends late only makes an outage longer.
func (o *Outage) Judge(rep *record.Repetition, res *lab.LoadResult) {
	lab.ReportValues(o.Found, &res.Report)
	for _, name := range []string{"throughput", "bandwidth", "response_p50", "response_p99", "response_p999"} {
		delete(o.Found, name) // of a load with holes in it
	}
	o.Found["errors"] = float64(res.Report.Failed + res.Report.Unknown)
	rep.Values = o.Found
	taken := *res
	taken.Report.Failed, taken.Report.Unknown, taken.Detail.Unsent = 0, 0, 0
	if status, problem := lab.JudgeLoad(&taken); status == record.Failed || rep.Status == record.OK {
		rep.Status, rep.Problem = status, problem
	}
}

// Kills has the node that leads partition 0 killed n times, each time when all
// nodes are back, and notes how soon every partition that it led takes records again.
func Kills(n int) Events {
	return func(ctx context.Context, o *Outage) error {
		var resumed, rejoined []float64
		killed := map[int]bool{}
		for i := range n {
			o.doing.Store(fmt.Sprintf("kill %d of %d", i+1, n))
			// Not in step with heartbeats and looks of the cluster.
			if err := pause(ctx, time.Duration(200+o.rng.IntN(1000))*time.Millisecond); err != nil {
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
				return fmt.Errorf("kill %d: %w", i+1, err)
			}
			resumed = append(resumed, away...)
			begun := process.Monotonic()
			if err := o.bringBack(ctx, victim); err != nil {
				return err
			}
			rejoined = append(rejoined, float64(process.Monotonic()-begun))
		}
		o.Found["resume_median"], o.Found["resume_worst"] = stats.Median(resumed), stats.Quantile(resumed, 1)
		o.Found["rejoin"], o.Found["kills"], o.Found["killed_nodes"] = stats.Median(rejoined), float64(n), float64(len(killed))
		return nil
	}
}

// Away waits until partitions take records again that were sent after a moment, and
// gives how long each took for it, in ns.
func (o *Outage) Away(ctx context.Context, led []int, moment int64) ([]float64, error) {
	again, err := o.Line.Await(ctx, led, resumePatience, func(p int) (int64, bool) { return o.Line.SentAfter(p, moment) })
	long := make([]float64, len(again))
	for i, at := range again {
		long[i] = float64(at - moment)
	}
	return long, err
}

// Rolls has every node restarted in turn, each when the one before is back and
// leads what it is to lead, and notes the longest time that any partition took nothing.
func Rolls(ctx context.Context, o *Outage) error {
	var took []float64
	from := process.Monotonic()
	for i := range o.C.Nodes {
		o.doing.Store(fmt.Sprintf("restart node %d", o.C.Nodes[i].ID))
		begun, err := o.C.End(i, syscall.SIGTERM)
		if err != nil {
			return err
		}
		if err := o.bringBack(ctx, i); err != nil {
			return err
		}
		took = append(took, float64(process.Monotonic()-begun))
		if err := process.PollUntil(ctx, "every partition is led by its preferred node", func() (bool, error) {
			l, err := o.C.Layout(ctx, o.B.Http, i)
			return err == nil && l.Preferred(), err
		}); err != nil {
			return err
		}
	}
	to := process.Monotonic()
	// Everything that was acknowledged before to has been told when something later has.
	if _, err := o.allTake(ctx, to, resumePatience); err != nil {
		return err
	}
	o.Found["stall_max"], o.Found["restart"] = float64(o.Line.Stall(from, to)), stats.Median(took)
	return nil
}

// Whole has all nodes ended at once and started again, and notes when they serve
// and when every partition has taken a record.
func Whole(sig syscall.Signal) Events {
	return func(ctx context.Context, o *Outage) error {
		o.doing.Store("end all nodes")
		begun := process.Monotonic()
		if err := o.C.Each(func(i int) error { _, err := o.C.End(i, sig); return err }); err != nil {
			return err
		}
		o.doing.Store("start all nodes")
		started := process.Monotonic()
		if err := startAll(o.C); err != nil {
			return err
		}
		var serve int64
		var beside sync.WaitGroup
		var serveErr error
		beside.Go(func() {
			serveErr = o.C.Each(func(i int) error { return o.C.AwaitReady(ctx, o.B.Http, i) })
			serve = process.Monotonic()
		})
		acked, err := o.allTake(ctx, started, resumePatience)
		beside.Wait()
		if err := errors.Join(serveErr, err); err != nil {
			return err
		}
		last := max(started, slices.Max(acked))
		o.Found["stop"], o.Found["full_ready"], o.Found["full_acked"] = float64(started-begun), float64(serve-started), float64(last-started)
		o.Found["full"] = float64(max(serve, last) - started)
		return nil
	}
}

// startAll starts nodes that were ended: none serves before a majority has started.
func startAll(c *process.Cluster) error {
	for i := range c.Nodes {
		if err := c.Start(i); err != nil {
			return err
		}
	}
	return nil
}

// bringBack starts a node and returns when it serves and has caught up.
func (o *Outage) bringBack(ctx context.Context, i int) error {
	if err := o.C.Start(i); err != nil {
		return err
	}
	if err := o.C.AwaitReady(ctx, o.B.Http, i); err != nil {
		return err
	}
	return o.C.AwaitCaughtUp(ctx, o.B.Http, i)
}

// Leader finds the node that leads partition 0, and all that it leads, by its own
// word: what others believe may be old.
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

// pause blocks for that long; the error is ctx's.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
