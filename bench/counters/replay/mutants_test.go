//go:build mutants

package replay_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"dyno/bench/counters"
	"dyno/bench/counters/replay"
	"dyno/bench/gate"
)

// mutants lists planted faults that do unnecessary work, each with the counters that must detect it.
var mutants = []struct {
	what, name string
	counters   []string
}{
	{"one more allocation for each batch", "allocate", []string{"three/produce/allocs", "one/produce/allocs"}},
	{"an allocation in Replica.Append", "append-allocate", []string{"three/produce/allocs", "small/produce/allocs"}},
	{"each segment is read three times", "three-reads",
		[]string{"large/reclaim/read-bytes", "small/reclaim/read-bytes"}},
	{"each sync twice", "two-syncs", []string{"three/produce/fsyncs"}},
	{"a write of the log in two pieces", "two-writes", []string{"three/produce/write-calls"}},
	{"3 % more bytes in the log", "more-state", []string{"three/produce/wal-bytes"}},
	{"a copy of what is read", "copy-reads", []string{"three/fetch/alloc-bytes", "three/fetch-moved/alloc-bytes"}},
	{"memory that is never given back", "leak", []string{"three/whole/kept-bytes", "one/whole/kept-bytes"}},
	{"a byte a record that is never given back", "drip", []string{"three/soak/kept-bytes"}},
	{"a message for each proposal", "one-by-one", []string{"three/produce/raft-messages"}},
}

// TestMutants checks that the gate fails for each mutant and names the listed counters, and that it passes without a
// mutant.
func TestMutants(t *testing.T) {
	base := replayed(t, "")
	if r := judge(base, replayed(t, "")); r.Verdict != gate.Pass {
		t.Fatalf("without a mutant: %s: %s", r.Verdict, r.Text)
	}
	for _, m := range mutants {
		r := judge(base, replayed(t, m.name))
		failed := map[string]string{}
		for _, x := range r.Rows {
			if x.Verdict == gate.Fail {
				failed[x.Name] = fmt.Sprintf("%.4g instead of %.4g %s", *x.Head, *x.Base, x.Unit)
			}
		}
		for _, name := range m.counters {
			if r.Verdict != gate.Fail || failed[name] == "" {
				t.Errorf("%s (%s): %s is not reported: %s: %s", m.what, m.name, name, r.Verdict, r.Text)
			}
		}
		t.Logf("%s (%s): %v", m.what, m.name, failed)
	}
}

// The explanation of a failed counter names the function that allocates, or that calls the disk.
func TestMutantsAreNamed(t *testing.T) {
	for _, c := range []struct{ mutant, counter, want string }{
		{"append-allocate", "three/produce/allocs", "mutant.Waste "},
		{"two-syncs", "three/produce/fsyncs", "wal.flusher.mutantDatasync (from wal.flusher.datasync)"},
	} {
		var said strings.Builder
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), replay.ChildEnv+"="+c.mutant, "DYNO_REPLAY_EXPLAIN="+c.counter)
		cmd.Stderr = &said
		if err := cmd.Run(); err != nil || !strings.Contains(said.String(), c.want) {
			t.Errorf("%s: got %v and %q, want %q", c.mutant, err, said.String(), c.want)
		}
	}
}

func judge(base, head *counters.Set) *gate.Report {
	return gate.JudgeCounters(gate.Counters{BaseName: "the real code", HeadName: "the mutant", Base: base, Head: head})
}

// replayed runs the replay in a child process; see TestMain.
func replayed(t *testing.T, mutant string) *counters.Set {
	t.Helper()
	t.Setenv(replay.ChildEnv, mutant)
	s, err := counters.Run(t.Context(), []string{os.Args[0]})
	if err != nil {
		t.Fatalf("%s: %v", mutant, err)
	}
	return s
}
