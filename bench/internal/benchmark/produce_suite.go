package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report"
	"dyno/bench/record"
	"dyno/loadgen"
)

const (
	suiteName     = "produce"
	suiteQuestion = "How many durable records a second do these brokers take at full load, " +
		"and how long does a record wait at light and medium load?"
)

// expectation returns the expected outcome of a run, based on the recorded results that have the same settings.
func (c *SuiteConfig) expectation() string {
	text := "Every acknowledged record is read back once and in order."
	if !c.Burst {
		return text + " WAL reclaim and retention are active at full and medium load."
	}
	if c.RecordBytes != 1024 || c.Acks != "all" {
		return text
	}
	switch c.Nodes {
	case 1:
		text += " One broker that shares two cores with the client takes 300,000 to 900,000 records/s of 1 KiB, " +
			"depending on the disk; p99 is 5 to 20 ms at medium load."
	case 3:
		text += " Three brokers that share two cores and one disk with the client take 130,000 to 260,000 records/s " +
			"of 1 KiB, depending on the disk; p99 is 25 to 85 ms at medium load."
	}
	return text
}

// SuiteConfig configures the produce benchmark that `dyno bench` runs. A zero field selects the default.
type SuiteConfig struct {
	Dyno        []string      // dyno executable and leading arguments; required
	Nodes       int           // number of brokers; default 3
	Partitions  int           // default 8
	RecordBytes int           // default 1024
	Producers   int           // default 2
	Acks        string        // default "all"
	Repetitions int           // number of measurements at each load level; default 3
	Warmup      time.Duration // default 2 s
	Window      time.Duration // measurement window; default 15 s, 5 s with Burst, 10 min with FullSize
	HalfWindow  time.Duration // window at medium and light load; default Window if set, else 5 s (1 min with FullSize)
	Seed        uint64        // seed of the first repetition; default 1
	Profile     bool          // add one run with profiling, whose measurements are discarded

	Burst    bool // measure empty brokers with their default settings instead of the steady state
	FullSize bool // default to a production-size WAL budget and one 10-minute measurement
	// WALBudget limits the size of each node's WAL, in bytes. The topic's retention is derived from WALBudget. The
	// default is 512 MiB, and is smaller for clusters of more than three nodes.
	WALBudget int64
}

// These constants bound the configurable size of a node's WAL. Below the minimum size, a WAL segment could not hold the
// largest batches.
const (
	walBudgetMin    = 64 << 20
	walBudgetMax    = 1 << 40
	walBudgetScaled = 512 << 20 // eight WAL segments of the default size; three nodes then retain about 5 GiB
)

func (c *SuiteConfig) setDefaults() {
	c.Nodes = cmp.Or(c.Nodes, 3)
	c.Partitions = cmp.Or(c.Partitions, 8)
	c.RecordBytes = cmp.Or(c.RecordBytes, 1024)
	c.Producers = cmp.Or(c.Producers, conclusion.SuiteProducers)
	c.Acks = cmp.Or(c.Acks, "all")
	c.Warmup = cmp.Or(c.Warmup, 2*time.Second)
	c.Seed = cmp.Or(c.Seed, 1)
	repetitions := 3
	window := 15 * time.Second
	halfWindow := 5 * time.Second
	switch {
	case c.Burst:
		window = 5 * time.Second
	case c.FullSize:
		repetitions = 1
		window = 10 * time.Minute
		halfWindow = time.Minute
		c.WALBudget = cmp.Or(c.WALBudget, lab.DefaultWALBudget)
	default:
		c.WALBudget = cmp.Or(c.WALBudget, walBudgetScaled/int64(max(1, (c.Nodes+2)/3))>>20<<20)
	}
	c.Repetitions = cmp.Or(c.Repetitions, repetitions)
	c.HalfWindow = cmp.Or(c.HalfWindow, c.Window, halfWindow)
	c.Window = cmp.Or(c.Window, window)
}

