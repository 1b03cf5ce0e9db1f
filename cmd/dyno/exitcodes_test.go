package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench"
	"dyno/cmd/internal/exitcode"
	"dyno/loadgen"
)

// TestLoadExitCodes checks the precedence of the exit codes, and that each result gets its reports.
func TestLoadExitCodes(t *testing.T) {
	for _, c := range []struct {
		slo           []string
		lost          int64
		err           error
		code          int
		line, verdict string
	}{
		{nil, 0, nil, 0, "", "PASS"},
		{[]string{"lag=20", "errors=1"}, 0, nil, 0, "", "PASS"},
		{[]string{"lag=10", "lag=99", "errors=0"}, 0, nil, 4,
			"SLO missed: lag=10 (highest lag: 20 records), errors=0 (failed or unknown: 1 record)", "FAIL"},
		{[]string{"lag=10"}, 0, loadgen.ErrInterrupted, exitcode.Unavailable, "the run did not complete: interrupted",
			"UNMEASURABLE"},
		{[]string{"lag=10"}, 2, loadgen.ErrAgent, exitcode.Violation, "violation: 2 lost", "FAIL"},
	} {
		cmd, fl := newLoadCommand(), loadResultFlags{out: t.TempDir()}
		cmd.SetOut(io.Discard)
		cfg := loadgen.Config{Consumers: 1, Limits: c.slo}
		err := fl.run(cmd, cfg, func(context.Context, loadgen.Config) (*loadgen.Result, error) {
			r := &loadgen.Result{}
			r.Schema, r.Failed, r.Detail.Consumption = loadgen.JSONSchema, 1, &loadgen.Consumption{LagMax: 20}
			r.Sent, r.Detail.Verification = 10, &loadgen.Verification{Lost: c.lost}
			return r, c.err
		})
		if exitcode.Of(err) != c.code || err != nil && !strings.HasPrefix(oneLine(err), c.line) {
			t.Errorf("%+v: got %v with code %d", c, err, exitcode.Of(err))
		}
		if _, err := bench.WriteReport(fl.out); err != nil { // The saved outcome must survive a redraw.
			t.Fatal(err)
		}
		summary, err := os.ReadFile(filepath.Join(fl.out, bench.SummaryFile))
		if !strings.HasPrefix(string(summary), "### dyno load: "+c.verdict) ||
			strings.Count(string(summary), "| SLO ") != len(c.slo) {
			t.Errorf("%+v: %v:\n%s", c, err, summary)
		}
		if err := fl.removeStaleOutput(); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(fl.out); err != nil || len(left) > 0 {
			t.Errorf("stale files: %v, %v", left, err)
		}
	}
}

func TestErrorLineIsPrintable(t *testing.T) {
	if got := oneLine(errors.New("denied\x1b[2J\r\nagain")); got != "denied\ufffd[2J; again" {
		t.Errorf("the line is %q", got)
	}
}
