package scenario_test

import (
	"errors"
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/limitednet"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/internal/gittest"
)

// A cluster of the newest recorded version is upgraded node by node during each fault. No acknowledged record may be
// lost, and the cluster must recover when the fault ends.
func TestLongUpgradeDuringFaults(t *testing.T) {
	labtest.Long(t)
	if err := errors.Join(limitednet.Check(), limiteddisk.Cloud.Check()); err != nil {
		t.Skip(err)
	}
	then, today := gittest.BuildDyno(t, "12a275a"), labtest.BuildDyno(t)
	load := scenario.FaultLoad{Warmup: 2 * time.Second, WarmupCold: 2 * time.Second, Quiet: 2 * time.Second}
	shared := labtest.FakeLab(t, labtest.FakeGood)
	shared.Disk = limiteddisk.Cloud
	l, err := lab.Open(t.Context(), &shared, 0, len(scenario.Faults))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, f := range scenario.Faults {
		t.Run(f.Name, func(t *testing.T) {
			dir, err := l.Work.Fresh()
			if err != nil {
				t.Fatal(err)
			}
			t.Parallel()
			rep := &record.Repetition{Number: 1, Status: record.OK}
			b := &lab.CellEnv{Lab: l, Dyno: []string{then}, Name: f.Name, Dir: dir, Seed: 1, Rep: rep}
			err = load.Measure(t.Context(), b, f.WithUpgrade(t.Context(), today))
			v := rep.Values
			if err != nil || rep.Status != record.OK || v["acked"] == 0 ||
				v["recovery"] >= float64(scenario.RecoveryTimeout) {
				t.Errorf("%s %s: %v; %v", rep.Status, rep.Problem, err, v)
			}
			t.Logf("%.0f records, %.0f errors; an outage of %.1f s", v["acked"], v["errors"], v["outage"]/1e9)
		})
	}
}
