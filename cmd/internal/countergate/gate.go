package countergate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"dyno/bench"
	"dyno/bench/build"
	"dyno/bench/counters"
	"dyno/bench/gate"
	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"
)

const (
	// DefaultBaseline and DefaultWaivers are the default paths of the baseline and waiver files, relative to the root
	// of a dyno checkout.
	DefaultBaseline = "bench/counters/baseline.json"
	DefaultWaivers  = "bench/counters/waivers.yaml"

	// DefaultOut is the default directory of the report. Scripts rely on its path, so its descriptive name is a link.
	DefaultOut     = "results/local/gate-x"
	defaultOutLink = "results/local/gate-counters"

	// countersFile is the name of the file that stores this run's counters, in the same directory as the report.
	countersFile = "counters.json"
)

// Config configures the counter check of `dyno gate`, which compares a replay's performance counters with a baseline.
type Config struct {
	Baseline string // the file with the baseline counters
	Waivers  string // the file of accepted regressions; it must exist unless it is DefaultWaivers
	Counters string // if set, the counters are read from this file instead of being measured
	Out      string // the directory for the report
	Repeats  int    // how often the workload is replayed
	ShowAll  bool   // also print the counters that did not change
}

// Check compares the performance counters with the baseline. It prints the report to the given writer, and saves the
// report in the directory c.Out. If the argument named base names a commit, the report also lists how the baseline has
// changed since that commit. A verdict other than PASS is returned as an error with the verdict's exit code.
func (c *Config) Check(ctx context.Context, out io.Writer, base string) (err error) {
	in := gate.Counters{BaseName: c.Baseline, HeadName: cmp.Or(c.Counters, "this program")}
	// Read the baseline first, so that a missing file is reported before the workload replays, which take seconds.
	if in.Base, err = readSet(c.Baseline); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("failed to read baseline: %w; run this command in the root of a dyno checkout, "+
			"or create a baseline with: dyno gate --write-baseline", err)
	} else if err != nil {
		return err
	}
	if in.Head, in.Unequal, err = c.count(ctx); errors.Is(err, counters.ErrWorkload) {
		return c.publish(out, failedReplay(in, err), nil)
	} else if err != nil {
		return err
	}
	if in.Waivers, err = c.readWaivers(in.Base, in.Head); err != nil {
		return err
	}
	report := gate.JudgeCounters(in)
	c.nameFunctions(ctx, report)
	if in.Head.Note != "" {
		report.Notes = append(report.Notes, in.Head.Note)
	}
	changes, err := baselineChanges(ctx, base, in.Base)
	if err != nil {
		return err
	}
	report.Notes = append(report.Notes, changes...)
	return c.publish(out, report, in.Head)
}

// explainable lists the metrics that the replay can split by function.
var explainable = []string{counters.Allocs, counters.AllocBytes, "fsyncs", "write-calls", "disk-bytes", "read-calls",
	"read-bytes", "uncached-bytes"}

// nameFunctions adds the functions that contribute most to the explainable counter that has risen most.
func (c *Config) nameFunctions(ctx context.Context, report *gate.Report) {
	failed := slices.DeleteFunc(slices.Clone(report.Rows), func(row gate.Row) bool {
		return row.Verdict != gate.Fail || !slices.Contains(explainable, path.Base(row.Name))
	})
	exe, err := os.Executable()
	if len(failed) == 0 || err != nil || c.Counters != "" {
		return
	}
	factor := func(row gate.Row) float64 { return *row.Head / *row.Base }
	worst := slices.MaxFunc(failed, func(a, b gate.Row) int { return cmp.Compare(factor(a), factor(b)) })
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, exe, "replay")
	cmd.Env = append(os.Environ(), "GODEBUG=", "DYNO_REPLAY_EXPLAIN="+worst.Name)
	cmd.Stderr = &stderr
	if cmd.Run() == nil && stderr.Len() > 0 { // the verdict does not depend on this replay
		report.Text += "; in " + worst.Name + ", " + strings.TrimSpace(stderr.String())
	}
}

