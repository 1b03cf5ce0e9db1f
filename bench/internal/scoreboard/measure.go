package scoreboard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"dyno/bench/record"
)

// These paths are relative to the root of the checkout. Git ignores workDir, so the results of finished parts do not
// change the commit that a resumed run is built from.
const (
	workDir     = "results/local/scoreboard"
	recordedDir = "results/scoreboard"
)

// measurement runs the parts of the scoreboard on one commit.
type measurement struct {
	Config
	root   string
	commit record.Commit
	// experiment runs `dyno experiment` with the arguments.
	experiment func(ctx context.Context, args []string) error
}

// run measures the parts that have no result yet, and then publishes the scoreboard.
func (m *measurement) run(ctx context.Context) error {
	if !m.Quick && !m.commit.Exact() {
		return fmt.Errorf("%s was not built from a clean commit: commit your changes, or pass ARGS=--quick", m.Dyno)
	}
	work := filepath.Join(m.root, workDir, m.commit.Hash)
	if m.Quick {
		work = filepath.Join(m.root, workDir, "quick")
		if err := os.RemoveAll(work); err != nil {
			return err
		}
	}
	b, results := &board{}, map[string]string{}
	for i, p := range parts {
		dir, err := m.measurePart(ctx, i, filepath.Join(work, p.name))
		if err != nil {
			return fmt.Errorf("measure part %s: %w", p.name, err)
		}
		if err := b.add(p, dir); err != nil {
			return fmt.Errorf("part %s: %w; to measure the part again, delete %s", p.name, err, dir)
		}
		results[p.name] = dir
	}
	fmt.Fprint(m.Out, "\n", b.fullTable())
	if m.Quick {
		fmt.Fprintln(m.Out, "\nThis was a quick run, whose figures mean nothing. No page has changed.")
		return nil
	}
	if err := m.keep(results); err != nil {
		return fmt.Errorf("copy the results to %s: %w", recordedDir, err)
	}
	if err := writePages(m.root); err != nil {
		return err
	}
	fmt.Fprintf(m.Out, "\nWrote %s, %s and %s. Review and commit them.\n", recordedDir, resultsPage, readme)
	return nil
}

// measurePart returns the directory of the result of parts[i] below dir. It runs the part if there is no result.
func (m *measurement) measurePart(ctx context.Context, i int, dir string) (string, error) {
	p := parts[i]
	result, err := findResult(dir)
	if err != nil {
		return "", err
	}
	label := fmt.Sprintf("== part %d of %d, %s:", i+1, len(parts), p.name)
	switch {
	case result != "":
		fmt.Fprintln(m.Out, label, "already measured")
		return result, nil
	case m.Quick:
		fmt.Fprintln(m.Out, label, "a quick run")
	default:
		fmt.Fprintf(m.Out, "%s about %d minutes, of %d that are left\n", label, p.minutes, minutesOf(parts[i:]))
	}
	failure := m.experiment(ctx, m.arguments(p, dir))
	result, err = findResult(dir)
	switch {
	case result != "" || err != nil: // an experiment that found a violation has written a result that says so
		return result, err
	case failure != nil:
		return "", fmt.Errorf("%w; the same command resumes here", failure)
	}
	return "", errors.New("the experiment wrote no result")
}

// findResult returns the directory of the newest result below dir, or "" if there is none.
func findResult(dir string) (string, error) {
	entries, err := record.List(dir)
	if err != nil || len(entries) == 0 {
		return "", err
	}
	newest := entries[len(entries)-1]
	return newest.Path, newest.Err
}

func minutesOf(list []part) (sum int) {
	for _, p := range list {
		sum += p.minutes
	}
	return sum
}

// selection returns the arguments of `dyno experiment` that say what the part measures.
func (p part) selection(quick bool) []string {
	args := append([]string{p.experiment}, p.flags...)
	if p.only != "" {
		args = append(args, "--only", p.only)
	}
	if quick {
		return append(args, "--quick")
	}
	return append(args, p.fullFlags...)
}

// arguments returns all arguments of `dyno experiment` for a run that writes its result below dir.
func (m *measurement) arguments(p part, dir string) []string {
	args := append(p.selection(m.Quick), "--results", dir, "--plain-progress")
	if m.Data != "" {
		args = append(args, "--data", m.Data)
	}
	if !m.Quick {
		args = append(args, "--record")
	}
	return args
}

// runDyno runs an experiment. If ctx is cancelled, it waits until the experiment has stopped its brokers.
func (m *measurement) runDyno(ctx context.Context, args []string) error {
	cmd := exec.CommandContext(ctx, m.Dyno, append([]string{"experiment"}, args...)...)
	cmd.Stdout, cmd.Stderr = m.Out, m.Err
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// keep replaces the recorded scoreboard with the results of the parts.
func (m *measurement) keep(results map[string]string) error {
	recorded := filepath.Join(m.root, recordedDir)
	if err := os.RemoveAll(recorded); err != nil {
		return err
	}
	for name, dir := range results {
		if err := os.CopyFS(filepath.Join(recorded, name), os.DirFS(dir)); err != nil {
			return err
		}
	}
	return nil
}
