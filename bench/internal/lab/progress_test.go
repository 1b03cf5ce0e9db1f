package lab

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressOnATerminalIsOneLine(t *testing.T) {
	var b strings.Builder
	r := NewProgress(&Options{Err: &b, Terminal: true, PlainProgress: true}, 4)
	r.Say("saturate 1", "measure", "300000 records/s")
	r.Step(2e9)
	r.Say("half 1", "start", "")
	r.Clear()
	if strings.Contains(b.String(), "\n") || !strings.Contains(b.String(), "[2/4] half 1: start, about 6s left") {
		t.Errorf("%q", b.String())
	}
	NewProgress(&Options{Err: io.Discard, Terminal: true}, 1).Clear()
}

func TestPlainProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b strings.Builder
		r := NewProgress(&Options{Err: &b, PlainProgress: true}, 0)
		r.Say("base", "build", "b6b370fdee")
		time.Sleep(29 * time.Second)
		r.Say("head", "build", "too early")
		time.Sleep(time.Second)
		r.Total = 3
		r.Step(40 * time.Second)
		r.Say("block 2", "measure", "")
		time.Sleep(30 * time.Second)
		r.Done = 3
		r.Say("confirmation 1", "link", "")
		r.Clear()
		const want = "    0s  base: build, b6b370fdee\n   30s  [2/3] block 2: measure, about 1m20s left\n" +
			"  1m0s  confirmation 1: link\n"
		if b.String() != want {
			t.Errorf("got %q, want %q", &b, want)
		}
	})
}

// A log stays short and narrow however often the phase changes, and is never silent for long.
func TestPlainProgressIsRare(t *testing.T) {
	for length, linesMax := range map[time.Duration]int{3 * time.Minute: 6, time.Hour: 25} {
		synctest.Test(t, func(t *testing.T) {
			var b strings.Builder
			r := NewProgress(&Options{Err: &b, PlainProgress: true}, 1)
			for start := time.Now(); time.Since(start) < length; time.Sleep(time.Second) {
				r.Say("block 1", time.Since(start).String(), strings.Repeat("x", 200))
				if silent := time.Since(r.last); silent > 5*time.Minute {
					t.Fatalf("no line was printed for %v, want at most 5m", silent)
				}
			}
			if n := strings.Count(b.String(), "\n"); n > linesMax {
				t.Errorf("a run of %v printed %d lines, want at most %d", length, n, linesMax)
			}
			for line := range strings.Lines(b.String()) {
				if len([]rune(line)) > 120 {
					t.Fatalf("the line %q is wider than 120 columns", line)
				}
			}
		})
	}
}

func TestProgressIsJSONByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b strings.Builder
		r := NewProgress(&Options{Err: &b}, 2)
		r.Say("a", "start", "")
		r.Say("a", "start", "too early")
		time.Sleep(time.Second)
		r.Step(3 * time.Second)
		r.Say("b", "measure", "7 records/s")
		const want = `{"step":1,"of":2,"name":"a","phase":"start","elapsed_s":0}
{"step":2,"of":2,"name":"b","phase":"measure","text":"7 records/s","elapsed_s":1,"left_s":3}
`
		if b.String() != want {
			t.Errorf("got %s, want %s", &b, want)
		}
	})
}

// A forecast counts down, and replaces the estimate from the steps until it is removed.
func TestProgressWithAForecast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text, lines strings.Builder
		both := []*progress{NewProgress(&Options{Err: &text, PlainProgress: true}, 0),
			NewProgress(&Options{Err: &lines}, 0)}
		for _, r := range both {
			r.Forecast(time.Minute, 5*time.Minute)
		}
		for block := range 3 {
			time.Sleep(40 * time.Second)
			for _, r := range both {
				if block == 2 {
					r.Forecast(0, 0)
				}
				r.Say("block", "measure", "")
			}
		}
		const wantText = "   40s  block: measure, 20s to 4m20s left\n 1m20s  block: measure, up to 3m40s left\n" +
			"  2m0s  block: measure\n"
		if text.String() != wantText {
			t.Errorf("got %q, want %q", &text, wantText)
		}
		if want := `"elapsed_s":40,"left_s":260,"left_min_s":20}`; !strings.Contains(lines.String(), want) {
			t.Errorf("got %s, want a line that ends with %s", &lines, want)
		}
	})
}