// failedReplay returns the verdict FAIL for a broker that did not complete the workload, and so has no counters.
func failedReplay(in gate.Counters, reason error) *gate.Report {
	in.Head = &counters.Set{Commit: record.Source(), Go: runtime.Version(), Arch: runtime.GOARCH}
	report := gate.JudgeCounters(in) // describes both sides
	report.Verdict, report.Text = gate.Fail, reason.Error()
	return report
}

// publish prints and saves the report and the counters, which may be nil. It returns an error unless the verdict is
// PASS.
func (c *Config) publish(out io.Writer, report *gate.Report, head *counters.Set) error {
	if _, err := out.Write(report.Table(c.ShowAll)); err != nil {
		return err
	}
	err := c.writeReport(report, head)
	dir := c.linkOut()
	if report.Verdict == gate.Pass {
		return err
	}
	return exitcode.Wrap(report.Verdict.Exit(), errors.Join(fmt.Errorf("gate: %s; see %s", report.Verdict, dir), err))
}

// linkOut gives the default directory of the report its descriptive name, and returns the path to show to the user.
func (c *Config) linkOut() string {
	if c.Out == DefaultOut {
		_ = os.Symlink(filepath.Base(DefaultOut), defaultOutLink) // the name may exist, or links may be unsupported
		if sameFile(DefaultOut, defaultOutLink) {
			return defaultOutLink
		}
	}
	return c.Out
}

// WriteBaseline stores the current counters as the baseline, and prints how they differ from the previous baseline.
func (c *Config) WriteBaseline(ctx context.Context, out io.Writer) error {
	head, unequal, err := c.count(ctx)
	if err != nil {
		return err
	}
	if len(unequal) > 0 {
		return fmt.Errorf("baseline not written: the replays produced different counters: %v", unequal)
	}
	// A baseline that is missing or has another format is simply replaced.
	old, err := readSet(c.Baseline)
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, counters.ErrSet) {
		return err
	}
	if old != nil {
		head = gate.Baseline(old, head)
	}
	if err := writeSet(c.Baseline, head); err != nil {
		return err
	}
	if old != nil {
		for _, line := range gate.Moved(old, head) {
			fmt.Fprintln(out, line)
		}
		if old.Go != head.Go {
			fmt.Fprintf(out, "the new baseline was built with %s, the old baseline with %s: allocations are only "+
				"compared within one Go version, so use the new version in CI too\n", head.Go, old.Go)
		}
	}
	_, err = fmt.Fprintf(out, "%d counters written to %s: commit the file, and explain why they changed\n",
		len(head.Counters), c.Baseline)
	return err
}

// CheckProgram fails if the running binary was not built from the working tree. The two must match, because the timing
// check measures the working tree, while the counters come from the running binary.
func (c *Config) CheckProgram(ctx context.Context) error {
	built := record.Source()
	if c.Counters != "" || built.Hash == record.Unknown {
		return nil
	}
	exe, err := os.Executable()
	var info fs.FileInfo
	if err == nil {
		info, err = os.Stat(exe)
	}
	if err != nil {
		return fmt.Errorf("failed to find the dyno binary: %w", err)
	}
	return checkBuild(ctx, ".", built, info.ModTime())
}

// checkBuild fails if a binary with the given source and build time may differ from the checkout in dir.
func checkBuild(ctx context.Context, dir string, built record.Commit, at time.Time) error {
	repo, err := build.Open(ctx, dir)
	if err != nil {
		return err
	}
	head, err := repo.Resolve(ctx, "HEAD")
	if err != nil {
		return err
	}
	if head.Hash != built.Hash {
		return fmt.Errorf("the dyno binary was built from commit %.12s, but %s is checked out: run make build first",
			built.Hash, head.Short())
	}
	changed, err := repo.ChangedFiles(ctx)
	if err == nil && built.Dirty {
		// Git does not list a change that was reverted, and a removed file shows only in the time of its directory.
		var sources []string
		sources, err = repo.SourcePaths(ctx)
		changed = append(changed, sources...)
	}
	for _, name := range changed {
		info, err := os.Lstat(filepath.Join(repo.Root(), name))
		if !built.Dirty || err == nil && info.ModTime().After(at) {
			return fmt.Errorf("the dyno binary was built before %s changed: run make build first", name)
		}
	}
	return err
}

