//go:build linux

package history

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"dyno/bench/internal/compare"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/simtime"
	"dyno/bench/record"
)

var hashForm = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

// readReference returns the hash of the reference commit. Error: ErrHistory.
func readReference(root string) (string, error) { return readHash(filepath.Join(root, ReferenceFile)) }

func readHash(path string) (string, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%w: read the reference commit: %w; "+
			"run this command in the top directory of a dyno clone", ErrHistory, err)
	}
	first, _, _ := bytes.Cut(bytes.TrimSpace(raw), []byte{'\n'})
	hash := string(bytes.TrimSpace(first))
	if !hashForm.MatchString(hash) {
		return "", fmt.Errorf("%w: the first line of %s is %q, not a full commit hash", ErrHistory, path, hash)
	}
	return hash, nil
}

// Record compares a commit with the reference commit and appends a line to the performance history in the directory
// root, regardless of the verdict. It appends nothing if the machine was too noisy to measure or a correctness check
// failed. Record overrides cfg.Base, and takes as long as compare.Run. Errors: ErrHistory and the errors of
// compare.Run.
func Record(ctx context.Context, opt lab.Options, cfg compare.Comparison, root string) (_ *Line, err error) {
	if cfg.Base, err = readReference(root); err != nil {
		return nil, err
	}
	if _, err := Read(root); err != nil {
		return nil, err // Fail before spending time on the measurement.
	}
	cfg.Attribute, cfg.WorkingTree = compare.AttributeNever, false
	cfg.Long = !cfg.Micro // the history looks for changes that are too small for the default comparison
	v, err := compare.Run(ctx, opt, cfg)
	if err != nil {
		return nil, err
	}
	line := &Line{Schema: schema, At: time.Now().UTC().Truncate(time.Second), Lane: v.Lane, Reference: v.Base,
		Commit:      v.Head,
		Fingerprint: v.Fingerprint, Work: v.Work, Blocks: v.Blocks, Committed: v.Committed, Verdict: v.Verdict,
		Behind: v.Behind, Ratios: map[string]float64{}}
	if filepath.Clean(opt.Results) == filepath.Clean(root) { // A result stored elsewhere is local to this machine.
		line.Result = v.Result
	}
	switch {
	case v.Behind:
	case v.Identical:
		cfg.Metric, cfg.Config = "", "" // Identical binaries have ratio 1 for every metric and all settings.
		rule, _, err := cfg.Rule()
		if err != nil {
			return nil, err
		}
		for _, m := range rule.Metrics {
			line.Ratios[m.Name] = 1
		}
	case v.Decision == nil || v.Decision.Look == 0: // the comparison never reached an evaluation
		return nil, fmt.Errorf("%w: nothing to record, because the comparison analyzed no runs: %s: %s", ErrHistory,
			v.Verdict, v.Text)
	default:
		for _, f := range v.Decision.Findings {
			line.Ratios[f.Metric] = 1 + f.Change
		}
	}
	return appendLine(root, line)
}

// RecordLatency is like Record, but compares the commits in simulated time. It has its own reference commit.
func RecordLatency(ctx context.Context, opt lab.Options, req compare.Request, root string) (_ *Line, err error) {
	if req.Base, err = readHash(filepath.Join(root, ReferenceFile+"-"+simtime.Lane)); err != nil {
		return nil, err
	}
	if _, err := Read(root); err != nil {
		return nil, err
	}
	req.WorkingTree = false
	l, err := compare.RunLatency(ctx, opt, req, compare.ForHistory)
	if err != nil {
		return nil, err
	}
	opt.SetDefaults()
	fmt.Fprintf(opt.Out, "%s: %s\n", l.Verdict, l.Text)
	line := latencyLine(l)
	if len(line.Ratios) == 0 && !line.Behind {
		return nil, fmt.Errorf("%w: nothing to record: %s", ErrHistory, l.Text)
	}
	return appendLine(root, line)
}

// latencyLine keeps the means, the 99th percentiles and the statements. The other figures would add noise.
func latencyLine(l *compare.Latencies) *Line {
	line := &Line{Schema: schema, At: time.Now().UTC().Truncate(time.Second), Lane: l.Lane, Reference: l.Base.Commit,
		Commit: l.Head.Commit, Work: simtime.Work, Committed: l.Committed, Verdict: l.Verdict,
		Ratios: map[string]float64{}}
	if worst := simtime.Worst(l.Rows); worst != nil && worst.Base == nil {
		line.Behind = true
		return line
	}
	for _, row := range l.Rows {
		if statistic := filepath.Ext(row.Name); statistic == ".mean" || statistic == ".p99" ||
			statistic == ".statements" {
			line.Ratios[row.Name] = simtime.Worse(&row)
		}
	}
	return line
}

func appendLine(root string, line *Line) (*Line, error) {
	if err := record.AppendLine(filepath.Join(root, File), line); err != nil {
		return nil, fmt.Errorf("%w: append to %s: %w", ErrHistory, File, err)
	}
	return line, nil
}
