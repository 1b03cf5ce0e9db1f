package compare

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dyno/bench/attribute"
	"dyno/bench/flame"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
	"dyno/bench/stats"

	"github.com/google/pprof/profile"
)

// These are the values of Request.Attribute. They select when both commits are profiled to find slower functions.
const (
	AttributeFail   = "fail"   // profile only after the verdict FAIL
	AttributeAlways = "always" // profile after every comparison
	AttributeNever  = "never"
)

// AttributeBlocks is the number of four-run blocks that are profiled to find the functions that got slower.
const AttributeBlocks = 12

// attributionResult names the functions that got slower. It also holds the CPU profiles and the ledger of the profiled
// runs, which the save method stores. A nil pointer means that no profiles were analyzed.
type attributionResult struct {
	*attribute.Attribution
	ledger *paired.Ledger
	blocks []attribute.Block
	waits  []attribute.WaitBlock // nil unless waiting was profiled
}

// attribute finds the functions that got slower, if Request.Attribute requires profiling for this verdict. It performs
// additional benchmark runs with profiling, because the runs that decided the verdict were not profiled. A profiling
// failure only adds a warning to the result. An error is returned only if ctx ends, and the next invocation then
// resumes the profiled runs.
func (c *execution) attribute(ctx context.Context, led *paired.Ledger, end paired.End) (*attributionResult, error) {
	if end.Behind != "" && c.cfg.Attribute != AttributeNever {
		c.lab.Caution("slower functions were not identified: profiling needs the same load on both sides, and head " +
			"cannot handle it")
	}
	d := end.Decision
	if d == nil || c.cfg.Attribute == AttributeNever {
		return nil, nil
	}
	if c.cfg.Attribute == AttributeFail && d.Verdict != gate.Fail {
		return nil, nil
	}
	minutes := c.cfg.minutes(AttributeBlocks)
	if _, ok := c.benchmark.(*benchmark.Macro); ok {
		minutes = 1 // each block takes two profiles of a second
	}
	c.lab.Progress.Clear()
	fmt.Fprintf(c.lab.Opt.Err, "%s: %s\nfinding the functions that got slower takes about %d more min\n", d.Verdict,
		d.Reason, minutes)
	found, err := c.profiles(ctx, led, Blamed(d).Metric, waitMetric(d))
	if err != nil && ctx.Err() != nil {
		return nil, err
	}
	if err != nil {
		c.lab.Caution(fmt.Sprintf("slower functions were not identified: %v", err))
	}
	return found, nil
}

// Blamed returns the first confirmed regression in a gate decision, or the zero Finding if there is none.
func Blamed(d *gate.Decision) gate.Finding {
	at := slices.IndexFunc(d.Findings, func(f gate.Finding) bool { return f.Confirmed })
	if at < 0 {
		return gate.Finding{}
	}
	return d.Findings[at]
}

// pendingProfilesDir returns the directory that holds the CPU profiles of a comparison until the result is written.
func pendingProfilesDir(main *paired.Ledger) string {
	return strings.TrimSuffix(main.Path(), filepath.Ext(main.Path())) + ".profiles"
}

// profiles performs the profiled runs and analyzes their profiles. It resumes an interrupted invocation, if any.
func (c *execution) profiles(ctx context.Context, main *paired.Ledger,
	metric, waitMetric string) (_ *attributionResult, err error) {
	into := pendingProfilesDir(main)
	if main.Resumed == 0 { // not resuming, so any existing profiles are stale
		err = os.RemoveAll(into)
	}
	if err := errors.Join(err, os.MkdirAll(into, 0o755)); err != nil {
		return nil, err
	}
	profiled := *c
	profiled.decidingLoad = main.Load()
	profiled.profile = &benchmark.Profiling{Metric: metric, Into: into, Seconds: 1, WaitMetric: waitMetric}
	led, err := c.openLedger(into, "-profiles", map[string]any{"metric": metric, "load": main.Load()},
		paired.ProfileSeed(main.Header.Seed))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, led.Close()) }()
	rule := gate.Rule{Metrics: []gate.Metric{{Name: benchmark.ValueProfiled, Effect: 1, Bound: 1}},
		Looks: []int{AttributeBlocks}, RedoShare: c.cfg.plan.Rule.RedoShare}
	if _, ok := c.benchmark.(*benchmark.Macro); ok {
		rule.Sequential = &gate.Sequential{PerStart: AttributeBlocks, Patience: AttributeBlocks}
	}
	run := &paired.Comparison{Plan: paired.Plan{Rule: rule}, Limits: c.cfg.Limits, Ledger: led,
		Judge: withTimeLeft(countBlocksOnly, c.lab.Progress.Forecast), Environment: profiled.environment()}
	end, err := run.Run(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, &lab.Interrupted{What: "blocks", Kept: main.Kept() + led.Kept(), Of: main.Kept() + AttributeBlocks,
			Err: err}
	case err != nil:
		return nil, err
	case end.Decision == nil:
		return nil, errors.New(end.Broken + end.Unfit + end.Behind)
	}
	blocks, err := blocksOf(profiled.profile, led)
	if err != nil {
		return nil, err
	}
	// Time spent in a library is attributed to the calling dyno function.
	a, err := attribute.Attribute(blocks, "dyno/", led.Header.Seed)
	if err != nil {
		return nil, err
	}
	a.Phase = c.benchmark.Phase(metric)
	found := &attributionResult{Attribution: a, ledger: led, blocks: blocks}
	if waitMetric != "" {
		found.waits = waitBlocksOf(profiled.profile, led)
		if a.Waits, err = attribute.FindWaits(found.waits, "dyno/", led.Header.Seed); err != nil {
			return nil, err
		}
		a.Waits.Phase = c.benchmark.Phase(waitMetric)
	}
	return found, nil
}

