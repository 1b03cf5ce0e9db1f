//go:build linux

package main

import (
	"testing"

	"dyno/bench/gate"
)

func TestLatencyCaveat(t *testing.T) {
	rows := []gate.Row{{Name: "lone.produce.p50", Verdict: gate.Pass}, {Name: "group", Verdict: gate.Unmeasurable}}
	for want, r := range map[string]gate.Report{
		"":                                   {Verdict: gate.Pass, Rows: rows[:1]},
		"the latency check was left out":     {Verdict: gate.Unmeasurable},
		"the latency check was INCONCLUSIVE": {Verdict: gate.Inconclusive, Rows: rows[:1]},
		"the latency scenario group was left out": {Verdict: gate.Unmeasurable, Rows: rows},
	} {
		if got := latencyCaveat(&r); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestGateProgressIsPlainInCI(t *testing.T) {
	for _, c := range []struct{ ci, flag, want string }{
		{"", "", "false"}, {"false", "", "false"}, {"true", "", "true"}, {"1", "", "true"},
		{"true", "--plain-progress=false", "false"}, {"", "--plain-progress", "true"},
	} {
		t.Setenv("CI", c.ci)
		cmd := parsed(t, "gate --check counters --repeats 1 "+c.flag)
		if err := cmd.RunE(cmd, nil); err == nil {
			t.Fatal("the gate accepted --repeats 1")
		}
		if got := flagValue(cmd, "plain-progress"); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