func (c *SuiteConfig) validate() error {
	if _, err := loadgen.ParseAcks(c.Acks); err != nil {
		return fmt.Errorf("%w: %v", process.ErrUsage, err)
	}
	hasSustainedFlags := c.FullSize || c.WALBudget != 0 || c.HalfWindow != c.Window
	switch {
	case c.Nodes < 1 || c.Nodes > process.PortStep:
		return fmt.Errorf("%w: %d nodes: want 1 to %d", process.ErrUsage, c.Nodes, process.PortStep)
	case c.Producers < 1 || c.Producers > suiteProducersMax:
		return fmt.Errorf("%w: %d producers: want 1 to %d", process.ErrUsage, c.Producers, suiteProducersMax)
	case c.Repetitions < 1 || c.Repetitions > 100:
		return fmt.Errorf("%w: %d repetitions: want 1 to 100", process.ErrUsage, c.Repetitions)
	case c.Partitions < 1:
		return fmt.Errorf("%w: %d partitions: want at least 1", process.ErrUsage, c.Partitions)
	case min(c.Window, c.HalfWindow) < lab.WindowMin:
		return fmt.Errorf("%w: timed window %v is too short: want at least %v", process.ErrUsage,
			min(c.Window, c.HalfWindow), lab.WindowMin)
	case c.Burst && hasSustainedFlags:
		return fmt.Errorf("%w: --burst cannot be combined with --full-size, --wal-budget or --half-window",
			process.ErrUsage)
	case !c.Burst && (c.WALBudget < walBudgetMin || c.WALBudget > walBudgetMax):
		return fmt.Errorf("%w: a WAL budget of %d MiB: want %d to %d MiB", process.ErrUsage,
			c.WALBudget>>20, walBudgetMin>>20, walBudgetMax>>20)
	case c.RecordBytes < 64 || c.RecordBytes > 1<<20:
		return fmt.Errorf("%w: record size %d is out of range: want 64 to 1048576 bytes", process.ErrUsage,
			c.RecordBytes)
	}
	return process.CheckDyno(c.Dyno)
}

// suiteProducersMax is the maximum number of producers that the load generator supports.
const suiteProducersMax = 1024

// described returns the effective configuration that is stored in the result.
func (c *SuiteConfig) described() map[string]any {
	d := map[string]any{
		"nodes": c.Nodes, "partitions": c.Partitions, "rf": c.rf(), "record_bytes": c.RecordBytes,
		"producers": c.Producers, "acks": c.Acks, "repetitions": c.Repetitions,
		"warmup_s": c.Warmup.Seconds(), "window_s": c.Window.Seconds(),
		"linger_ms": 0, "compression": "none", "inflight": 5, "sticky_bytes": loadgen.StickyBytes, "fsync": true,
	}
	if !c.Burst {
		maps.Copy(d, c.storage().Described())
		d["half_window_s"], d["verification"] = c.HalfWindow.Seconds(), "live"
	}
	return d
}

// params returns the parameters that distinguish this configuration from others in a result. The number of producers is
// omitted if it is the default, so that the configuration matches older results that lack this parameter.
func (c *SuiteConfig) params() map[string]string {
	p := map[string]string{"nodes": fmt.Sprint(c.Nodes), "size": fmt.Sprint(c.RecordBytes),
		"partitions": fmt.Sprint(c.Partitions), "acks": c.Acks}
	if c.Producers != conclusion.SuiteProducers {
		p["producers"] = fmt.Sprint(c.Producers)
	}
	if !c.Burst {
		p["wal-budget"] = conclusion.SizeName(int(c.WALBudget))
	}
	return p
}

func (c *SuiteConfig) storage() lab.Storage {
	return lab.NewStorage(c.WALBudget, c.Nodes, c.Partitions, c.rf())
}

// diskNeed returns an upper bound on the disk usage of one benchmark repetition with the given measurement window.
func (c *SuiteConfig) diskNeed(window time.Duration) int64 {
	if c.Burst {
		return lab.DiskNeed(c.Warmup + window)
	}
	return c.storage().DiskNeed()
}

func (c *SuiteConfig) rf() int { return min(c.Nodes, 3) }

// spec returns the workload of one benchmark repetition. The workload saturates the cluster unless the caller sets a
// rate.
func (c *SuiteConfig) spec() lab.LoadSpec {
	return lab.LoadSpec{
		Partitions: c.Partitions, RF: c.rf(), Acks: c.Acks, SizeBytes: c.RecordBytes, Producers: c.Producers,
		Warmup: c.Warmup, Window: c.Window,
	}
}

// pacedArms lists the loads with a fixed rate, in the order in which they follow the full load.
var pacedArms = [...]string{conclusion.ArmHalf, conclusion.ArmLight}

// lightRate is the rate of the light load in records/s. It is a constant, so that runs can compare their latencies.
const lightRate = 500

