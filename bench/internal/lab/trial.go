package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/engine"
	"dyno/loadgen"
)

// Trial measures a fresh cluster under one workload. It starts the brokers, samples their metrics during the load,
// stops the brokers and checks the result. The benchmark suite and the experiments measure dyno clusters only through
// Trial.
type Trial struct {
	Lab    *Lab
	Http   *http.Client
	Dyno   []string // executable and leading arguments
	Client []string // command of the load generator; nil selects Lab.Child
	Name   string   // name of the repetition in progress output
	Nodes  int
	Up     []string // extra arguments for `dyno up`
	Dir    string   // data directory of the brokers; must be empty or missing
	Spec   LoadSpec // the workload; the Trial fills in the broker addresses
	// FloorBytes, if set, makes the trial run package floor instead of dyno, with logs of this size.
	FloorBytes int
	// Compare enables a final check that all replicas of each partition have the same contents.
	Compare bool
	// Overload keeps the result valid if some records could not be sent in time. For an unsent record, a lower bound on
	// its response time is recorded.
	Overload bool
	// Sustained makes the trial also report per-second throughput and the values of conclusion.SustainedUnits.
	Sustained bool
	// Fill is the number of records that are written at full speed before the load, to take the brokers past their WAL
	// budget and retention limit. These records are verified like the records of the load.
	Fill int64

	// During, if set, runs in its own goroutine, starting at the first progress report of the measurement window. The
	// brokers keep running until the callback returns.
	During func(ctx context.Context, c *process.Cluster) error

	disk machine.Rates
}

// TrialResult holds the measurements of a trial.
type TrialResult struct {
	Load        *LoadResult
	Watch       Window      // the samples of the measurement window
	series      []float64   // records acknowledged in each second of the preloading and of the load
	fill        *LoadResult // result of preloading; nil if Trial.Fill is 0
	replicaDiff string      // describes how the replicas differ; "" if they match or were not compared
}

// Kept returns an ErrViolation error if the preloaded or the measured records failed verification.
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
	if t.FloorBytes > 0 {
		return t.startFloor(ctx)
	}
	if err := t.Lab.Disks.mountCluster(t.Dir, t.Nodes, t.Up); err != nil {
		return nil, err
	}
	c, err := process.StartCluster(ctx, t.Dyno, t.Nodes, t.Dir, t.Up...)
	if err != nil || t.Lab.Started == nil {
		return c, err
	}
	if err := t.Lab.Started(c); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// Run starts the brokers, applies the load and stops them. It returns after all brokers have exited.
func (t *Trial) Run(ctx context.Context) (m TrialResult, err error) {
	err = t.WithCluster(ctx, func(ctx context.Context, c *process.Cluster) (err error) {
		if m, err = t.Load(ctx, c); err == nil && t.Compare {
			m.replicaDiff, err = t.compareReplicas(ctx, c)
		}
		if err == nil && m.Kept() == nil && m.replicaDiff == "" { // a correctness violation outranks a node exit
			err = c.Whole()
		}
		return err
	})
	return m, err
}

// WithCluster starts the brokers, calls the work callback and stops the brokers. It returns after all brokers have
// exited.
func (t *Trial) WithCluster(ctx context.Context, work func(context.Context, *process.Cluster) error) error {
	c, err := t.Start(ctx)
	if err != nil {
		return err
	}
	err = c.WhileUp(ctx, func(ctx context.Context) error { return work(ctx, c) })
	stopErr := c.Stop()
	if err == nil {
		err = stopErr
	}
	return err
}