// RemoveStaleOutput removes the report of an earlier run from c.Out. It keeps counters.json if this run reads that
// file.
func (c *Config) RemoveStaleOutput() error {
	names := []string{bench.VerdictFile, bench.SummaryFile, bench.JUnitFile}
	if own := filepath.Join(c.Out, countersFile); !sameFile(own, c.Counters) && !sameFile(own, c.Baseline) {
		names = append(names, countersFile)
	}
	return record.Forget(c.Out, names...)
}

// count reads or measures the counters of this run. It also returns any counters whose values differed between workload
// replays.
func (c *Config) count(ctx context.Context) (*counters.Set, []counters.Unequal, error) {
	if c.Counters != "" {
		s, err := readSet(c.Counters)
		return s, nil, err
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, nil, fmt.Errorf("failed to find the dyno binary: %w", err)
	}
	return counters.Repeat(ctx, []string{exe, "replay"}, c.Repeats)
}

func (c *Config) readWaivers(base, head *counters.Set) ([]gate.Waiver, error) {
	raw, err := os.ReadFile(c.Waivers)
	if errors.Is(err, os.ErrNotExist) && c.Waivers == DefaultWaivers {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	known := func(name string) bool {
		isCounter := base.Find(name) != nil || head.Find(name) != nil
		return isCounter || bench.IsLatencyMetric(name) || strings.HasPrefix(name, "*.")
	}
	return gate.ReadWaivers(c.Waivers, raw, known, time.Now())
}

// baselineChanges describes how the current baseline differs from the baseline in commit rev. It returns nil if rev is
// empty.
func baselineChanges(ctx context.Context, rev string, current *counters.Set) ([]string, error) {
	if rev == "" {
		return nil, nil
	}
	repo, err := build.Open(ctx, ".")
	if err != nil {
		return nil, err
	}
	base, err := repo.Resolve(ctx, rev)
	if err != nil {
		return nil, err
	}
	raw, err := repo.File(ctx, base, DefaultBaseline)
	if errors.Is(err, fs.ErrNotExist) {
		raw, err = repo.File(ctx, base, "bench/replay/baseline.json") // the path in older commits
	}
	if errors.Is(err, fs.ErrNotExist) {
		return []string{"the baseline is new since " + base.Short()}, nil
	} else if err != nil {
		return nil, err
	}
	old, err := counters.Read(bytes.NewReader(raw))
	if err != nil {
		return []string{fmt.Sprintf("the baseline of %s cannot be read: %v", base.Short(), err)}, nil
	}
	lines := gate.Moved(old, current)
	for i, line := range lines {
		lines[i] = fmt.Sprintf("the baseline has changed since %s: %s", base.Short(), line)
	}
	return lines, nil
}

func (c *Config) writeReport(r *gate.Report, head *counters.Set) error {
	verdict, jsonErr := r.JSON()
	junit, junitErr := r.JUnit()
	if err := errors.Join(os.MkdirAll(c.Out, 0o755), jsonErr, junitErr); err != nil {
		return err
	}
	files := map[string][]byte{bench.VerdictFile: verdict, bench.SummaryFile: r.Markdown(), bench.JUnitFile: junit}
	for name, b := range files {
		if err := record.WriteWhole(filepath.Join(c.Out, name), b); err != nil {
			return err
		}
	}
	if head == nil {
		return nil
	}
	return writeSet(filepath.Join(c.Out, countersFile), head)
}

func readSet(path string) (*counters.Set, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	s, err := counters.Read(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// writeSet writes a counters file, and creates its directory if necessary.
func writeSet(path string, s *counters.Set) error {
	var b bytes.Buffer
	if err := s.Write(&b); err != nil {
		return fmt.Errorf("failed to write %s: %w", path, err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o666)
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}
