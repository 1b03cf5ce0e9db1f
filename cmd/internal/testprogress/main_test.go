package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A fast package is reported while a slow package runs. Only tests that fail or crash show their output.
func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		after := func(wait time.Duration, events ...event) {
			time.Sleep(wait)
			for _, e := range events {
				if err := json.NewEncoder(w).Encode(e); err != nil {
					t.Error(err)
				}
			}
		}
		go func() {
			defer w.Close()
			after(21*time.Second, event{"build-output", "", "", "syntax error\n"}, event{"start", "slow", "", ""},
				event{"output", "empty", "", "no test files\n"}, event{"skip", "empty", "", ""},
				event{"output", "fast", "", "PASS\nok fast\n"}, event{"pass", "fast", "", ""})
			after(30*time.Second, event{"output", "slow", "A", "fine\n"}, event{"pass", "slow", "A", ""},
				event{"output", "slow", "B", "=== RUN B\n"}, event{"output", "slow", "B", "wrong\n"},
				event{"fail", "slow", "B", ""}, event{"output", "slow", "C", "panic\n"},
				event{"output", "slow", "D", "--- PASS: D\n"}, event{"output", "slow", "D", "panic: timed out\n"},
				event{"pass", "slow", "D", ""},
				event{"output", "slow", "", "leak\nFAIL slow\n"}, event{"fail", "slow", "", ""})
		}()
		var out strings.Builder
		follow(r, &out)
		const want = `  20s  compiling
syntax error
  21s  ok fast
  41s  running: slow
wrong
panic
--- PASS: D
panic: timed out
leak
  51s  FAIL slow
  51s  1 packages passed, 1 failed: slow
`
		if out.String() != want {
			t.Errorf("got:\n%swant:\n%s", &out, want)
		}
	})
}

func TestTheCommandDecidesTheOutcome(t *testing.T) {
	for script, fails := range map[string]bool{"printf text": false, "printf text; exit 1": true} {
		var out strings.Builder
		err := run([]string{"sh", "-c", script}, &out)
		if (err != nil) != fails || !strings.HasPrefix(out.String(), "text") {
			t.Errorf("%s: error %v, output %q", script, err, &out)
		}
	}
}
