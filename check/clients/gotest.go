package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	testTimeout      = 5 * time.Minute // time limit for a top-level test, including its subtests
	progressInterval = 10 * time.Second
)

// testRunner runs the tests of a compiled suite. Each top-level test has its own process and its own log file, so a
// test that panics or hangs does not hide the results of other tests.
type testRunner struct {
	suite *suite
	dir   string
	skips skipList
	env   []string

	mu           sync.Mutex // guards the following fields
	result       tally
	finished     int
	lastProgress time.Time
}

// goTest identifies a top-level Go test by its package and name.
type goTest struct{ pkg, name string }

// run runs all tests that are not on the skip list. If test names are given, separated by commas, it runs just those
// tests, even if they are on the skip list.
func (r *testRunner) run(ctx context.Context, only string) (tally, error) {
	logs := filepath.Join(r.dir, "logs")
	if err := errors.Join(os.RemoveAll(logs), os.Mkdir(logs, 0o755)); err != nil {
		return tally{}, err
	}
	all, err := r.list(ctx)
	if err != nil {
		return tally{}, err
	}
	if only != "" {
		r.skips = nil
		names := strings.Split(only, ",")
		all = slices.DeleteFunc(all, func(t goTest) bool { return !slices.Contains(names, t.name) })
		for _, name := range names {
			if !slices.ContainsFunc(all, func(t goTest) bool { return t.name == name }) {
				return tally{}, fmt.Errorf("the suite has no top-level test %s", name)
			}
		}
	}
	tests := slices.DeleteFunc(slices.Clone(all), func(t goTest) bool { return r.skips[t.name] != "" })
	if len(tests) == 0 {
		return tally{}, errors.New("the suite has no test to run")
	}
	r.lastProgress = time.Now()
	slots := make(chan struct{}, r.suite.concurrency)
	var wg sync.WaitGroup
	for _, test := range tests {
		slots <- struct{}{}
		wg.Go(func() {
			r.runTest(ctx, test, len(tests))
			<-slots
		})
	}
	wg.Wait()
	for _, name := range slices.Sorted(maps.Keys(r.skips)) {
		if r.exists(ctx, all, name) {
			r.result.skip(r.skips[name])
		} else {
			r.result.failf("skipped.txt lists %s, but the suite has no such test", name)
		}
	}
	return r.result, nil
}

func (r *testRunner) command(ctx context.Context, pkg string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, testProgram(r.dir, pkg), args...)
	cmd.Dir, cmd.Env = filepath.Join(r.dir, "source", pkg), r.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	return cmd
}

func (r *testRunner) list(ctx context.Context) (tests []goTest, err error) {
	for _, pkg := range r.suite.packages {
		text, err := r.command(ctx, pkg, "-test.list", "^Test").CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("failed to list the tests of %s: %w: %s", pkg, err, text)
		}
		for name := range strings.FieldsSeq(string(text)) {
			if strings.HasPrefix(name, "Test") {
				tests = append(tests, goTest{pkg, name})
			}
		}
	}
	return tests, nil
}

// runTest runs one top-level test, except for the subtests on the skip list, and adds the verdict to the result.
func (r *testRunner) runTest(ctx context.Context, test goTest, total int) {
	var skipped []string
	for name := range r.skips {
		if strings.HasPrefix(name, test.name+"/") {
			skipped = append(skipped, testPattern(name))
		}
	}
	selected := testPattern(test.name)
	if prelude := r.suite.preludes[test.name]; prelude != "" {
		selected += "|" + testPattern(prelude)
	}
	text, err := r.command(ctx, test.pkg, "-test.v", "-test.timeout", testTimeout.String(), "-test.parallel", "4",
		"-test.run", selected, "-test.skip", strings.Join(skipped, "|")).CombinedOutput()
	logFile := filepath.Join(r.dir, "logs", test.name+".log")
	err = errors.Join(judgeTest(test.name, string(text), err), os.WriteFile(logFile, text, 0o644))

	r.mu.Lock()
	defer r.mu.Unlock()
	r.finished++
	if err != nil {
		log.Printf("  FAIL %s", test.name)
		r.result.failf("%v; see %s", err, logFile)
	} else {
		r.result.Passed++
	}
	if time.Since(r.lastProgress) >= progressInterval || r.finished == total {
		log.Printf("  %d of %d tests have run, %d failed", r.finished, total, len(r.result.Failures))
		r.lastProgress = time.Now()
	}
}

var verdictLine = regexp.MustCompile(`(?m)--- (PASS|FAIL|SKIP): (\S+) \([0-9.]+s\)$`)

// judgeTest returns nil if the verbose output and the exit status of a test binary show that the test passed. A test or
// subtest that calls t.Skip counts as failed, because every skipped test must be listed in skipped.txt.
func judgeTest(name, text string, exit error) error {
	byVerdict := map[string][]string{}
	for _, m := range verdictLine.FindAllStringSubmatch(text, -1) {
		byVerdict[m[1]] = append(byVerdict[m[1]], m[2])
	}
	switch {
	case len(byVerdict["FAIL"]) > 0:
		return fmt.Errorf("%s failed", strings.Join(byVerdict["FAIL"], ", "))
	case exit != nil:
		return fmt.Errorf("%s panicked or timed out: %w", name, exit)
	case len(byVerdict["SKIP"]) > 0:
		return fmt.Errorf("%s skipped itself, and is not in skipped.txt", strings.Join(byVerdict["SKIP"], ", "))
	case !slices.Contains(byVerdict["PASS"], name):
		return fmt.Errorf("%s did not run", name)
	}
	return nil
}

// testPattern returns the argument of -test.run or -test.skip that matches exactly one test or subtest.
func testPattern(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}

// exists reports whether the suite has the named test or subtest. A test binary cannot list its subtests. To look for a
// subtest, exists therefore runs the subtest, and kills the process as soon as the subtest's name is printed.
func (r *testRunner) exists(ctx context.Context, all []goTest, name string) bool {
	parent, _, isSubtest := strings.Cut(name, "/")
	i := slices.IndexFunc(all, func(t goTest) bool { return t.name == parent })
	if i < 0 || !isSubtest {
		return i >= 0
	}
	ctx, kill := context.WithTimeout(ctx, testTimeout)
	defer kill()
	cmd := r.command(ctx, all[i].pkg, "-test.v", "-test.run", testPattern(name))
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		return false
	}
	found := false
	for lines := bufio.NewScanner(out); !found && lines.Scan(); {
		found = lines.Text() == "=== RUN   "+name
	}
	kill()
	_ = cmd.Wait() // the result of the subtest does not matter
	return found
}