// pacedSpec changes spec into one of pacedArms, for brokers that accept at most the full rate.
func (c *SuiteConfig) pacedSpec(spec lab.LoadSpec, arm string, full float64) lab.LoadSpec {
	spec.Rate = full / 2
	spec.Warmup = c.Warmup
	spec.Window = c.HalfWindow
	if arm == conclusion.ArmLight { // No queue has to build up, so a shorter warm-up suffices.
		spec.Rate, spec.Warmup = min(lightRate, full/10), c.Warmup/2
	}
	return spec
}

// suite holds the state of a running produce benchmark. It is not safe for concurrent use.
type suite struct {
	*lab.Execution
	cfg      *SuiteConfig
	capacity float64 // most recently measured maximum rate of the load generator

	// paced collects the measurements of pacedArms in a steady-state run. The Execution does not record these
	// measurements, because they are taken as part of each full-load repetition; see measureSteady.
	paced [len(pacedArms)]pacedLoad
}

// RunSuite runs the produce suite, writes a result directory and prints the table. Even if ctx is cancelled, it stops
// every process and removes its temporary data before it returns. Only one lab can run on a machine at a time. The run
// is returned even if it failed or is invalid. Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation,
// ErrInvalid.
func RunSuite(ctx context.Context, opt lab.Options, cfg SuiteConfig) (_ *record.Run, err error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	opt.Source = record.SourceOf(cfg.Dyno[0])
	s := &suite{cfg: &cfg}
	e := s.experiment()
	turns := turnsOf(e, cfg.Seed)
	steps := len(turns)
	if cfg.Profile {
		steps++
	}
	if s.Execution, err = lab.OpenExecution(ctx, &opt, e, lab.ExperimentConfig{Dyno: cfg.Dyno}, steps); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if cfg.Burst {
		s.Lab.CautionLast(conclusion.BurstNote)
	} else if opt.Terminal {
		fmt.Fprintln(opt.Err, "steady state:", conclusion.StorageText(e.Config))
	}
	if err := s.All(ctx, slices.Values(turns)); err != nil {
		return nil, err
	}
	run, err := s.publish()
	if err != nil {
		return nil, err
	}
	if cfg.Profile {
		result := filepath.Join(opt.Results, run.ID)
		if err := s.profile(ctx, run.ID); err != nil {
			return run, errors.Join(lab.VerdictError(run),
				fmt.Errorf("the result is in %s, but profiling failed: %w", result, err))
		}
		if _, err := report.Write(result); err != nil { // render the report again to include the profiles
			return run, err
		}
	}
	return run, lab.VerdictError(run)
}

func (s *suite) experiment() *lab.Experiment {
	e := &lab.Experiment{
		Name: suiteName, Question: suiteQuestion, Expectation: s.cfg.expectation(), Config: s.cfg.described(),
		Units: conclusion.LoadUnits, DiskNeed: s.cfg.diskNeed(s.cfg.Window), Anew: true,
	}
	if !s.cfg.Burst {
		e.Units = slices.Concat(conclusion.SustainedUnits, conclusion.FloorUnits())
		e.Cells = []lab.Cell{{Arm: conclusion.ArmSaturate, Params: s.cfg.params(), Repetitions: s.cfg.Repetitions,
			Measure: s.measureSteady}}
		return e
	}
	for _, arm := range append([]string{conclusion.ArmSaturate}, pacedArms[:]...) {
		e.Cells = append(e.Cells, lab.Cell{Arm: arm, Params: s.cfg.params(), Repetitions: s.cfg.Repetitions,
			Measure: func(ctx context.Context, b *lab.CellEnv) error { return s.measureBurst(ctx, b, arm) }})
	}
	return e
}

// turnsOf lists the repetitions in execution order. The saturating repetitions come first, because their median
// throughput determines the rates of all other repetitions. The loads are not compared with each other, so
// machine drift between them is harmless.
func turnsOf(e *lab.Experiment, seed uint64) (turns []lab.Turn) {
	for i, c := range e.Cells {
		for n := 1; n <= c.Repetitions; n++ {
			name := fmt.Sprintf("%s, repetition %d", conclusion.ArmTitle(c.Arm), n)
			turns = append(turns, lab.Turn{Cell: i, Number: n, Seed: seed + uint64(n-1), Name: name})
		}
	}
	return turns
}

