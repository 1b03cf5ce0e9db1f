//go:build linux

package history

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// TrialsFile lists every self-test (trial) of the regression gate, oldest first. It is in the top-level results
// directory.
const TrialsFile = "trials.jsonl"

const trialsSchema = "dyno.trial/1"

// TrialLine records a trial, which compares a commit with itself and relinks the binaries for each block. Without an
// injected regression (a mutant), every FAIL is a false alarm. With a mutant in the head binary, every PASS is a missed
// regression.
//
// Each trial appends two lines. The first has the verdict TrialBegun, so that an aborted trial stays visible. The
// second has the final verdict, which is TrialError if the trial ended with a fault. Lines are never removed.
type TrialLine struct {
	Schema      string       `json:"schema"`
	At          time.Time    `json:"at"` // when the trial ended
	Seconds     float64      `json:"seconds"`
	Lane        string       `json:"lane"`
	Metric      string       `json:"metric,omitempty"` // the only metric that decides the verdict; empty if all do
	Commit      string       `json:"commit"`
	Mutant      string       `json:"mutant,omitempty"` // injected regression, as name:size; empty if none
	Fingerprint string       `json:"fingerprint"`
	Seed        uint64       `json:"seed"`
	StealMax    float64      `json:"steal_max,omitempty"` // limit on the share of CPU steal time; 0 if not recorded
	Work        string       `json:"work,omitempty"`      // the workload of one run; absent in the oldest lines
	Verdict     gate.Verdict `json:"verdict"`
	Text        string       `json:"text"`
	Blocks      int          `json:"blocks"`
	Redone      int          `json:"redone"`
	Sequential  bool         `json:"sequential,omitempty"` // whether the comparison stopped as soon as it could
	// Changes maps each metric to the fraction by which the head commit was measured to be worse.
	Changes map[string]float64 `json:"changes,omitempty"`
}

// TrialError is the verdict of a gate self-test (trial) that ended because the base commit failed a correctness check
// or the harness detected an internal error. Such a trial counts as a false alarm, although the gate does not report a
// FAIL.
const TrialError gate.Verdict = "ERROR"

// TrialBegun is the verdict of a gate self-test (trial) that is still running or was aborted.
const TrialBegun gate.Verdict = "BEGUN"

// ErrTrials means that the recorded self-tests of the regression gate cannot be read, updated or resampled.
var ErrTrials = errors.New("trials")

// RunTrials runs the given number of gate self-tests (trials). Each trial compares cfg.Head with itself. It appends
// each verdict to TrialsFile in root. Each trial uses a fresh seed, and applies cfg.Mutant if it is set. A trial takes
// minutes. An interrupted trial is resumed by the next call. Errors: ErrTrials and the errors of compare.Run.
func RunTrials(ctx context.Context, opt lab.Options, cfg compare.Comparison, root string, count int) error {
	cfg.WorkingTree = false
	lines, err := ReadTrials(root)
	if err != nil {
		return err // Fail before spending time on the measurement.
	}
	known := map[uint64]gate.Verdict{} // the latest verdict for each seed
	for _, l := range lines {
		known[l.Seed] = l.Verdict
	}
	cfg.Base = cmp.Or(cfg.Head, "HEAD")
	cfg.Seed = 0
	cfg.Attribute = compare.AttributeNever
	cfg.Anyway = true
	cfg.Limits.SetDefaults()
	opt.SetDefaults()
	cfg.Begun = func(v *conclusion.Verdict) error {
		if _, resumed := known[v.Seed]; resumed {
			return nil
		}
		v.Verdict = TrialBegun
		return addTrial(root, newTrialLine(v, &cfg, 0))
	}
	out := opt.Out
	opt.Out = io.Discard // Print one line per trial instead of the comparison's table.
	for n := 1; n <= count; n++ {
		began := time.Now()
		v, err := compare.Run(ctx, opt, cfg)
		if fault := new(compare.Fault); errors.As(err, &fault) {
			v = fault.Verdict
			v.Verdict = TrialError
		}
		// If this seed is already recorded with TrialError, the comparison has only replayed the saved runs of that
		// failed trial. Do not record the trial twice.
		if v == nil || known[v.Seed] == TrialError {
			return err
		}
		line := newTrialLine(v, &cfg, time.Since(began))
		if err := addTrial(root, line); err != nil {
			return err
		}
		if cfg.Mutant == "" && v.Result != "" && v.Decision != nil {
			if err := keepBlocks(root, &opt, v); err != nil {
				return err
			}
		}
		fmt.Fprintf(out, "trial %d of %d, %.0f s: %s: %s\n", n, count, line.Seconds, line.Verdict, line.Text)
		if err != nil {
			return err
		}
	}
	return nil
}

func addTrial(root string, line *TrialLine) error {
	if err := record.AppendLine(filepath.Join(root, TrialsFile), line); err != nil {
		return fmt.Errorf("%w: append to %s: %w", ErrTrials, TrialsFile, err)
	}
	return nil
}

func newTrialLine(v *conclusion.Verdict, cfg *compare.Comparison, took time.Duration) *TrialLine {
	l := &TrialLine{Schema: trialsSchema, At: time.Now().UTC().Truncate(time.Second),
		Seconds: took.Round(time.Second).Seconds(), Lane: v.Lane,
		Metric: cfg.Metric, Commit: v.Head, Mutant: cfg.Mutant, Fingerprint: v.Fingerprint, Seed: v.Seed,
		StealMax: cfg.Limits.Steal, Work: v.Work, Verdict: v.Verdict, Text: v.Text,
		Blocks: v.Blocks, Redone: v.Redone, Sequential: cfg.Sequential()}
	if v.Decision == nil || v.Decision.Look == 0 {
		return l
	}
	l.Changes = map[string]float64{}
	for _, f := range v.Decision.Findings {
		l.Changes[f.Metric] = f.Change
	}
	return l
}

