package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"
)

// TestSim runs each seed in its own process, and reports how often each property was checked. DYNO_SIM_SEEDS sets the
// number of seeds, DYNO_SIM_FROM the first seed, and DYNO_SIM_SEED a single seed. DYNO_SIM_DIR is the directory for
// the traces of failed runs and of a single seed. DYNO_SIM_PROGRESS=1 runs only the lasting faults.
func TestSim(t *testing.T) {
	if !seeded {
		t.Skip("needs the patched runtime: run make sim")
	}
	from, results := number("DYNO_SIM_FROM", 0), make([]*Result, number("DYNO_SIM_SEEDS", 10))
	if os.Getenv("DYNO_SIM_SEED") != "" {
		from, results = number("DYNO_SIM_SEED", 0), make([]*Result, 1)
	}
	inParallel(len(results), func(i int) {
		seed := from + i
		cfg := Config{Seed: uint64(seed), OnlyProgress: os.Getenv("DYNO_SIM_PROGRESS") != ""}
		r := replay(t, job{Config: cfg, NoTrace: len(results) > 1})
		t.Logf("seed %d: %v", seed, r)
		if len(r.Violations) > 0 {
			t.Errorf("seed %d:\n%s", seed, strings.Join(r.Violations, "\n"))
		}
		if len(r.Violations) > 0 || len(results) == 1 {
			saveTrace(t, fmt.Sprint(seed), r)
		}
		results[i], r.Trace = r, nil
	})
	checks, runs := map[property]int{}, map[property]int{}
	var failed []int
	for i, r := range results {
		for p, n := range r.Checks {
			checks[p] += n
			runs[p]++
		}
		if len(r.Violations) > 0 {
			failed = append(failed, from+i)
		}
	}
	for _, p := range slices.Sorted(maps.Keys(checks)) {
		t.Logf("%-22s %10d checks in %d of %d seeds", p, checks[p], runs[p], len(results))
	}
	if len(failed) > 0 {
		t.Errorf("%d of %d seeds failed: %v; repeat one with make sim SEED=n", len(failed), len(results), failed)
	}
}

func number(env string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil {
		return n
	}
	return otherwise
}

const (
	// runBytes is the memory limit of a run. A run that reaches it is not reproducible.
	runBytes = 3 << 30
	// runMax is the real-time limit of a run. A normal run takes seconds.
	runMax = 5 * time.Minute
)

// inParallel calls f with each number below n. It uses all cores, as far as the memory suffices for a run on each.
func inParallel(n int, f func(int)) {
	workers := runtime.GOMAXPROCS(0)
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if info, err := fs.Meminfo(); err == nil && info.MemAvailableBytes != nil {
			workers = max(1, min(workers, int(*info.MemAvailableBytes/runBytes)))
		}
	}
	slots := make(chan struct{}, workers)
	var wg sync.WaitGroup
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() { f(i); <-slots })
	}
	wg.Wait()
}

func saveTrace(t *testing.T, name string, r *Result) {
	dir := os.Getenv("DYNO_SIM_DIR")
	if dir == "" {
		return
	}
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "sim-"+name+".txt"), []byte(strings.Join(r.Trace, "\n")+"\n"), 0o600)
	}
	if err != nil {
		t.Error(err)
	}
}

// job describes the run of a child process.
type job struct {
	Config
	Age      *AgeConfig // if set, this run replaces the random run
	Scenario string     // the name of a mutant whose scenario replaces the random run
	Mutated  bool       // whether that mutant is enabled
	Threads  int        // the number of threads that the process starts before the run
	NoTrace  bool       // whether a run that passes omits its trace
}

// runScenario runs a job that has a scenario. It is nil without the build tag mutants.
var runScenario func(job) *Result

// replay runs a job in a child process, which gets the given additional environment variables. A failure of the process
// counts as a violation.
func replay(t *testing.T, j job, env ...string) *Result {
	seedRuntime(0)             // this process needs the normal scheduler, because it blocks in system calls
	args, _ := json.Marshal(j) // cannot fail
	ctx, cancel := context.WithTimeout(t.Context(), runMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run", "^TestOne$")
	cmd.Env = append(env, "GOMAXPROCS=1", "GOGC=off", fmt.Sprint("GOMEMLIMIT=", runBytes), "TZ=UTC",
		"DYNO_SIM_RUN="+string(args))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	r := new(Result)
	if err == nil {
		err = json.Unmarshal(out, r)
	}
	if err != nil {
		r.Violations = []string{fmt.Sprintf("the process failed: %v (timed out: %t)\n%.2000s\n%.6000s", err,
			ctx.Err() != nil, out, &stderr)}
	}
	return r
}

// TestOne runs in the child process that replay starts.
func TestOne(t *testing.T) {
	args := os.Getenv("DYNO_SIM_RUN")
	if args == "" {
		t.Skip("runs only as a child process of replay")
	}
	var j job
	if err := json.Unmarshal([]byte(args), &j); err != nil {
		t.Fatal(err)
	}
	if j.Mutated { // the first violation detects the mutant
		j.OnViolation = func(line string) { exitWith(t, &Result{Violations: []string{line}}) }
	}
	for range j.Threads {
		var wg sync.WaitGroup
		wg.Go(runtime.LockOSThread) // the thread ends with its goroutine, so the runtime starts another thread
		wg.Wait()
	}
	runtime.MemProfileRate = 0
	cryptotest.SetGlobalRandom(t, j.Seed)
	var r *Result
	synctest.Test(t, func(*testing.T) {
		switch {
		case j.Scenario != "":
			r = runScenario(j)
		case j.Age != nil:
			r = Age(*j.Age)
		default:
			r = Simulate(j.Config)
		}
		if len(r.Violations) > 0 {
			exitWith(t, r) // a failed run may leave goroutines behind, and the bubble would then panic
		}
	})
	if j.NoTrace {
		r.Trace = nil
	}
	exitWith(t, r)
}

// exitWith prints the result for replay and ends the child process.
func exitWith(t *testing.T, r *Result) {
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		t.Fatal(err)
	}
	os.Exit(0)
}

// TestSameTrace checks that every run of a seed is the same, which is needed to debug a failure. The processes differ
// in the size of their environment and in their threads, and therefore in their memory addresses.
func TestSameTrace(t *testing.T) {
	if !seeded {
		t.Skip("needs the patched runtime: run make sim")
	}
	cfg := Config{Seed: uint64(number("DYNO_SIM_SEED", 3)), Length: 10 * time.Second}
	results := make([]*Result, 4)
	inParallel(len(results), func(i int) {
		results[i] = replay(t, job{Config: cfg, Threads: 3 * i}, "PADDING="+strings.Repeat("x", i*i*i*1001))
	})
	for i, r := range results {
		if len(r.Trace) == 0 || r.Hash != results[0].Hash {
			t.Errorf("run %d failed or differs from the first run: %q\n%v\n%v", i, r.Violations, r, results[0])
			saveTrace(t, "first", results[0])
			saveTrace(t, "other", r)
		}
	}
}

// TestUncheckedProperty checks that a run fails if it has skipped a check.
func TestUncheckedProperty(t *testing.T) {
	r := simulate(Config{}, func(r *run) error { return r.t.check(durable, nil) }, durable, fencing)
	if len(r.Violations) != 1 || !strings.HasPrefix(r.Violations[0], "fencing: ") || r.Checks[durable] != 1 {
		t.Errorf("violations %q, checks %v", r.Violations, r.Checks)
	}
}