// measureBurst runs one benchmark repetition on empty brokers. The load generator writes its histograms to the
// directory that the publish method reads.
func (s *suite) measureBurst(ctx context.Context, b *lab.CellEnv, arm string) error {
	spec := s.cfg.spec()
	if arm != conclusion.ArmSaturate {
		most, ok := b.Earlier(conclusion.ArmSaturate, "throughput")
		if !ok {
			b.Rep.Status = record.Invalid
			b.Rep.Problem = "no saturating repetition was valid, so the rate of this load is unknown"
			return nil
		}
		// Reuse the load generator's maximum rate, which was measured with the same records and clients at full load.
		spec.Capacity = s.capacity
		spec = s.cfg.pacedSpec(spec, arm, most)
	}
	spec.Out = conclusion.RepDir(s.files(), arm, b.Rep.Number)
	if err := os.MkdirAll(spec.Out, 0o755); err != nil {
		return err
	}
	err := b.Load(ctx, s.cfg.Nodes, spec)
	if l := b.Loaded.Load; l != nil {
		s.capacity = cmp.Or(l.Detail.Capacity, s.capacity)
	}
	return err
}

// files returns the directory that holds the repetitions' files until the result is written.
func (s *suite) files() string { return filepath.Join(s.Lab.Work.Path, conclusion.RepsDir) }

// profileWindow is the measurement window of a benchmark run with profiling. The window is long enough to fetch all
// profileParts sequentially, since concurrent profiles would disturb each other.
const profileWindow = 20 * time.Second

// profileParts lists the profiles in the order in which they are fetched. The Go flight recorder is started first and
// dumped last. Its trace covers the seconds before the dump.
var profileParts = []struct{ file, path string }{
	{"cpu.pprof", "/debug/pprof/profile?seconds=5"},
	{"mutex.pprof", "/debug/pprof/mutex?seconds=3"},
	{"block.pprof", "/debug/pprof/block?seconds=3"},
	{"heap.pprof", "/debug/pprof/heap"},
	{"fgprof.pprof", "/debug/fgprof?seconds=3"},
	{"flight.trace", "/debug/flight"},
}

// profile runs one extra measurement at full load with all profiles enabled. Its measurements are discarded, because
// profiling distorts them. The records are still verified, and a verification failure returns ErrViolation.
func (s *suite) profile(ctx context.Context, id string) error {
	spec, into := s.cfg.spec(), filepath.Join(s.Lab.Opt.Profiles, id)
	spec.Window = profileWindow
	s.DiskNeed = s.cfg.diskNeed(spec.Window)
	s.Cells = []lab.Cell{{Arm: "profile", Repetitions: 1, Measure: func(ctx context.Context, b *lab.CellEnv) error {
		found := filepath.Join(b.Dir, "profiles")
		t, err := s.trial(b, spec)
		if err != nil {
			return err
		}
		t.During = func(ctx context.Context, c *process.Cluster) error {
			return s.fetchProfiles(ctx, c.Nodes[0].Admin, found)
		}
		m, err := t.Run(ctx)
		if err == nil {
			err = m.Kept()
		}
		if err != nil {
			return err
		}
		if err := os.CopyFS(into, os.DirFS(found)); err != nil {
			return errors.Join(err, os.RemoveAll(into)) // safe: no other result uses this ID for its profiles
		}
		return nil
	}}}
	if err := s.All(ctx, slices.Values(turnsOf(s.Experiment, s.cfg.Seed))); err != nil {
		return err
	}
	if rep := s.Ledger.Line("profile", 1).Repetition; rep.Status == record.Failed {
		return fmt.Errorf("%w: %s", process.ErrViolation, rep.Problem)
	}
	s.Lab.Progress.Clear()
	_, err := fmt.Fprintf(s.Lab.Opt.Out,
		"profiles: %s (from a separate run; view with `go tool pprof` and `go tool trace`)\n", into)
	return err
}

// fetchProfiles saves the profiles of one node, one after another.
func (s *suite) fetchProfiles(ctx context.Context, admin, into string) error {
	if err := os.MkdirAll(into, 0o755); err != nil {
		return err
	}
	start := process.AdminURL(admin, "/debug/flight/start")
	if err := process.FetchInto(ctx, s.Http, http.MethodPost, start, ""); err != nil {
		return err
	}
	for _, part := range profileParts {
		url := process.AdminURL(admin, part.path)
		if err := process.FetchInto(ctx, s.Http, http.MethodGet, url, filepath.Join(into, part.file)); err != nil {
			return err
		}
	}
	return nil
}