// Load runs the load generator against the cluster. During the measurement window it samples the generator and the
// brokers. A sampling error cancels the load, because a repetition without samples is useless.
func (t *Trial) Load(ctx context.Context, c *process.Cluster) (m TrialResult, err error) {
	if err := t.prepare(ctx, c, &m); err != nil {
		return m, err
	}
	spec := t.Spec
	if m.fill != nil && spec.ClosedLoop == 0 {
		spec.Capacity = m.fill.Detail.Capacity
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var beside sync.WaitGroup
	var besideErr error
	pending := t.During != nil
	g := t.Generate(ctx, c, spec, sampleMetrics, func(s *Sample) error {
		t.Lab.Live(t.Name)(s.Progress)
		if pending && s.Phase == "measure" {
			pending = false
			beside.Go(func() { besideErr = t.During(ctx, c) })
		}
		return nil
	})
	if m.Load, err = g.Wait(); err != nil {
		cancel()
	} else if pending {
		err = errors.New("the load ended before the measurement began")
	}
	beside.Wait()
	m.Watch, m.series = g.samples, append(m.series, g.reports.series()...)
	return m, cmp.Or(err, besideErr)
}

// compareTimeout is the time allowed for comparing the checksums of all replicas.
const compareTimeout = 2 * time.Minute

// compareReplicas compares the checksums of all replicas of each partition. It describes the first difference, or
// returns "" if there is none.
func (t *Trial) compareReplicas(ctx context.Context, c *process.Cluster) (string, error) {
	t.Lab.Progress.Say(t.Name, "compare replicas", "")
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	list, err := engine.CompareReplicas(ctx, t.Http, c.Nodes[0].Admin, process.LoadTopic, nil)
	if err != nil {
		return "", fmt.Errorf("replica comparison failed: %w", err)
	}
	if len(list) != t.Spec.Partitions {
		return "", fmt.Errorf("replica comparison covered only %d of %d partitions", len(list), t.Spec.Partitions)
	}
	for _, p := range list {
		if !p.Same || len(p.Replicas) != t.Spec.RF {
			return cmp.Or(p.Problem,
				fmt.Sprintf("partition %d: %d of %d replicas responded", p.Partition, len(p.Replicas), t.Spec.RF)), nil
		}
	}
	return "", nil
}

// Judge fills in the values and the status of a repetition from the measurements. The values are filled in even for a
// failed or invalid repetition, because results also store such repetitions.
func (t *Trial) Judge(rep *record.Repetition, m TrialResult) error {
	values, err := m.Watch.Values(t.Spec.SizeBytes)
	if err != nil && !errors.Is(err, process.ErrInvalid) {
		return err
	}
	t.MarkInvalid(rep, m)
	if err != nil { // nothing was acknowledged or sampled; keep any correctness violation found above
		if rep.Status == record.OK {
			rep.Status, rep.Problem = record.Invalid, err.Error()
		}
		return nil
	}
	rep.Values, rep.Stages = values, t.stageBands(m.Watch)
	for _, name := range m.Watch.missing() {
		t.Lab.CautionOnce("the broker does not export " + name + ": values that depend on it are omitted")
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

// MarkInvalid marks a measurement as failed if a guarantee was violated, or as invalid if it is unusable.
func (t *Trial) MarkInvalid(rep *record.Repetition, m TrialResult) {
	res := *m.Load
	if t.Overload {
		res.Detail.Unsent = 0
	}
	status, problem := JudgeLoad(&res)
	switch by := res.Report.Saturated; {
	case m.fill != nil && m.fill.Violation != "":
		status, problem = record.Failed, "while the brokers were filled: "+m.fill.Violation
	case status != record.Failed && m.replicaDiff != "":
		status, problem = record.Failed, "the replicas differ: "+m.replicaDiff
	case status != record.OK:
	case t.floorSkippedReads(&res.Report):
		status, problem = record.Invalid, "the consumer fell behind by the floor's whole log"
	case by == loadgen.BottleneckGenerator:
		status, problem = record.Invalid, "the generator was the bottleneck: "+res.Detail.Why
	case t.Spec.Rate > 0 && by != loadgen.BottleneckNone:
		// The result stays valid, because response times are measured from the scheduled send time.
		t.Lab.Caution(fmt.Sprintf(
			"%s: the %s %s, so response times grow with the length of the window: %s",
			t.Name, by, conclusion.FellBehind, res.Detail.Why))
	}
	if status != record.OK {
		rep.Status, rep.Problem = status, problem
	}
}

// JudgeLoad returns the status of a finished load, with a reason unless the status is record.OK. The status is
// record.Failed if a guarantee was violated, and record.Invalid if the actual load differs from the requested load or
// was not verified. A caller that expects unacknowledged records must first remove them from res.
func JudgeLoad(res *LoadResult) (status, problem string) {
	odd := DescribeAnomalies(res)
	switch {
	case res.Violation != "":
		return record.Failed, res.Violation
	case odd != "":
		return record.Invalid, odd + ": the measured load differs from the requested load"
	case res.Report.Lost == nil:
		return record.Invalid, "the records were not verified"
	}
	return record.OK, ""
}

// DescribeAnomalies lists the number of records that failed, have an unknown outcome, were never sent, or were written
// by another client. It returns "" if there are none.
func DescribeAnomalies(res *LoadResult) string {
	foreign := int64(0)
	if v := res.Detail.Verification; v != nil {
		foreign = v.Foreign
	}
	var words []string
	for _, c := range []struct {
		n    int64
		what string
	}{
		{res.Report.Failed, "failed"}, {res.Report.Unknown, "with unknown outcome"}, {res.Detail.Unsent, "not sent"},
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

// ReportValues copies the load generator's own measurements into values.
func ReportValues(values map[string]float64, r *loadgen.Report) {
	values["throughput"], values["bandwidth"] = r.MsgsPerS, r.BytesPerS/1e6
	values["acked"] = float64(r.Acked)
	if q := r.Response; q != nil {
		values["response_p50"], values["response_p99"] = float64(q.P50), float64(q.P99)
		values["response_p999"] = float64(q.P999)
	}
	for name, v := range map[string]*int64{
		"lost": r.Lost, "duplicated": r.Duplicated, "reordered": r.Reordered, "corrupted": r.Corrupted,
	} {
		if v != nil {
			values[name] = float64(*v)
		}
	}
}

// throughputMax is an upper bound on the payload bytes/s summed over all replicas. A client and one broker on two cores
// have reached 800 MB/s.
const throughputMax = 900 << 20

// DiskNeed returns an upper bound on the disk usage of a load of the given duration. Every replica writes its data to
// the WAL, and can copy the data once to its partition files. Each replica also keeps spare segments. The bound does
// not depend on the number of brokers, because the brokers share the cores and the disk of one machine.
func DiskNeed(long time.Duration) int64 {
	const (
		copies = 2
		spare  = 1 << 30
	)
	return int64(long.Seconds()*throughputMax)*copies + spare
}

// WindowMin is the shortest allowed measurement window. Such a window contains at least two progress reports, which are
// a second apart.
const WindowMin = 2500 * time.Millisecond

// PrioritizeHook returns a Job.Ready callback that raises the priority of a fixed-rate load generator. It returns nil
// if rate is 0. Servers that the generator has already started keep their priority.
func PrioritizeHook(l *Lab, rate float64) func(pid int) {
	if rate == 0 {
		return nil
	}
	return func(pid int) {
		if err := process.Prioritize(pid); err != nil {
			l.CautionOnce(fmt.Sprintf("the load generator runs at normal priority and may fall behind its schedule: %v",
				err))
			return
		}
		l.Prioritized.Store(true)
	}
}
