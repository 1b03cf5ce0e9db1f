// Package ratesearch runs the trials of a search for the highest rate that meets an SLO. Package maxrate chooses the
// rates.
package ratesearch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/bench/record"
	"dyno/loadgen"
)

const (
	searchQuestion = "What is the largest rate at which the SLO holds, no record is lost, duplicated, reordered or " +
		"corrupted, nothing is left behind and the generator is not the bottleneck?"
	searchExpected = "There is such a rate: every lower one holds too and no higher one does. It lies in the " +
		"interval, whose lower end a longer trial confirms."
)

// Config configures a search for the highest rate that meets an SLO. A zero field selects the default.
type Config struct {
	SLO    []Bound // required
	Search maxrate.Config

	// Brokers are the addresses of an existing cluster. If there are none, each trial starts a fresh cluster with the
	// binary that the field Dyno names. Nodes is the size of that cluster, and defaults to 3.
	Brokers []string
	Nodes   int
	Dyno    []string // executable and leading arguments

	Topic       string // only for an existing cluster; default dyno-maxrate
	Create      bool   // only for an existing cluster: create the topic if it is missing, with a bounded retention
	Delete      bool   // with Create: delete the topics that the search created, unless a trial found a violation
	Partitions  int    // partitions of a newly created topic; default 8
	RF          int    // replication factor; default min(3, Nodes)
	Acks        string // "all" (default) or "1"
	RecordBytes int    // default 1024
	Producers   int    // 0 selects loadgen's default
	TLS         loadgen.TLSConfig
	SASL        loadgen.SASLConfig

	Warmup  time.Duration // warm-up before each trial; default 500 ms
	Trial   time.Duration // measured duration of a short trial; default 3 s
	Confirm time.Duration // measured duration of the confirmation trial; default 5 * Trial
	JSON    bool          // print one JSON object instead of the table

	shape    *cell.LoadShape // set by ReadWorkload
	workload workload        // set by ReadWorkload
	load     loader          // overridden by tests
}

func (c *Config) setDefaults() {
	c.Nodes = cmp.Or(c.Nodes, process.DefaultNodes)
	c.Topic = cmp.Or(c.Topic, "dyno-maxrate")
	c.Partitions = cmp.Or(c.Partitions, process.DefaultPartitions)
	if len(c.Brokers) == 0 {
		c.Topic, c.Create = process.LoadTopic, true
		c.RF = cmp.Or(c.RF, min(c.Nodes, process.DefaultNodes))
	}
	c.RF = cmp.Or(c.RF, process.DefaultNodes)
	c.Acks = cmp.Or(c.Acks, "all")
	c.RecordBytes = cmp.Or(c.RecordBytes, conclusion.Kib)
	c.Warmup = cmp.Or(c.Warmup, 500*time.Millisecond)
	c.Trial = cmp.Or(c.Trial, 3*time.Second)
	c.Confirm = cmp.Or(c.Confirm, 5*c.Trial)
	c.Search.Seed = cmp.Or(c.Search.Seed, 1)
}

// SearchTrialMin is the shortest allowed duration of a trial. A p99 needs several hundred records, even at low rates.
const SearchTrialMin = 500 * time.Millisecond

func (c *Config) validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: %s", process.ErrUsage, fmt.Sprintf(format, args...))
	}
	switch acks, err := loadgen.ParseAcks(c.Acks); {
	case err != nil:
		return bad("%v", err)
	case acks == loadgen.AcksNone:
		return bad("acks 0: brokers send no acknowledgements, so response times cannot be measured")
	case c.Delete && !c.Create:
		return bad("--delete applies only to a topic that the search creates: add --create")
	case len(c.SLO) == 0:
		return bad("no SLO: give at least one, such as p99=10ms")
	case slices.ContainsFunc(c.SLO, Bound.endToEnd) && (c.shape == nil || c.shape.Consumers+c.shape.Groups == 0):
		return bad("SLO %s: end-to-end latency needs a --workload with consumers or groups", SloText(c.SLO))
	case c.Trial < SearchTrialMin || c.Confirm < c.Trial:
		return bad("trial duration %v, confirmation %v: want a trial of at least %v and a confirmation at least "+
			"as long", c.Trial, c.Confirm, SearchTrialMin)
	case c.shape == nil && (c.RecordBytes < 64 || c.RecordBytes > conclusion.Mib):
		return bad("records of %d bytes: want 64 to %d", c.RecordBytes, conclusion.Mib)
	case c.Nodes < 1 || c.Nodes > process.PortStep:
		return bad("%d nodes: want 1 to %d", c.Nodes, process.PortStep)
	case len(c.Brokers) == 0:
		return process.CheckDyno(c.Dyno)
	}
	return nil
}