// countBlocksOnly is a paired.Judge that requests blocks of runs until their number reaches the count in the decision
// rule. It then returns Inconclusive, because profiled runs never decide a verdict.
func countBlocksOnly(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
	if need := r.Looks[0] - gate.Counted(e.Blocks); need > 0 {
		return &gate.Decision{Verdict: gate.Continue, Need: gate.Need{Blocks: need}}, nil
	}
	return &gate.Decision{Verdict: gate.Inconclusive}, nil
}

// blocksOf reads the CPU profiles of each valid block of benchmark runs.
func blocksOf(p *benchmark.Profiling, led *paired.Ledger) ([]attribute.Block, error) {
	blocks := make([]attribute.Block, led.Kept())
	cpu := map[*attribute.Side][]float64{}
	for _, r := range led.Stored() {
		if r.Status != paired.OK || p.TakesWaits(r.Place) {
			continue // the run's block was discarded, or the run has no CPU profile
		}
		side := &blocks[r.Number].Base
		if r.Side == paired.Head {
			side = &blocks[r.Number].Head
		}
		taken, err := readRun(p, r.Dir)
		if err != nil {
			return nil, fmt.Errorf("%s, run %d: %w", r.Slot, r.Place, err)
		}
		cpu[side] = append(cpu[side], r.Values[benchmark.ValueProfiled])
		side.Profiles, side.CPU = append(side.Profiles, taken...), stats.Median(cpu[side])
	}
	return blocks, nil
}

// readRun reads the profiles of all processes of a run, skipping empty profiles.
func readRun(p *benchmark.Profiling, run string) (list []*profile.Profile, err error) {
	for n := 1; ; n++ {
		taken, err := flame.Read(p.File(run, n))
		switch {
		case err == nil:
			list = append(list, taken)
		case errors.Is(err, fs.ErrNotExist) && n > 1:
			return list, nil
		case !errors.Is(err, flame.ErrEmpty):
			return nil, err
		}
	}
}

// save writes the profiles and the ledger of the profiled runs to dir. It writes one merged profile for each commit
// in each block of runs. It also writes one overall profile per commit, for `go tool pprof -diff_base`. On an error,
// save removes dir.
func (a *attributionResult) save(dir string) (err error) {
	a.Profiles = dir
	defer func() {
		if err != nil {
			err = errors.Join(err, a.remove())
		}
	}()
	text, err := a.ledger.Text()
	if err := errors.Join(err, os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "ledger.jsonl"), text, 0o644)); err != nil {
		return err
	}
	write := func(name string, list []*profile.Profile) error { return writeMerged(filepath.Join(dir, name), list) }
	var base, head []*profile.Profile
	for n, b := range a.blocks {
		name := fmt.Sprintf("block-%02d-", n+1)
		if err := errors.Join(write(name+conclusion.BaseProfile, b.Base.Profiles),
			write(name+conclusion.HeadProfile, b.Head.Profiles)); err != nil {
			return err
		}
		base, head = append(base, b.Base.Profiles...), append(head, b.Head.Profiles...)
	}
	return errors.Join(write(conclusion.BaseProfile, base), write(conclusion.HeadProfile, head),
		saveWaits(dir, a.waits))
}

func writeMerged(path string, list []*profile.Profile) error {
	merged, err := profile.Merge(list)
	if err != nil {
		return fmt.Errorf("merge profiles: %w", err)
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(merged.Write(f), f.Close())
}

// remove deletes the profiles that the save method wrote. It is called if the result cannot be written.
func (a *attributionResult) remove() error {
	if a == nil || a.Profiles == "" {
		return nil
	}
	return os.RemoveAll(a.Profiles)
}
