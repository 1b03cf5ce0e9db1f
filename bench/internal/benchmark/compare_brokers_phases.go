package benchmark

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/internal/textfile"
	"dyno/loadgen"
)

const (
	macroRecordBytes = 1024
	// fixedRate is in records/s. It is low because waits for the CPU dilute the waits for the disk and for timers. At
	// twice this rate, two clusters nearly fill two slow cores, which triples their p50.
	fixedRate = 120
	// pacedWarmup precedes each window at fixedRate.
	pacedWarmup = 30 * time.Millisecond
	// A run writes burstRecords records at full speed in each of its turns. Before the first run, burstFill records
	// fill the brokers' caches, so that their heaps have stopped growing.
	burstRecords, burstFill = 8000, 128_000
	// Each pass of a run reads a topic of readRecords records.
	readRecords = 32_000
	// smallBudget is the WAL budget, in bytes, of the cluster that reclaims space.
	smallBudget = 16 << 20
	// longFactor is how much longer the phases of the long form are.
	longFactor = 4
)

func (m MacroConfig) scaled(n int) int {
	if m.Long {
		return longFactor * n
	}
	return n
}

func (m MacroConfig) turns() int  { return m.scaled(3) }
func (m MacroConfig) passes() int { return m.scaled(3) }

// sustainedRecords are more than the WAL of smallStorage can hold, so the offloader limits their rate.
func (m MacroConfig) sustainedRecords() int64 { return int64(m.scaled(40_000)) }

func smallStorage() lab.Storage {
	return lab.NewStorage(smallBudget, process.DefaultNodes, process.DefaultPartitions, process.DefaultNodes)
}

// phase is one part of each run of Macro. Each phase has its own topic.
type phase struct {
	load     anybroker.Load
	metrics  []string // the deciding metrics that the phase measures
	cluster  int      // index in brokers.clusters
	together bool     // both commits run the phase at once, so that the same noise hits both
	turns    int      // how often the runs of a block take turns; 0 means once
	once     bool     // the phase cannot be short, so both runs of a commit share one measurement
	fill     int64    // records that are written after the brokers have started
	share    float64  // the duration on two cores, as a share of DefaultBlock

	profileSeconds int // the shortest profile that covers what the phase measures; 0 means any length

	// run performs the phase, and returns the number of records that it has moved.
	run func(*Macro, context.Context, *phase, *macroRun) (int64, error)
}

// macroLoad completes the load of a phase.
func macroLoad(topic string, c loadgen.Config) anybroker.Load {
	c.Topic = topic
	c.Acks = loadgen.AcksAll
	c.RF = process.DefaultNodes
	c.Partitions = cmp.Or(c.Partitions, process.DefaultPartitions)
	c.Workload.Size.Fixed = cmp.Or(c.Workload.Size.Fixed, macroRecordBytes)
	c.Verify = true
	c.ProbeDuration = -1
	c.DrainTimeout = 10 * time.Second
	return anybroker.Load{Config: c, Sequential: true}
}

func (m MacroConfig) newPhases() []*phase {
	// Brokers keep freeing space after the sustained phase. One latency is therefore measured before that phase, and
	// the other latency last.
	return []*phase{
		m.reclaimPhase(),
		{run: (*Macro).sustained, metrics: []string{ValueSustained}, cluster: 1, once: true, share: 0.33,
			fill: smallStorage().FillRecords(macroRecordBytes),
			load: macroLoad("sustained", loadgen.Config{Records: m.sustainedRecords(), Consumers: 1,
				VerifyLive: true})},
		{run: (*Macro).consume, metrics: []string{ValueConsumeCPU}, together: true, fill: readRecords,
			load: macroLoad("read", loadgen.Config{}), share: 0.14},
		{run: (*Macro).burst, metrics: []string{ValueSaturated, valueBurstCPU}, turns: m.turns(), fill: burstFill,
			load: macroLoad("burst", loadgen.Config{Records: burstRecords}), share: 0.35},
		{run: (*Macro).paced, metrics: []string{valueProduceCPU, ValueP50, ValueP99}, together: true, share: 0.18,
			load: macroLoad("paced", loadgen.Config{Rate: fixedRate, Warmup: pacedWarmup, Duration: m.Window,
				Spread: 1, BufferedBytesMax: 2 << 20, Profile: loadgen.Profile{Arrivals: loadgen.Poisson}})},
	}
}