// fitAgents removes what the lab's agents cannot do from the workload, and writes a note about it.
func (c *Config) fitAgents(opt *lab.Options) {
	if opt.Agents.Count == 0 || c.shape == nil {
		return
	}
	load, shape := loadgen.Config{TopicConfigs: c.shape.TopicConfigs}, *c.shape
	for _, note := range anybroker.DropCompaction(&load) {
		fmt.Fprintln(cmp.Or(opt.Err, io.Discard), "note:", note)
	}
	shape.TopicConfigs = load.TopicConfigs
	c.shape = &shape
}

// validateAgents checks that the given number of agents can share the trials.
func (c *Config) validateAgents(agents int) error {
	if agents == 0 {
		return nil
	} else if len(c.Brokers) == 0 {
		return fmt.Errorf("%w: agents need a running cluster: name it with --brokers", process.ErrUsage)
	}
	spec := c.spec()
	load, err := spec.Config()
	load.Rate = max(c.Search.Start, 1)
	return cmp.Or(err, anybroker.ValidateOn(load, agents))
}

// described returns the effective configuration that is stored in the result. Results are public, so the addresses and
// the topic of an existing cluster are stored only as checksums. The partition and replica counts of such a topic are
// omitted unless Config.Create is set.
func (c *Config) described() map[string]any {
	m := map[string]any{
		"slo": SloText(c.SLO), "bad": c.Search.Bad, "width": c.Search.Width, "start": c.Search.Start,
		"lowest": c.Search.Lowest, "highest": c.Search.Highest, "trials_max": c.Search.TrialsMax,
		"seed": c.Search.Seed, "partitions": c.Partitions, "rf": c.RF, "acks": c.Acks,
		"record_bytes": c.RecordBytes, "producers": c.Producers, "warmup_s": c.Warmup.Seconds(),
		"trial_s": c.Trial.Seconds(), "confirm_s": c.Confirm.Seconds(), "linger_ms": 0, "compression": "none",
		"inflight": 5, "sticky_bytes": loadgen.StickyBytes,
	}
	c.describeShape(m)
	if len(c.Brokers) == 0 {
		m["nodes"], m["fsync"] = c.Nodes, true
		return m
	}
	brokers := slices.Sorted(slices.Values(c.Brokers))
	m["brokers"], m["cluster"] = len(brokers), checksum(strings.Join(brokers, ","))
	m["topic"], m["create"] = checksum(c.Topic), c.Create
	if !c.Create {
		delete(m, "partitions")
		delete(m, "rf")
	}
	return m
}

// checksum identifies a name without revealing it.
func checksum(name string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(name))) }

// spec returns the workload that all trials share.
func (c *Config) spec() lab.LoadSpec {
	return lab.LoadSpec{
		Brokers: c.Brokers, Topic: c.Topic, Existing: !c.Create, Partitions: c.Partitions, RF: c.RF, Acks: c.Acks,
		SizeBytes: c.RecordBytes, Producers: c.Producers, Warmup: c.Warmup, Window: c.Trial, Seed: c.Search.Seed,
		TLS: c.TLS, SASL: c.SASL, Shape: c.shape, FitSpread: true, CommitEvery: c.workload.commitEvery,
		Isolation: c.workload.isolation,
	}
}

// externalLedgerAge is how long an interrupted search on an existing cluster can be resumed. After this time, the
// cluster might have changed.
const externalLedgerAge = 10 * time.Minute

// Run searches for the highest rate that meets the SLO, prints every trial and the resulting interval, and writes a
// result. It resumes an interrupted search that has the same configuration. It blocks until every process that it
// started has exited. The run is returned even if the search is inconclusive. Errors: ErrUsage, ErrBusy, ErrNoSpace,
// ErrStart, ErrViolation, and ErrInvalid if no rate was confirmed or the generator was the bottleneck.
func Run(ctx context.Context, opt lab.Options, cfg Config) (_ *record.Run, err error) {
	cfg.setDefaults()
	cfg.fitAgents(&opt)
	if err := cmp.Or(cfg.validate(), cfg.validateShape(), cfg.validateAgents(opt.Agents.Count)); err != nil {
		return nil, err
	}
	plan, err := maxrate.New(cfg.Search)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", process.ErrUsage, err)
	}
	cfg.Search = plan.Config()
	if opt.CheckOnly {
		return nil, nil
	}
	if len(cfg.Brokers) == 0 {
		opt.Source = record.SourceOf(cfg.Dyno[0])
	}
	s := &search{cfg: &cfg, Trials: &Trials{Plan: plan, Slo: cfg.SLO, Spec: cfg.spec(), Long: cfg.Confirm}}
	e := &lab.Experiment{Name: conclusion.SearchName, Question: searchQuestion, Expectation: searchExpected,
		Config: cfg.described(), Units: slices.Concat(conclusion.LoadUnits, trialUnits),
		DiskNeed: cfg.diskNeed(maxrate.Trial{Rate: cfg.Search.Start})}
	if len(cfg.Brokers) > 0 {
		e.Fresh = externalLedgerAge
	}
	if n := opt.Agents.Count; n > 0 { // a search with other agents must not resume this search
		e.Config["agents"] = n
	}
	if s.Execution, err = lab.OpenExecution(ctx, &opt, e, lab.ExperimentConfig{Dyno: cfg.Dyno}, 1); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	s.topics = topics{cfg: &cfg, lab: s.Lab, ids: map[string]string{}}
	err = s.All(ctx, s.turns)
	s.topics.close(ctx)
	if err != nil {
		return nil, err
	}
	return s.publish()
}