// suiteVerdict judges a run. The verdict is record.Failed if any repetition violated a guarantee. It is record.Invalid
// if the full load or the medium load lacks a majority of valid repetitions, and record.OK otherwise. An invalid
// repetition is reported and left out of the statistics, but does not invalidate the run by itself.
func suiteVerdict(run *record.Run) record.Verdict {
	v := record.Verdict{Result: record.OK}
	records, unchecked := 0.0, 0.0
	var unsaid []string
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			records += rep.Values["acked"]
			unchecked += rep.Values[conclusion.ValueUnchecked]
			text := fmt.Sprintf("%s, repetition %d: %s", arm.Name, rep.Number, rep.Problem)
			switch rep.Status {
			case record.Failed:
				return record.Verdict{Result: record.Failed, Text: text}
			case record.Invalid:
				unsaid = append(unsaid, text)
			}
		}
		if arm.Name != conclusion.ArmLight && !conclusion.MostlyGood(&arm) {
			v.Result = record.Invalid
		}
	}
	if v.Result == record.OK && unchecked > 0 {
		v.Text = conclusion.UncheckedText(unchecked, records)
	} else if v.Result == record.OK {
		v.Text = fmt.Sprintf("all %.0f acknowledged records were read back once, in order and unchanged", records)
	}
	if len(unsaid) > 0 {
		v.Text = conclusion.Join(v.Text, "not counted: "+strings.Join(unsaid, "; "))
	}
	return v
}

// publish judges the run, writes the result, and prints it together with the change from this machine's previous
// result.
func (s *suite) publish() (*record.Run, error) {
	run := s.Result()
	if !s.cfg.Burst {
		s.addPaced(run)
	}
	run.Kind, run.Verdict = record.KindSuite, suiteVerdict(run)
	s.Lab.Finish(run)
	results, machine := s.Lab.Opt.Results, run.Environment.Fingerprint
	alike := func(then *record.Run) bool { return conclusion.Comparable(run, then) }
	last, err := record.Latest(results, suiteName, machine, alike)
	if err == nil && last == nil {
		last, err = record.Latest(results, suiteName, machine, nil)
	}
	if err != nil {
		return nil, err
	}
	cautions := run.Notes // The note that keepFiles adds is only for the report.
	where, err := s.Seal(run, suiteName, func(dir *record.Dir) error { return s.keepFiles(run, dir.Path()) })
	if err != nil {
		return nil, err
	}
	w := s.Lab.Opt.Out
	if err := conclusion.WriteSummary(w, run, cautions); err != nil {
		return nil, err
	}
	if last == nil {
		fmt.Fprintln(w, "\nNo earlier valid result from this machine to compare with.")
	} else if err := conclusion.WriteChange(w, run, last.Run); err != nil {
		return nil, err
	}
	_, err = fmt.Fprint(w, where)
	return run, err
}

// keepFiles copies the latency logs of all repetitions into the result directory, so that the report can combine them.
// It also copies all files of the median medium-load repetition to the top level of that directory, where tools and the
// report expect them. If no medium-load repetition is valid, it uses the median saturating repetition.
func (s *suite) keepFiles(run *record.Run, result string) error {
	reps := filepath.Join(result, conclusion.RepsDir)
	if err := os.CopyFS(reps, os.DirFS(s.files())); err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(reps, "*", "*"))
	for _, file := range files {
		if filepath.Base(file) != "latency.hlog" {
			err = errors.Join(err, os.Remove(file))
		}
	}
	if err != nil {
		return err
	}
	for _, name := range []string{conclusion.ArmHalf, conclusion.ArmSaturate} {
		number := middleRepetition(run.Arm(name), "response_p99")
		if number == 0 {
			continue
		}
		run.Notes = append(run.Notes, fmt.Sprintf(
			"the histograms next to run.json are from %s, repetition %d, which has the median p99 response time",
			conclusion.ArmTitle(name), number))
		return os.CopyFS(result, os.DirFS(conclusion.RepDir(s.files(), name, number)))
	}
	return nil
}

// middleRepetition returns the number of the valid repetition that has the median value, or 0 if there is none. With an
// even count it picks the lower median.
func middleRepetition(arm *record.Arm, value string) int {
	good := slices.DeleteFunc(slices.Clone(arm.Repetitions), func(rep record.Repetition) bool {
		_, ok := rep.Values[value]
		return !ok || rep.Status != record.OK
	})
	if len(good) == 0 {
		return 0
	}
	slices.SortFunc(good, func(a, b record.Repetition) int { return cmp.Compare(a.Values[value], b.Values[value]) })
	return good[(len(good)-1)/2].Number
}