// open reports whether the phase has a metric that is not settled.
func (p *phase) open(settled []string) bool {
	return slices.ContainsFunc(p.metrics, func(name string) bool { return !slices.Contains(settled, name) })
}

// QuickShare returns the share of a block's duration that remains once some metrics are settled. The block has only the
// phases of the given metrics, because older recordings lack the newer phases.
func QuickShare(metrics []gate.Metric, settled []string) float64 {
	var open, all float64
	for _, p := range (MacroConfig{}).newPhases() {
		if !slices.ContainsFunc(metrics, func(m gate.Metric) bool { return slices.Contains(p.metrics, m.Name) }) {
			continue
		}
		all += p.share
		if p.open(settled) {
			open += p.share
		}
	}
	return open / all
}

// partOf reports whether a run has the phase. A profiled run has only the phase of its metric.
func (p *phase) partOf(r *macroRun) bool {
	if !p.isOpenIn(r) {
		return false
	}
	return r.Profile == nil || slices.Contains(p.metrics, cmp.Or(r.Profile.metricAt(r.Turn.Place), ValueP99))
}

// isOpenIn reports whether a run has the phase's cluster, and has not settled all of the phase's metrics.
func (p *phase) isOpenIn(r *macroRun) bool {
	return p.cluster < len(r.clusters) && p.open(r.Turn.Settled)
}

// warmUp creates and fills the topics that the brokers still lack for the open phases.
func (m *Macro) warmUp(ctx context.Context, r *macroRun) error {
	if len(r.warm) == 0 {
		m.lab.Progress.Say(string(r.Turn.Side), "warm up", "")
	}
	for _, p := range m.phases {
		if r.ended() || !p.isOpenIn(r) || slices.Contains(r.warm, p) {
			continue
		}
		cfg := p.config(r)
		cfg.Create, cfg.Records = true, p.fill
		if p.fill == 0 {
			cfg.Duration = m.Warmup
		} else { // A topic is filled at full speed.
			cfg.Rate = 0
			cfg.Warmup = 0
			cfg.Duration = 0
		}
		if err := m.whileUp(ctx, p, r, func(ctx context.Context) error {
			out, _, err := p.load.Run(ctx, m.lab, "", cfg, nil)
			r.out.Status, r.out.Problem = out.Status, out.Problem
			return err
		}); err != nil || r.ended() {
			return err
		}
		r.warm = append(r.warm, p)
	}
	return nil
}

// config returns the load of the phase for one run.
func (p *phase) config(r *macroRun) loadgen.Config {
	cfg := p.load.Config
	cfg.Brokers = r.clusters[p.cluster].Brokers()
	cfg.Seed = uint64(RunsPerBlock*r.Turn.Number + r.Turn.Place)
	return cfg
}