// diskNeed returns the peak disk usage of a trial on a fresh cluster. Every replica writes its data to the WAL and may
// copy it once. The estimate is capped by the machine's maximum throughput.
func (c *Config) diskNeed(t maxrate.Trial) int64 {
	if len(c.Brokers) > 0 {
		return 0
	}
	const copies, spare = 2, 1 << 30
	long := c.Warmup + c.Trial
	if t.Phase == maxrate.Confirm {
		long = c.Warmup + c.Confirm
	}
	spec := c.spec()
	spec.Rate = t.Rate
	return min(lab.DiskNeed(long), int64(bytesPerSecond(&spec)*long.Seconds())*int64(c.RF)*copies+spare)
}

// search holds the state of a running rate search. It is not safe for concurrent use.
type search struct {
	*Trials
	*lab.Execution
	cfg    *Config
	topics topics // unused with fresh brokers
}

// turns yields the trials that the plan requests, until the plan is done or a guarantee is violated. When yield
// returns, the trial's outcome has been saved. The trial has either just run, or been restored from an interrupted
// search.
func (s *search) turns(yield func(lab.Turn) bool) {
	for t, more := s.Plan.Next(); more; t, more = s.Plan.Next() {
		name := nameOf(t)
		at := slices.IndexFunc(s.Cells, func(c lab.Cell) bool { return c.Arm == name })
		if at < 0 {
			at = len(s.Cells)
			s.Cells = append(s.Cells, lab.Cell{Arm: name,
				Params:  map[string]string{conclusion.ParamBlock: string(t.Phase), "rate": formatRate(t.Rate)},
				Measure: func(ctx context.Context, b *lab.CellEnv) error { return s.measure(ctx, b, t) }})
		}
		c := &s.Cells[at]
		c.Repetitions++
		// For the progress estimate, a long trial counts as several short trials.
		short, long := s.Plan.Left()
		s.Lab.Progress.Total = s.Lab.Progress.Done + max(short+long*int(s.cfg.Confirm/s.cfg.Trial), 1)
		s.DiskNeed = s.cfg.diskNeed(t)
		seed := s.cfg.Search.Seed + uint64(len(s.made))
		if !yield(lab.Turn{Cell: at, Number: c.Repetitions, Seed: seed, Name: string(t.Phase)}) {
			return
		}
		line := s.Ledger.Line(name, c.Repetitions)
		maps.Copy(s.topics.ids, line.Observed)
		s.Take(trial{t, line.Phase, line.Repetition.Values[valueGenerator] == 1, line.Repetition})
		if line.Repetition.Status == record.Failed {
			return
		}
	}
}

// measure runs a trial. If the rate missed the SLO, the reason is stored in b.Phase.
func (s *search) measure(ctx context.Context, b *lab.CellEnv, t maxrate.Trial) error {
	switch {
	case s.cfg.load != nil && s.cfg.Create && len(s.cfg.Brokers) > 0:
		s.Load = s.topics.manage(s.cfg.load)
	case s.cfg.load != nil:
		s.Load = s.cfg.load
	case s.Lab.Opt.Agents.Count > 0:
		s.Load = s.topics.manage(onAgents(s.Lab))
	case len(s.cfg.Brokers) > 0:
		s.Load = s.topics.manage(external(s.Lab))
	default:
		s.Load = Embedded(b, s.cfg.Nodes)
	}
	made, err := s.Try(ctx, t)
	b.Rep.Status = made.Rep.Status
	b.Rep.Problem = made.Rep.Problem
	b.Rep.Values = made.Rep.Values
	b.Phase = made.why
	b.Observed = s.topics.unsavedIDs()
	return err
}
