package countergate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/cmd/internal/exitcode"
)

// TestMain plays a replay that fails with the error output in $REPLAY_SAYS.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "replay" {
		fmt.Fprintln(os.Stderr, os.Getenv("REPLAY_SAYS"))
		os.Exit(1)
	}
	m.Run()
}

func TestBrokerThatHangsIsAFail(t *testing.T) {
	c := newConfig(t, 920)
	c.Counters, c.Repeats = "", 2
	var out strings.Builder
	t.Setenv("REPLAY_SAYS", "out of memory")
	if err := c.Check(t.Context(), &out, ""); err == nil || out.Len() > 0 {
		t.Errorf("a replay that could not run got a verdict: %v\n%s", err, &out)
	}
	t.Setenv("REPLAY_SAYS", "a log line\nreplay: no response")
	if err := c.Check(t.Context(), &out, ""); exitcode.Of(err) != gate.Fail.Exit() ||
		!strings.HasSuffix(out.String(), "workload: no response\n") {
		t.Errorf("%v\n%s", err, &out)
	}
	for name, want := range map[string]string{bench.VerdictFile: "FAIL", bench.SummaryFile: "no response",
		bench.JUnitFile: "<failure"} {
		if text, err := os.ReadFile(filepath.Join(c.Out, name)); !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q: %v\n%s", name, want, err, text)
		}
	}
}

func TestNoteOfTheReplayIsPrinted(t *testing.T) {
	c := newConfig(t, 920)
	head, err := readSet(c.Counters)
	if err != nil {
		t.Fatal(err)
	}
	head.Note = "sleep in wal.flush"
	if err := writeSet(c.Counters, head); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := c.Check(t.Context(), &out, ""); err != nil || !strings.Contains(out.String(), head.Note) {
		t.Errorf("%v\n%s", err, &out)
	}
}

// newConfig returns a check of the given number of syncs against a baseline of 920, in a new working directory.
func newConfig(t *testing.T, syncs int) *Config {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, count := range map[string]int{"base.json": 920, "head.json": syncs} {
		text := fmt.Sprintf(`{"schema": "dyno.replay/1", "workload": "w", "commit": {"hash": "abc"}, "go": "go1.26.8",
			"arch": "amd64", "counters": [{"name": "three/produce/fsyncs", "count": %d, "records": 9310}]}`, count)
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return &Config{Baseline: "base.json", Waivers: DefaultWaivers, Counters: "head.json", Out: "out"}
}

// TestVerdictSurvivesWriteError checks that a FAIL is printed and sets the exit code even if the report cannot be
// saved.
func TestVerdictSurvivesWriteError(t *testing.T) {
	c := newConfig(t, 921)
	c.Out = filepath.Join("head.json", "out")
	var out strings.Builder
	err := c.Check(t.Context(), &out, "")
	if exitcode.Of(err) != gate.Fail.Exit() || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("got %v with exit code %d, want a FAIL and the write error", err, exitcode.Of(err))
	}
	if !strings.Contains(out.String(), "FAIL") {
		t.Errorf("the output has no verdict:\n%s", &out)
	}
}

// TestRemoveStaleOutputKeepsInput checks that counters.json is removed only if the run does not read it.
func TestRemoveStaleOutputKeepsInput(t *testing.T) {
	c := newConfig(t, 920)
	if err := c.Check(t.Context(), new(strings.Builder), ""); err != nil {
		t.Fatal(err)
	}
	saved := filepath.Join(c.Out, countersFile)
	for _, input := range []string{saved, "head.json"} {
		c.Counters = input
		if err := c.RemoveStaleOutput(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(saved); (err == nil) != (input == saved) {
			t.Errorf("input %s: stat %s: %v", input, saved, err)
		}
		if _, err := os.Stat(filepath.Join(c.Out, bench.VerdictFile)); err == nil {
			t.Errorf("input %s: the earlier verdict still exists", input)
		}
	}
}