// ReadTrials reads the recorded gate self-tests from the directory root. It returns no lines if the file does not
// exist. Errors wrap ErrTrials and include the number of the invalid line.
func ReadTrials(root string) ([]TrialLine, error) {
	lines, err := record.ReadLines(filepath.Join(root, TrialsFile), func(l *TrialLine) error {
		return record.WantSchema(l.Schema, trialsSchema)
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTrials, err)
	}
	return lines, nil
}

// trialKind is the key by which trials are grouped. Trials with a different machine, CPU steal limit or workload are
// counted separately.
type trialKind struct {
	Lane, Metric, Mutant string
	Work                 string
	StealMax             float64
	Fingerprint          string
	Sequential           bool
}

// TrialCount summarizes the verdicts of gate self-tests that ran with the same settings on the same machine.
type TrialCount struct {
	trialKind
	Trials   int
	Verdicts map[gate.Verdict]int
	// FailLow and FailHigh are the 95 % Clopper-Pearson interval of the probability of FAIL. The interval excludes
	// trials that were too noisy to measure, ended in an error or did not finish. If no trials remain, the interval is
	// 0 to 1.
	FailLow, FailHigh float64
	// Changes maps each metric to the median of the measured changes.
	Changes map[string]float64
	found   map[string][]float64
}

// CountTrials groups trials by benchmark, deciding metric, injected regression, workload, CPU steal limit and machine.
// The groups are in order of first appearance.
func CountTrials(lines []TrialLine) (counts []*TrialCount) {
	over := map[uint64]bool{}
	for _, l := range lines {
		over[l.Seed] = over[l.Seed] || l.Verdict != TrialBegun
	}
	by := map[trialKind]*TrialCount{}
	for _, l := range lines {
		if l.Verdict == TrialBegun && over[l.Seed] {
			continue
		}
		kind := trialKind{l.Lane, l.Metric, l.Mutant, l.Work, l.StealMax, l.Fingerprint, l.Sequential}
		c := by[kind]
		if c == nil {
			c = &TrialCount{trialKind: kind, Verdicts: map[gate.Verdict]int{}, Changes: map[string]float64{},
				found: map[string][]float64{}}
			by[kind], counts = c, append(counts, c)
		}
		c.Trials++
		c.Verdicts[l.Verdict]++
		for name, change := range l.Changes {
			c.found[name] = append(c.found[name], change)
			c.Changes[name] = stats.Median(c.found[name])
		}
	}
	for _, c := range counts {
		c.FailHigh = 1
		if fit := c.Trials - c.Verdicts[gate.Unmeasurable] - c.Verdicts[TrialError] - c.Verdicts[TrialBegun]; fit > 0 {
			c.FailLow, c.FailHigh = stats.ClopperPearson(c.Verdicts[gate.Fail], fit, 0.95)
		}
	}
	return counts
}

// WriteTrials prints two tables of verdict counts. The first table groups trials by benchmark, deciding metric and
// injected regression. The second table also groups them by workload, CPU steal limit and machine.
func WriteTrials(w io.Writer, lines []TrialLine) error {
	alike := slices.Clone(lines)
	for i := range alike {
		alike[i].Work = ""
		alike[i].StealMax = 0
		alike[i].Fingerprint = ""
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	const kind, verdicts = "check\tdecided by\tplanted fault",
		"trials\tPASS\tFAIL\tINCONCLUSIVE\tUNMEASURABLE\tERROR\tNOT ENDED\tchance of FAIL, 95 %"
	fmt.Fprintf(t, "%s\t%s\n", kind, verdicts)
	for _, c := range CountTrials(alike) {
		fmt.Fprintf(t, "%s\t%s\n", c.kindCells(), c.verdictCells())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(t, "\n%s\twork\tsteal below\tmachine\t%s\tmedian change\n", kind, verdicts)
	for _, c := range CountTrials(lines) {
		var changes []string
		for _, name := range slices.Sorted(maps.Keys(c.Changes)) {
			changes = append(changes, fmt.Sprintf("%s %+.1f %%", name, 100*c.Changes[name]))
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", c.kindCells(), workText(c.Work), stealText(c.StealMax),
			c.Fingerprint, c.verdictCells(), strings.Join(changes, ", "))
	}
	return t.Flush()
}

// kindCells returns the table cells that identify the kind of trial.
func (c *TrialCount) kindCells() string {
	check := gate.CheckName(c.Lane)
	if c.Sequential {
		check += ", default"
	}
	return fmt.Sprintf("%s\t%s\t%s", check, cmp.Or(c.Metric, "all"), cmp.Or(c.Mutant, "none (A/A)"))
}

// verdictCells returns the table cells with the verdict counts.
func (c *TrialCount) verdictCells() string {
	v := c.Verdicts
	return fmt.Sprintf("%d\t%d\t%d\t%d\t%d\t%d\t%d\t%.1f to %.1f %%", c.Trials, v[gate.Pass], v[gate.Fail],
		v[gate.Inconclusive],
		v[gate.Unmeasurable], v[TrialError], v[TrialBegun], 100*c.FailLow, 100*c.FailHigh)
}

// workText returns a short hash of a workload description. TrialsFile contains the full description.
func workText(work string) string {
	if work == "" {
		return "not recorded"
	}
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(work)))
}

func stealText(limit float64) string {
	switch limit {
	case 0:
		return "not recorded"
	case 1:
		return "no limit"
	}
	return fmt.Sprintf("%g %%", 100*limit)
}
