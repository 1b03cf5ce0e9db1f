package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/engine"
	"dyno/loadgen"
)

// Trial is one load on one cluster of fresh brokers: started, loaded, watched,
// stopped and judged. The suite and the experiments measure a cluster of dyno
// this way and no other.
type Trial struct {
	Lab    *Lab
	Http   *http.Client
	Dyno   []string // program and leading arguments
	Client []string // that generates the load; nil: the lab's own child
	Name   string   // of the repetition, for people
	Nodes  int
	Up     []string // arguments of `dyno up` beside those that every cluster gets
	Dir    string   // of the brokers' data; empty or missing
	Spec   LoadSpec // what to send; the brokers' addresses are filled in
	// Compare asks all replicas for what they hold, once the load is verified.
	Compare bool
	// Overload takes records that were not sent in time for an answer: the response
	// has each at a lower bound.
	Overload bool
	// Sustained adds the throughput of each second and the values of SustainedUnits to the repetition.
	Sustained bool
	// SkipDiskRate saves the seconds that Sustained spends on the raw rates of the disk.
	SkipDiskRate bool
	// Fill is how many records are written at full speed before the load, to take the brokers past their WAL budget
	// and retention limit. They are verified like the records of the load.
	Fill int64

	// Beside, if set, runs on a goroutine of its own from the first report of the
	// timed window on. The brokers are not stopped before it has returned.
	Beside func(ctx context.Context, c *process.Cluster) error

	disk machine.Rates
}

// Measured is what became of a trial.
type TrialResult struct {
	Load  *LoadResult
	Watch *WindowSampler
	fill  *LoadResult // nil if the trial has no fill
	apart string      // how replicas differ; "" where they do not, or were not compared
}

// Kept says whether the cluster gave back what it took. Error: ErrViolation.
func (m *TrialResult) Kept() error {
	for _, res := range []*LoadResult{m.fill, m.Load} {
		if res != nil && res.Violation != "" {
			return fmt.Errorf("%w: %s", process.ErrViolation, res.Violation)
		}
	}
	return nil
}

// Start starts the brokers.
func (t *Trial) Start(ctx context.Context) (*process.Cluster, error) {
	t.Lab.Progress.Say(t.Name, "start", "")
	return process.StartCluster(ctx, t.Dyno, t.Nodes, t.Dir, t.Up...)
}

// Run starts the brokers, loads them and stops them. It returns when all of them
// have ended.
func (t *Trial) Run(ctx context.Context) (m TrialResult, err error) {
	err = t.On(ctx, func(ctx context.Context, c *process.Cluster) (err error) {
		if m, err = t.Load(ctx, c); err == nil && t.Compare {
			m.apart, err = t.replicas(ctx, c)
		}
		if err == nil && m.Kept() == nil && m.apart == "" { // a broken promise says more than a lost node
			err = c.Whole()
		}
		return err
	})
	return m, err
}

// On starts the brokers, calls work and stops them. It returns when all of them have ended.
func (t *Trial) On(ctx context.Context, work func(context.Context, *process.Cluster) error) error {
	c, err := t.Start(ctx)
	if err != nil {
		return err
	}
	err = c.WhileUp(ctx, func(ctx context.Context) error { return work(ctx, c) })
	if stopErr := c.Stop(); err == nil {
		err = stopErr
	}
	return err
}

