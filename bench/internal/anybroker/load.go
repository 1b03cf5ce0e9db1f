package anybroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/internal/textfile"
	"dyno/loadgen"
)

// These are the names of the kinds of comparison in results.
const (
	LaneClusters = "clusters"
	LaneBroker   = "broker"
	LaneImages   = "images"
)

// These are the names of the values that a run measures.
const (
	valueCPU       = "broker_cpu"
	valueSaturated = "records_per_s"
	valueRate      = "throughput" // at a fixed rate; it only shows whether the cluster kept up
	valueP50       = "response_p50_ms"
	valueP99       = "response_p99_ms"
	valueP999      = "response_p999_ms"
	valueEndToEnd  = "e2e_p99_ms"
	valueClientCPU = "client_cpu"
)

var units = []record.Unit{
	{Name: valueCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: valueSaturated, Unit: "records/s", Better: "higher"},
	{Name: valueP50, Unit: "ms", Better: "lower"}, {Name: valueP99, Unit: "ms", Better: "lower"},
	{Name: valueEndToEnd, Unit: "ms", Better: "lower"}, {Name: valueP999, Unit: "ms", Better: "lower"},
	{Name: valueRate, Unit: "records/s", Better: "higher"},
	{Name: valueClientCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
}

const (
	windowMin = 100 * time.Millisecond
	// requestTimeout limits connecting to a cluster and each administrative step. drainTimeout limits the wait for
	// responses after a run, and so the time that Ctrl-C takes if a broker hangs.
	requestTimeout = 30 * time.Second
	drainTimeout   = 15 * time.Second
)

// Load is the workload of each run of a comparison. It implements benchmark.Measures.
type Load struct {
	// Config describes the records and their pace. Its brokers, login and topics are replaced for each run.
	Config loadgen.Config
	Lane   string         // the kind of comparison; LaneClusters does not measure the brokers' CPU time
	Facts  map[string]any // additional entries for the result's configuration
	// Deciding holds the metrics that decide the verdict. Prepare sets it, and the caller may then remove metrics.
	Deciding []gate.Metric
	// Sequential selects the thresholds and the validity of runs for gate.SequentialRule. Set it before Prepare.
	Sequential bool
	// Agents is the number of agents that share the load, or 0. Set it before Prepare.
	Agents int
	// Notes says which settings of the workload the runs do not apply, for the result. Prepare sets it.
	Notes []string

	mu      sync.Mutex
	fastest map[string]time.Duration // by the first broker of a cluster; see longestWait
}

// Prepare sets the length of a run, validates the workload, and selects the metrics that decide the verdict. It writes
// a note about each setting of the workload that it overrides. Error: ErrUsage.
func (l *Load) Prepare(warmup, window time.Duration, notes io.Writer) error {
	c := &l.Config
	setsLength := c.Duration != 0 || c.Records != 0
	setsWarmup := c.Warmup != 0 || c.UntilSteady
	if setsLength || setsWarmup {
		fmt.Fprintf(notes,
			"note: the workload's duration and warm-up are ignored: each run warms up for %v (--warmup) "+
				"and is measured for %v (--window)\n", warmup, window)
	}
	c.Warmup = warmup
	c.Duration = window
	c.Records = 0
	c.UntilSteady = false
	c.SteadyFor = 0
	l.dropIgnored(notes)
	c.Create = false
	c.Delete = false
	c.ProbeDuration = -1
	// The last value of a key is known only after the load.
	c.Verify, c.VerifyLive = true, !compacts(c)
	c.Partitions = cmp.Or(c.Partitions, 8)
	c.ConnectTimeout = requestTimeout
	c.DrainTimeout = drainTimeout
	if l.Lane == LaneBroker { // the nodes are local, and each crash of a node would cost several timeouts
		c.DrainTimeout /= 3
	}
	l.selectMetrics()
	period := cmp.Or(c.Profile.BurstPeriod, time.Second)
	switch {
	case window < windowMin:
		return fmt.Errorf("%w: timed window %v is too short: want at least %v", process.ErrUsage, window, windowMin)
	case c.Backlog > 0:
		return fmt.Errorf("%w: a comparison needs runs of equal length, so it cannot build a backlog", process.ErrUsage)
	case c.Profile.Arrivals == loadgen.Burst && (window%period != 0 || warmup%period != 0):
		// Each run starts with a burst, so a part of a period would exceed the workload's rate.
		return fmt.Errorf("%w: the burst period %v must divide both the warm-up %v and the window %v", process.ErrUsage,
			period, warmup, window)
	case len(l.Deciding) == 0:
		return fmt.Errorf("%w: a fixed rate at acks 0 measures nothing: add consumers, or saturate", process.ErrUsage)
	}
	return ValidateOn(*c, l.Agents)
}

// dropIgnored removes the settings that a comparison cannot apply, and writes a note about each.
func (l *Load) dropIgnored(notes io.Writer) {
	c, known := &l.Config, len(l.Notes)
	// A short run would squeeze the steps of a curve into its window, or see only the first of its points.
	if peak := DropCurve(c); peak > 0 && c.Rate > 0 {
		l.Notes = append(l.Notes, fmt.Sprintf("the rate curve is ignored, because the runs are short: they use its "+
			"mean of %.0f records/s; for its peak, give --rate %.0f", c.Rate, peak*c.Rate))
	} else if peak > 0 {
		l.Notes = append(l.Notes, "the rate curve is ignored, because the load has no rate")
	}
	if len(c.Limits) > 0 {
		c.Limits = nil
		l.Notes = append(l.Notes, "the key slo is ignored, because the verdict compares the two sides with each other")
	}
	l.Notes = append(l.Notes, DropTopicCreation(c)...)
	if l.Agents > 0 {
		l.Notes = append(l.Notes, DropCompaction(c)...)
	}
	for _, note := range l.Notes[known:] {
		fmt.Fprintln(notes, "note:", note)
	}
}

// DropCurve removes the rate curve of a workload, which leaves an even load at the curve's mean. It returns the ratio
// of the curve's peak to its mean, or 0 if there is no curve.
func DropCurve(c *loadgen.Config) (peak float64) {
	curve := c.Profile.Curve
	if curve == nil {
		return 0
	}
	c.Profile.Curve = nil
	return slices.Max(curve.Rates) / curve.Mean()
}

func compacts(c *loadgen.Config) bool {
	return strings.Contains(c.TopicConfigs["cleanup.policy"], "compact")
}

// DropCompaction turns off compaction for a load on agents, and returns a note if it was on. Every run is verified, and
// no agent knows the last value of a key.
func DropCompaction(c *loadgen.Config) (notes []string) {
	if !compacts(c) {
		return nil
	}
	c.TopicConfigs = maps.Clone(c.TopicConfigs)
	c.TopicConfigs["cleanup.policy"] = "delete"
	return []string{"the topics are not compacted, because agents cannot verify a compacted topic"}
}

// DropTopicCreation removes the partitions and the configs of single topics, because the lab creates all topics alike.
// It returns a note if there were any.
func DropTopicCreation(c *loadgen.Config) (notes []string) {
	if c.Workload.TopicShapes == nil {
		return nil
	}
	var dropped bool
	if c.Workload.TopicShapes, dropped = c.Workload.TopicShapes.WithoutCreation(); !dropped {
		return nil
	}
	return []string{"the partitions and the configs in topic-shapes are ignored, because all topics are created alike"}
}

// ShortRun returns the shortest warm-up and window that suit the workload. A window holds at least 100 records if that
// takes at most 5 seconds, and whole periods of the workload. A machine's speed varies from second to second, so the
// closer the runs of the two sides follow each other, the less noise remains in their difference.
func (l *Load) ShortRun() (warmup, window time.Duration) {
	c := &l.Config
	if c.Profile.Arrivals == loadgen.Burst {
		period := cmp.Or(c.Profile.BurstPeriod, time.Second)
		return period, period
	}
	window = max(500*time.Millisecond, 5*c.Linger, 2*c.CommitEvery, 2*c.RebalanceEvery)
	if c.Rate > 0 {
		window = max(window, time.Duration(min(100/c.Rate, 5)*1e3)*time.Millisecond)
	}
	return window / 5, window
}

// agentOverhead is about the time that agents need to start a run together, and to deliver its records for
// verification.
const agentOverhead = 250 * time.Millisecond

// RunTime estimates how long a run takes. Call it after Prepare.
func (l *Load) RunTime() time.Duration {
	if l.Agents > 0 {
		return l.Config.Warmup + l.Config.Duration + agentOverhead
	}
	return l.Config.Warmup + l.Config.Duration
}

// Validate checks a workload that has no brokers yet. Error: ErrUsage.
func Validate(c loadgen.Config) error { return ValidateOn(c, 0) }

// ValidateOn is like Validate, for a workload that the given number of agents share.
func ValidateOn(c loadgen.Config, agents int) error {
	c.Brokers = []string{"unset:9092"}
	c.Create = true
	c.Agents = make([]loadgen.Agent, agents)
	return asUsage(c.Validate())
}

// asUsage converts a usage error of the load generator to the lab's ErrUsage.
func asUsage(err error) error {
	if !errors.Is(err, loadgen.ErrUsage) {
		return err
	}
	return fmt.Errorf("%w: %s", process.ErrUsage, strings.TrimPrefix(err.Error(), loadgen.ErrUsage.Error()+": "))
}

// selectMetrics chooses the metrics that can carry a verdict. At a fixed rate, both sides have the same throughput, so
// latency decides. At saturation, latency only reflects the size of the producers' buffers, so throughput decides. In a
// closed loop, the median latency is the inverse of the throughput, so the throughput and the tail decide.
func (l *Load) selectMetrics() {
	c := &l.Config
	timed, paced := c.Acks != loadgen.AcksNone, c.Rate > 0 || c.ClosedLoop > 0
	form := Long
	if l.Sequential {
		form = Short
	}
	l.Deciding = nil
	for _, m := range []struct {
		gate.Metric
		applies bool
	}{
		{form.Metric(valueCPU, CPU), l.Lane != LaneClusters},
		{form.Metric(valueSaturated, Throughput), c.Rate == 0},
		{form.Metric(valueP50, Median), timed && c.Rate > 0},
		{form.Metric(valueP99, Tail), timed && paced},
		{form.Metric(valueEndToEnd, Tail), paced && c.Consumers+c.Groups > 0},
	} {
		if m.applies {
			l.Deciding = append(l.Deciding, m.Metric)
		}
	}
}

func (l *Load) Name() string           { return l.Lane }
func (l *Load) Metrics() []gate.Metric { return l.Deciding }

// Units returns the units of the values that this workload measures.
func (l *Load) Units() []record.Unit {
	return slices.DeleteFunc(slices.Clone(units), func(u record.Unit) bool { return !l.measures(u.Name) })
}

// measures reports whether this workload measures the value with the given name.
func (l *Load) measures(name string) bool {
	c := &l.Config
	paced := c.Rate > 0
	switch name {
	case valueCPU:
		return l.Lane != LaneClusters
	case valueEndToEnd:
		return c.Consumers+c.Groups != 0
	case valueSaturated:
		return !paced
	case valueRate:
		return c.Rate != 0
	}
	return true
}

func (l *Load) Columns() (columns []conclusion.Column) {
	for _, u := range l.Units() {
		form := map[string]string{"records/s": "%.0f", "ms": "%.3f"}[u.Unit]
		columns = append(columns,
			conclusion.Column{Name: u.Name, Label: conclusion.TitleOf(u), Scale: 1, Form: cmp.Or(form, "%.2f")})
	}
	return columns
}

func (l *Load) Described() map[string]any {
	c := &l.Config
	d := map[string]any{"rate": c.Rate, "closed_loop": c.ClosedLoop, "acks": c.Acks.String(),
		"topics": len(c.TopicNames()), "partitions": c.Partitions, "warmup_s": c.Warmup.Seconds(),
		"window_s": c.Duration.Seconds()}
	maps.Copy(d, l.Facts)
	return d
}

// Run performs one run against a cluster. The optional callback returns the CPU seconds that the brokers have used. If
// the cluster makes the run fail, the outcome says so. An error means that ctx ended, that the workload is invalid, or
// that an agent is missing. The load generator's result may be nil. A short run, or a run without a name, shows
// no progress.
func (l *Load) Run(ctx context.Context, in *lab.Lab, name string, cfg loadgen.Config,
	cpu func() float64) (out paired.Outcome, r *loadgen.Result, err error) {
	var marks []float64
	// A consumer that only verifies waits for large fetches, which would double the length of a short run.
	short := l.Sequential && cfg.Duration > 0 && cfg.Duration <= time.Second
	if short && cfg.Consumers+cfg.Groups == 0 {
		cfg.Verify, cfg.VerifyLive = true, false
	}
	if name != "" && !short {
		cfg.Progress = in.Live(name)
	}
	generate := loadgen.Run
	if l.Agents > 0 {
		generate = in.Opt.Agents.Run
	}
	waits := watchWaits(&cfg, l.Agents > 0, func() {
		if cpu != nil {
			marks = append(marks, cpu())
		}
	})
	r, err = generate(ctx, cfg)
	switch {
	case r != nil && r.Violation() != "":
		return paired.Outcome{Status: paired.Failed, Problem: r.Violation()}, r, nil
	case ctx.Err() != nil:
		return out, r, context.Cause(ctx)
	case errors.Is(err, loadgen.ErrUsage):
		return out, r, asUsage(err)
	case errors.Is(err, loadgen.ErrAgent):
		return out, r, err
	case err != nil:
		return paired.Outcome{Status: paired.Invalid, Problem: textfile.PrintableLine(err.Error())}, r, nil
	}
	out.Values = l.values(r, marks)
	out.LongestMS = math.Round(l.longestWait(waits, &cfg, r).Seconds()*1e4) / 10
	onlyCPU := len(l.Deciding) == 1 && l.Deciding[0].Name == valueCPU
	lagMatters := (cfg.Rate > 0 || l.Lane == LaneImages) && !onlyCPU
	out.Lagged = lagMatters && r.Saturated == loadgen.BottleneckGenerator
	out.Status, out.Problem = l.validity(r, &out)
	if cfg.Rate > 0 && (r.Saturated == loadgen.BottleneckCluster || r.Saturated == loadgen.BottleneckDisk) {
		in.CautionOnce(
			"the brokers fell behind the rate in some runs, whose latency grows with the length of the window")
	}
	if r.Detail.AtCluster != nil {
		in.CautionOnce(fmt.Sprintf("the response times omit the linger of up to %v in the client's batch", cfg.Linger))
	}
	if r.Incomplete() != "" {
		in.CautionOnce("retention deleted some records before they were verified")
	}
	err = out.SetResponse(cmp.Or(r.Histogram("cluster"), r.Histogram("response")))
	if cfg.Rate == 0 && cfg.ClosedLoop == 0 { // at saturation, the tail only reflects the producers' buffers
		out.Responses = gate.Histogram{}
	}
	return out, r, err
}

// values extracts the measured values of a run. The marks are the brokers' CPU seconds at both ends of the window.
func (l *Load) values(r *loadgen.Result, marks []float64) map[string]float64 {
	v := map[string]float64{valueSaturated: r.MsgsPerS}
	if l.Config.Rate > 0 {
		v = map[string]float64{valueRate: r.MsgsPerS}
	}
	if q := cmp.Or(r.Detail.AtCluster, r.Response); q != nil { // a linger would hide a change of the cluster
		v[valueP50] = float64(q.P50) / 1e6
		v[valueP99] = float64(q.P99) / 1e6
		v[valueP999] = float64(q.P999) / 1e6
	}
	if q := r.E2E; q != nil {
		v[valueEndToEnd] = float64(q.P99) / 1e6
	}
	if millions := float64(r.Detail.Confirmed) / 1e6; millions > 0 {
		v[valueClientCPU] = r.ClientCPUS / millions
		if len(marks) == 2 && marks[1] >= marks[0] { // a mark that could not be read is NaN
			v[valueCPU] = (marks[1] - marks[0]) / millions
		}
	}
	return v
}

// validity returns the status of a run that ended without an error. A cluster that cannot keep up with a fixed rate
// does not invalidate the run, because the latency of its late and unsent records counts against it.
func (l *Load) validity(r *loadgen.Result, out *paired.Outcome) (status, problem string) {
	res := lab.LoadResult{Report: r.Report, Detail: r.Detail}
	res.Detail.Unsent = 0
	if status, problem = lab.JudgeLoad(&res); status != record.OK {
		return status, problem
	}
	if out.Lagged && !l.Sequential { // a sequential rule uses such a run for a FAIL, but not for a PASS
		return paired.Invalid, "the generator was the bottleneck: " + r.Detail.Why // its delays count as latency
	}
	for _, m := range l.Deciding {
		if !(out.Values[m.Name] > 0) {
			return paired.Invalid, m.Name + " could not be measured: lengthen --window"
		}
	}
	return paired.OK, ""
}
