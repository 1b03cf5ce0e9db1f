package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	progressInterval = 30 * time.Second
	// noTest is reported as the test name for a failure outside any test, such as a crash, timeout or goroutine leak.
	noTest = "(outside a test)"
)

var failedTest = regexp.MustCompile(`(?m)^--- FAIL: (\S+)`)

// A pkg is a Go package under test, with the counts of its test runs and failures.
type pkg struct {
	path, dir string
	binary    string // path of the test binary; empty until it is compiled
	unmatched bool   // no test of the package matches -run
	runs      int
	failures  map[string]int // the number of failures for each test name
}

type runner struct {
	options
	w            io.Writer
	work         string // directory for the test binaries and the tests' temporary files
	pkgs         []*pkg
	runs, failed int
}

// repeat runs the tests of one package after another until the time is up. It lets the last run finish, so that a
// hanging test reaches its timeout and is reported.
func (r *runner) repeat(ctx context.Context) (err error) {
	if r.work, err = os.MkdirTemp("", "stress"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	if err := r.list(ctx); err != nil {
		return err
	}
	fmt.Fprintf(r.w, "repeating the tests of %d packages for %v beside %d busy loops\n",
		len(r.pkgs), r.duration, r.busy)
	start, reported := time.Now(), time.Now()
	for i := 0; r.runs == 0 || time.Since(start) < r.duration; i++ {
		if len(r.pkgs) == 0 {
			return fmt.Errorf("no test of %s matches %q", strings.Join(r.patterns, " "), r.run)
		}
		i %= len(r.pkgs)
		p := r.pkgs[i]
		if err := r.runOnce(ctx, p); err != nil {
			return err
		}
		if p.unmatched {
			r.pkgs = slices.Delete(r.pkgs, i, i+1)
			i--
		}
		if time.Since(reported) >= progressInterval {
			reported = time.Now()
			fmt.Fprintf(r.w, "%v of %v: %d runs, %d failed; the last was %s\n",
				time.Since(start).Round(time.Second), r.duration, r.runs, r.failed, p.path)
		}
	}
	return nil
}

// list finds the packages that have tests.
func (r *runner) list(ctx context.Context) error {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}test {{.ImportPath}} {{.Dir}}{{end}}"
	out, err := r.execute(ctx, "", "go", append([]string{"list", "-f", format}, r.patterns...)...)
	if err != nil {
		return fmt.Errorf("failed to list packages: %w\n%s", err, out)
	}
	for line := range strings.SplitSeq(string(out), "\n") {
		if f := strings.SplitN(line, " ", 3); len(f) == 3 && f[0] == "test" {
			r.pkgs = append(r.pkgs, &pkg{path: f[1], dir: f[2], failures: map[string]int{}})
		}
	}
	return nil
}

// runOnce runs the tests of p and counts the outcome. It returns nil even if a test fails.
func (r *runner) runOnce(ctx context.Context, p *pkg) error {
	name := strings.ReplaceAll(p.path, "/", "_")
	if p.binary == "" {
		p.binary = filepath.Join(r.work, name+".test")
		if out, err := r.execute(ctx, "", "go", "test", "-c", "-vet=off", "-o", p.binary, p.path); err != nil {
			return fmt.Errorf("failed to compile the tests of %s: %w\n%s", p.path, err, out)
		}
	}
	out, err := r.execute(ctx, p.dir, p.binary,
		"-test.paniconexit0", "-test.timeout=10m", "-test.parallel=4", "-test.run="+r.run)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && (!exited || ctx.Err() != nil) {
		return fmt.Errorf("failed to run the tests of %s: %w", p.path, err)
	}
	if p.unmatched = err == nil && bytes.Contains(out, []byte("testing: warning: no tests to run")); p.unmatched {
		return nil
	}
	p.runs++
	r.runs++
	if err == nil {
		return nil
	}
	r.failed++
	var tests []string
	for _, m := range failedTest.FindAllSubmatch(out, -1) {
		tests = append(tests, string(m[1]))
	}
	if len(tests) == 0 {
		tests = []string{noTest}
	}
	for _, test := range tests {
		p.failures[test]++
	}
	file := filepath.Join(r.out, fmt.Sprintf("%s-%s-%d.log", time.Now().Format("20060102-150405"), name, p.runs))
	fmt.Fprintf(r.w, "FAIL %s %s: %s\n", p.path, strings.Join(tests, " "), file)
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, fmt.Appendln(out, err), 0o644)
}

// execute runs a program and returns its output. Afterwards, or when ctx is cancelled, it kills the program's process
// group and removes the program's temporary files.
func (r *runner) execute(ctx context.Context, dir, program string, args ...string) ([]byte, error) {
	temp, err := os.MkdirTemp(r.work, "")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "TMPDIR="+temp)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second // a child of a crashed test may hold the output pipe open
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		_ = cmd.Cancel() // fails if no process is left, which is the usual case
	}
	_ = os.RemoveAll(temp) // the repeat method removes any leftovers and reports errors
	return out, err
}

// summarize prints how often each package was run and how often each test failed.
func (r *runner) summarize() {
	if r.runs == 0 {
		return
	}
	fmt.Fprintf(r.w, "\n%6s  package\n", "runs")
	for _, p := range r.pkgs {
		fmt.Fprintf(r.w, "%6d  %s\n", p.runs, p.path)
	}
	fmt.Fprintf(r.w, "\n%d runs, %d failed\n", r.runs, r.failed)
	for _, p := range r.pkgs {
		for _, test := range slices.Sorted(maps.Keys(p.failures)) {
			fmt.Fprintf(r.w, "  %s %s failed %d of %d runs\n", p.path, test, p.failures[test], p.runs)
		}
	}
}