// Load runs the generator against the watched cluster. What the watch could not
// see ends the load: a repetition without its figures is worth nothing.
func (t *Trial) Load(ctx context.Context, c *process.Cluster) (m TrialResult, err error) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	w := &WindowSampler{ctx: ctx, giveUp: giveUp, trial: t, cluster: c}
	if err := t.measureDisk(ctx); err != nil {
		return m, err
	}
	fill, err := t.fill(ctx, c, &w.series)
	if err != nil {
		return m, err
	}
	if t.Beside != nil {
		var begin sync.Once
		var beside sync.WaitGroup
		var besideErr error
		w.measuring = func() { begin.Do(func() { beside.Go(func() { besideErr = t.Beside(ctx, c) }) }) }
		defer func() {
			begin.Do(func() { besideErr = fmt.Errorf("the load ended before its timed window") })
			if beside.Wait(); err == nil {
				err = besideErr
			}
		}()
	}
	spec := t.Spec
	spec.Brokers = c.Brokers()
	if fill != nil && spec.ClosedLoop == 0 {
		spec.Capacity = fill.Detail.Capacity
	}
	client := t.Client
	if client == nil {
		client = t.Lab.Child
	}
	res, err := process.RunJob[LoadResult](ctx, process.Job{
		Name: "the load generator", Argv: client, Work: WorkLoad, Spec: spec, Progress: w.observe, Ready: priority(t.Lab, spec.Rate),
	})
	if w.err != nil {
		return m, w.err
	}
	return TrialResult{Load: &res, Watch: w, fill: fill}, err
}

// Generate has the lab's own child load a cluster that runs, and tells how far it is where tell
// is set.
func GenerateLoad(ctx context.Context, l *Lab, spec LoadSpec, tell func(loadgen.Progress)) (LoadResult, error) {
	j := process.Job{Name: "the load generator", Argv: l.Child, Work: WorkLoad, Spec: spec}
	if tell != nil {
		j.Progress = func(_ int, report json.RawMessage) {
			var p loadgen.Progress
			if json.Unmarshal(report, &p) == nil { // one that cannot be read tells nothing
				tell(p)
			}
		}
	}
	return process.RunJob[LoadResult](ctx, j)
}

// compareWait bounds the comparison of all replicas.
const compareWait = 2 * time.Minute

// replicas has every node read what it holds of each partition, and says how they
// differ.
func (t *Trial) replicas(ctx context.Context, c *process.Cluster) (string, error) {
	t.Lab.Progress.Say(t.Name, "compare replicas", "")
	ctx, cancel := context.WithTimeout(ctx, compareWait)
	defer cancel()
	list, err := engine.CompareReplicas(ctx, t.Http, c.Nodes[0].Admin, process.LoadTopic, nil)
	if err != nil {
		return "", fmt.Errorf("compare the replicas: %w", err)
	}
	if len(list) != t.Spec.Partitions {
		return "", fmt.Errorf("compare the replicas: %d partitions answered of %d", len(list), t.Spec.Partitions)
	}
	for _, p := range list {
		if !p.Same || len(p.Replicas) != t.Spec.RF {
			return cmp.Or(p.Problem, fmt.Sprintf("%d replicas of partition %d answered of %d", len(p.Replicas), p.Partition, t.Spec.RF)), nil
		}
	}
	return "", nil
}

// Judge fills in a repetition from what was measured, and names what makes it
// failed or invalid. Values are kept in either case: a failing run is stored too.
func (t *Trial) Judge(rep *record.Repetition, m TrialResult) error {
	values, err := m.Watch.Values(t.Spec.SizeBytes)
	if err != nil && !errors.Is(err, process.ErrInvalid) {
		return err
	}
	t.MarkInvalid(rep, m)
	if err != nil { // nothing was acknowledged; what broke a promise says more
		if rep.Status == record.OK {
			rep.Status, rep.Problem = record.Invalid, err.Error()
		}
		return nil
	}
	rep.Values = values
	for _, name := range m.Watch.missing() {
		t.Lab.CautionOnce("the broker does not serve " + name + ": figures that need it are left out")
	}
	ReportValues(values, &m.Load.Report)
	if t.Spec.Rate > 0 {
		values["offered"] = t.Spec.Rate
	}
	if t.Sustained {
		t.addSustained(rep, m)
	}
	return nil
}

