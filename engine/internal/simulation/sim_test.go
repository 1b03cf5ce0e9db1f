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

// TestSim plays seeds, each in a process of its own: the whole process then does the same each
// time. It takes DYNO_SIM_SEEDS, how many, or DYNO_SIM_SEED, which one, and DYNO_SIM_DIR, where to
// write what happened in a run that failed, or was asked for.
func TestSim(t *testing.T) {
	if !seeded {
		t.Skip("make sim builds the runtime that this needs")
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

// runMax is how long a run may take; it takes seconds.
const runMax = 3 * time.Minute

const endless = "the run does not end"

// replay plays one run in a process of its own.
func replay(t *testing.T, cfg Config, mutant string) *Result {
	t.Helper()
	args, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), runMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run", "^TestOne$")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=6GiB", "DYNO_SIM_RUN="+string(args), "DYNO_SIM_MUTANT="+mutant)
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
		t.Errorf("seed %d: the process ended: %v\n%s", cfg.Seed, err, tail(out))
	}
	return r
}

func tail(b []byte) []byte { return b[max(0, len(b)-8000):] }

// TestOne is the child of replay.
func TestOne(t *testing.T) {
	args := os.Getenv("DYNO_SIM_RUN")
	if args == "" {
		t.Skip("it is for replay")
	}
	var cfg Config
	if err := json.Unmarshal([]byte(args), &cfg); err != nil {
		t.Fatal(err)
	}
	runtime.MemProfileRate = 0 // samples are taken by chance
	cryptotest.SetGlobalRandom(t, cfg.Seed)
	settle()
	var r *Result
	synctest.Test(t, func(*testing.T) { r = Simulate(cfg) })
	if dir := os.Getenv("DYNO_SIM_DIR"); dir != "" && (len(r.Violations) > 0 || os.Getenv("DYNO_SIM_SEED") != "") {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("sim-%d.txt", cfg.Seed)), []byte(strings.Join(r.Trace, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.Trace = nil
	out, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(string(out))
	os.Exit(0) // what settle keeps is no leak
}

// TestSameTrace wants a seed to be a run: otherwise a failure could not be looked into. Of some
// processes one may get memory from the system in another way, and then differ.
func TestSameTrace(t *testing.T) {
	if !seeded {
		t.Skip("make sim builds the runtime that this needs")
	}
	seen := map[uint64]int{}
	for range 12 {
		r := replay(t, Config{Seed: 3, Length: 10 * time.Second}, "")
		if seen[r.Hash]++; seen[r.Hash] == 2 && r.Hash != 0 {
			return
		}
	}
	t.Errorf("no two of twelve runs of one seed are the same: %x", seen)
}