// measure runs all phases of a block. Once a run has ended early, the other run of its commit ends too.
func (m *Macro) measure(ctx context.Context, block []*macroRun) error {
	m.lab.Progress.Say(block[0].Turn.Slot.String(), "measure", "")
	for _, p := range m.phases {
		width, turns := 1, max(1, p.turns)
		if p.together || block[0].Profile != nil {
			width, turns = 2, 1
		}
		for some := range slices.Chunk(slices.Repeat(block, turns), width) {
			err := process.Parallel(width, func(i int) error {
				r := some[i]
				switch twin := block[RunsPerBlock-r.Turn.Place].out; {
				case r.ended():
				case twin.Status != paired.OK:
					r.out.Status, r.out.Problem = twin.Status, twin.Problem
				case p.once && twin.Values[p.metrics[0]] > 0:
					r.out.Values[p.metrics[0]] = twin.Values[p.metrics[0]]
				case p.partOf(r):
					return m.runPhase(ctx, p, r)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// runPhase performs one phase of one run.
func (m *Macro) runPhase(ctx context.Context, p *phase, r *macroRun) error {
	run := p.run
	if r.Profile != nil {
		run = (*Macro).profiled
	}
	disks, dir := &m.lab.Disks, r.dirs[p.cluster]
	before := disks.Counters(dir)
	err := m.whileUp(ctx, p, r, func(ctx context.Context) (err error) {
		_, err = run(m, ctx, p, r)
		return err
	})
	disks.Counters(dir).AddSince(before, r.out.Values)
	return err
}

// whileUp applies a load to the cluster of a phase. Whatever the brokers do wrong only makes the run invalid.
func (m *Macro) whileUp(ctx context.Context, p *phase, r *macroRun, load func(context.Context) error) error {
	c := r.clusters[p.cluster]
	err := c.WhileUp(ctx, load)
	lost := c.Lost()
	brokersFailed := (err != nil || lost != "") && ctx.Err() == nil
	if brokersFailed && r.out.Status != paired.Failed {
		r.out.Status, r.out.Problem = paired.Invalid, cmp.Or(lost, "the brokers stopped answering")
		m.lab.Warn(fmt.Sprintf("%s: %s (%s); %s", RunName(r.Turn), r.out.Problem,
			textfile.PrintableLine(fmt.Sprint(err)), c.Up.LastWords()))
	}
	return ctx.Err()
}

// produced holds the measurements of one load.
type produced struct {
	*loadgen.Result
	out           paired.Outcome
	before, after process.Total // at the ends of the window
}

// produce applies the load of a phase. It returns nil if the load has ended the run.
func (m *Macro) produce(ctx context.Context, p *phase, r *macroRun) (got *produced, err error) {
	got = &produced{}
	got.out, got.Result, err = p.load.Run(ctx, m.lab, "", p.config(r), func() float64 {
		got.before = got.after
		got.after, _ = r.clusters[p.cluster].Used() // runPhase reports a node that has exited
		return got.after.Use.Cpu
	})
	if err != nil {
		return nil, err
	}
	r.out.LongestMS = max(r.out.LongestMS, got.out.LongestMS)
	r.out.Status, r.out.Problem = got.out.Status, got.out.Problem
	if r.ended() {
		return nil, nil
	}
	if got.Detail.Confirmed == 0 {
		r.out.Status, r.out.Problem = paired.Invalid, "no record was acknowledged within the window"
		return nil, nil
	}
	return got, nil
}

// addCPU stores the CPU seconds per million records of each broker, and returns their sum.
func (r *macroRun) addCPU(name string, before, after process.Total, records int64) float64 {
	for i := range min(len(before.Each), len(after.Each)) {
		r.out.Values[fmt.Sprint(name, i+1)] = 1e6 * (after.Each[i].Cpu - before.Each[i].Cpu) / float64(records)
	}
	return 1e6 * (after.Use.Cpu - before.Use.Cpu) / float64(records)
}

func (m *Macro) paced(ctx context.Context, p *phase, r *macroRun) (int64, error) {
	got, window, err := m.produceSampled(ctx, p, r)
	if got == nil {
		return 0, err
	}
	r.out.Response, r.out.Responses = got.out.Response, got.out.Responses
	r.out.Lagged = r.out.Lagged || got.out.Lagged
	ns := got.Response
	maps.Copy(r.out.Values, map[string]float64{
		valueProduceCPU: r.addCPU("broker_cpu_", got.before, got.after, got.Detail.Confirmed),
		ValueP50:        float64(ns.P50) / 1e6, ValueP99: float64(ns.P99) / 1e6, "response_p50": float64(ns.P50),
		"response_p999": float64(ns.P999), "response_max": float64(ns.Max),
		"broker_rss": float64(got.after.Use.RssBytes)})
	sampled, _ := window.Values(macroRecordBytes) // without samples, the values are omitted
	for _, name := range []string{"fsync_mean", "entries_per_sync", "objects_per_batch"} {
		if value, ok := sampled[name]; ok {
			r.out.Values[name] = value
		}
	}
	return got.Acked, nil
}

// sampleEvery is the number of blocks between two blocks that read the brokers' metrics in the default comparison.
const sampleEvery = 12

// produceSampled is like produce. In some blocks, it also returns a window with a sample on each side of the load.
func (m *Macro) produceSampled(ctx context.Context, p *phase, r *macroRun) (got *produced, w lab.Window, err error) {
	sample := func(acked int64) {
		if r.Profile != nil || !m.Long && r.Turn.Number%sampleEvery != 1 {
			return
		}
		if total, err := r.clusters[p.cluster].Sample(ctx, m.http); err == nil {
			s := lab.Sample{Brokers: total}
			s.Acked = acked
			s.Written, _ = machine.DiskWritten(r.dirs[p.cluster])
			s.Read, _ = machine.DiskRead(r.dirs[p.cluster])
			w = append(w, s)
		}
	}
	sample(0)
	if got, err = m.produce(ctx, p, r); got != nil {
		sample(got.Acked)
	}
	return got, w, err
}

func (m *Macro) burst(ctx context.Context, p *phase, r *macroRun) (int64, error) {
	got, err := m.produce(ctx, p, r)
	if got == nil {
		return 0, err
	}
	v := r.out.Values
	r.burstSeconds += burstRecords / got.MsgsPerS
	v[ValueSaturated] = float64(p.turns) * burstRecords / r.burstSeconds
	v[valueBurstCPU] += got.out.Values["broker_cpu"] / float64(p.turns)
	v["client_cpu"] += got.out.Values["client_cpu"] / float64(p.turns)
	return got.Acked, nil
}

func (m *Macro) sustained(ctx context.Context, p *phase, r *macroRun) (int64, error) {
	got, window, err := m.produceSampled(ctx, p, r)
	if got == nil {
		return 0, err
	}
	r.out.Values[ValueSustained] = got.MsgsPerS
	if len(window) < 2 {
		return got.Acked, nil
	}
	if written, read, ok := window.Traffic(macroRecordBytes * process.DefaultNodes); ok {
		r.out.Values[conclusion.ValueDiskTraffic] = written + read
	}
	// A commit that never frees space would look fast.
	if seen := window.Last().Brokers.Seen; seen[lab.MetricReclaimed] == 0 || seen[lab.MetricFreed] == 0 {
		r.out.Status = paired.Invalid
		r.out.Problem = "past the WAL budget: the brokers freed no WAL or no records"
	}
	return got.Acked, nil
}

func (m *Macro) consume(ctx context.Context, p *phase, r *macroRun) (int64, error) {
	c, began := r.clusters[p.cluster], time.Now()
	var before process.Total
	records, err := loadgen.Reread(ctx, p.config(r), m.passes(), func() (err error) {
		before, err = c.Used()
		return err
	})
	if err != nil {
		return 0, err
	}
	if records != int64(m.passes())*p.fill {
		r.out.Status = paired.Failed
		r.out.Problem = fmt.Sprintf("%d records were read in %d passes, but the topic holds %d", records, m.passes(),
			p.fill)
		return 0, nil
	}
	after, err := c.Used()
	r.out.Values[ValueConsumeCPU] = r.addCPU("consume_cpu_", before, after, records)
	r.out.LongestMS = max(r.out.LongestMS, time.Since(began).Seconds()*1e3)
	return records, err
}

// profiled repeats a phase for as long as the brokers take their profiles.
func (m *Macro) profiled(ctx context.Context, p *phase, r *macroRun) (records int64, err error) {
	c := r.clusters[p.cluster]
	before, err := c.Used()
	if err != nil {
		return 0, err
	}
	profile := *r.Profile
	profile.Seconds = max(profile.Seconds, p.profileSeconds)
	taking, taken := context.WithCancel(ctx)
	defer taken()
	err = process.Parallel(2, func(i int) error {
		if i == 0 {
			defer taken()
			return profile.take(ctx, m.http, c, r.Run)
		}
		for records == 0 || taking.Err() == nil {
			n, err := p.run(m, ctx, p, r)
			records += n
			if n == 0 || err != nil {
				return err
			}
		}
		return nil
	})
	after, usedErr := c.Used()
	r.out.Values = map[string]float64{ValueProfiled: 1e6 * (after.Use.Cpu - before.Use.Cpu) / float64(max(1, records))}
	return records, cmp.Or(err, usedErr)
}