// MarkInvalid sets the status of a repetition whose load broke a promise or says
// nothing.
func (t *Trial) MarkInvalid(rep *record.Repetition, m TrialResult) {
	res := *m.Load
	if t.Overload {
		res.Detail.Unsent = 0
	}
	status, problem := JudgeLoad(&res)
	switch by := res.Report.Saturated; {
	case m.fill != nil && m.fill.Violation != "":
		status, problem = record.Failed, "while the brokers were filled: "+m.fill.Violation
	case status != record.Failed && m.apart != "":
		status, problem = record.Failed, "the replicas differ: "+m.apart
	case status != record.OK:
	case by == loadgen.BottleneckGenerator:
		status, problem = record.Invalid, "the generator was the bottleneck: "+res.Detail.Why
	case t.Spec.Rate > 0 && by != loadgen.BottleneckNone:
		// A true answer, if a bad one: the response counts from the schedule.
		t.Lab.Caution(fmt.Sprintf("%s: the %s fell behind the schedule, so its response grows with the window: %s",
			t.Name, by, res.Detail.Why))
	}
	if status != record.OK {
		rep.Status, rep.Problem = status, problem
	}
}

// Judge says whether a load counts, and why it does not: record.Failed where a promise was
// broken, record.Invalid where the figures are of another load than was asked for. Who
// measures what is not answered takes those records out of res first.
func JudgeLoad(res *LoadResult) (status, problem string) {
	odd := Unanswered(res)
	switch {
	case res.Violation != "":
		return record.Failed, res.Violation
	case odd != "":
		return record.Invalid, odd + ": the figures are of another load than was asked for"
	case res.Report.Lost == nil:
		return record.Invalid, "the records were not verified"
	}
	return record.OK, ""
}

// Unanswered names the records that were refused, whose fate is unknown, that were never
// sent, or that another client wrote into the topic; "" where there are none.
func Unanswered(res *LoadResult) string {
	foreign := int64(0)
	if v := res.Detail.Verification; v != nil {
		foreign = v.Foreign
	}
	var words []string
	for _, c := range []struct {
		n    int64
		what string
	}{
		{res.Report.Failed, "failed"}, {res.Report.Unknown, "of unknown fate"}, {res.Detail.Unsent, "not sent"},
		{foreign, "written by another client"},
	} {
		if c.n > 0 {
			words = append(words, fmt.Sprintf("%d %s", c.n, c.what))
		}
	}
	if len(words) == 0 {
		return ""
	}
	return "records " + strings.Join(words, ", ")
}

// ReportValues takes over what a load measured by itself.
func ReportValues(values map[string]float64, r *loadgen.Report) {
	values["throughput"], values["bandwidth"] = r.MsgsPerS, r.BytesPerS/1e6
	values["acked"] = float64(r.Acked)
	if q := r.Response; q != nil {
		values["response_p50"], values["response_p99"], values["response_p999"] = float64(q.P50), float64(q.P99), float64(q.P999)
	}
	for name, v := range map[string]*int64{"lost": r.Lost, "duplicated": r.Duplicated, "reordered": r.Reordered, "corrupted": r.Corrupted} {
		if v != nil {
			values[name] = float64(*v)
		}
	}
}

// fastest bounds the payload bytes/s of all replicas; two cores with client and one broker were seen at 800 MB/s.
const fastest = 900 << 20

// DiskNeed bounds what a load of that length may leave on the disk: every
// replica writes the WAL, may move it once to its partition files and keeps spare
// segments. It does not grow with the brokers: they share the cores and the disk
// of one machine.
func DiskNeed(long time.Duration) int64 {
	const (
		copies = 2
		spare  = 1 << 30
	)
	return int64(long.Seconds()*fastest)*copies + spare
}

// WindowMin lets at least two progress reports, a second apart, fall into a window.
const WindowMin = 2500 * time.Millisecond

// priority has a generator that keeps a schedule go before others, once it is prepared; nil
// where there is none. Servers that it has started before keep their own priority.
func priority(l *Lab, rate float64) func(pid int) {
	if rate == 0 {
		return nil
	}
	return func(pid int) {
		if err := process.Prioritize(pid); err != nil {
			l.CautionOnce(fmt.Sprintf("the generator has no precedence over what it loads, and may come late: %v", err))
			return
		}
		l.Prioritized.Store(true)
	}
}
