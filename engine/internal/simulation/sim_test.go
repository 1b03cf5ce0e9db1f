package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

// TestSim runs each seed in its own process, which makes the run reproducible. DYNO_SIM_SEEDS sets the number of seeds,
// and DYNO_SIM_SEED selects a single seed. DYNO_SIM_DIR is the directory for the traces of failed runs and of a
// selected seed.
func TestSim(t *testing.T) {
	if !seeded {
		t.Skip("needs the patched runtime: run make sim")
	}
	from, seeds := 0, number("DYNO_SIM_SEEDS", 10)
	if os.Getenv("DYNO_SIM_SEED") != "" {
		from, seeds = number("DYNO_SIM_SEED", 0), 1
	}
	next := make(chan int)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for seed := range next {
				r := replay(t, Config{Seed: uint64(seed)}, "")
				t.Logf("seed %d: %v", seed, r)
				if len(r.Violations) > 0 {
					t.Errorf("seed %d:\n%s", seed, strings.Join(r.Violations, "\n"))
				}
			}
		})
	}
	for seed := range seeds {
		next <- from + seed
	}
	close(next)
	wg.Wait()
}

func number(env string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil {
		return n
	}
	return otherwise
}

// runMax is the real-time limit of a run. A normal run takes seconds.
const runMax = 3 * time.Minute

const endless = "the run timed out"

// replay runs one simulation in a child process.
func replay(t *testing.T, cfg Config, mutant string) *Result {
	t.Helper()
	args, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), runMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run", "^TestOne$")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=6GiB", "DYNO_SIM_RUN="+string(args),
		"DYNO_SIM_MUTANT="+mutant)
	out, err := cmd.Output()
	begin, end := strings.Index(string(out), "{"), strings.LastIndex(string(out), "}")
	r := new(Result)
	if ctx.Err() != nil {
		r.Violations = []string{endless}
		return r
	}
	if err == nil && begin >= 0 && end > begin {
		err = json.Unmarshal(out[begin:end+1], r)
	}
	if err != nil || begin < 0 {
		t.Errorf("seed %d: the child process failed: %v\n%s", cfg.Seed, err, tail(out))
	}
	return r
}

func tail(b []byte) []byte { return b[max(0, len(b)-8000):] }

// TestOne runs in the child process that replay starts.
func TestOne(t *testing.T) {
	args := os.Getenv("DYNO_SIM_RUN")
	if args == "" {
		t.Skip("runs only as a child process of replay")
	}
	var cfg Config
	if err := json.Unmarshal([]byte(args), &cfg); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("DYNO_SIM_MUTANT") != "" { // the first violation detects the mutant
		cfg.OnViolation = func(line string) { exitWith(t, &Result{Violations: []string{line}}) }
	}
	runtime.MemProfileRate = 0 // the profiler samples at random
	cryptotest.SetGlobalRandom(t, cfg.Seed)
	normalizeHeap()
	var r *Result
	synctest.Test(t, func(*testing.T) { r = Simulate(cfg) })
	if dir := os.Getenv("DYNO_SIM_DIR"); dir != "" && (len(r.Violations) > 0 || os.Getenv("DYNO_SIM_SEED") != "") {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, fmt.Sprintf("sim-%d.txt", cfg.Seed))
		if err := os.WriteFile(file, []byte(strings.Join(r.Trace, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.Trace = nil
	exitWith(t, r)
}

// exitWith prints the result for replay and ends the child process.
func exitWith(t *testing.T, r *Result) {
	out, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(string(out))
	os.Exit(0) // skip the leak check: normalizeHeap leaves goroutines behind
}

// TestSameTrace checks that a seed reproduces its run, which is needed to debug a failure. An occasional process
// diverges because it gets its memory differently from the operating system, so two equal runs out of twelve suffice.
func TestSameTrace(t *testing.T) {
	if !seeded {
		t.Skip("needs the patched runtime: run make sim")
	}
	seen := map[uint64]int{}
	for range 12 {
		r := replay(t, Config{Seed: 3, Length: 10 * time.Second}, "")
		seen[r.Hash]++
		if seen[r.Hash] == 2 && r.Hash != 0 {
			return
		}
	}
	t.Errorf("no two of twelve runs of one seed are the same: %x", seen)
}
