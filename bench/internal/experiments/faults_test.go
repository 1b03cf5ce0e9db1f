package experiments

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/limitednet"
	"dyno/bench/internal/process"
)

// The experiment names what the machine cannot run, and refuses a selection of which nothing can run.
func TestFaultsLeaveOut(t *testing.T) {
	noKafka, noRoot := errors.New("no Kafka"), errors.New("no root")
	for _, c := range []struct {
		only, with  string
		kafka, root error
		runs, says  string
	}{
		{only: "kill", runs: "kill/dyno kill/kafka"},
		{only: "kill", kafka: noKafka, root: noRoot, runs: "kill/dyno", says: "left out kill/kafka: no Kafka"},
		{only: "dyno", kafka: noKafka, root: noRoot, runs: "freeze/dyno kill/dyno",
			says: "left out slow-disk-follower/dyno, slow-disk-leader/dyno: no root; left out one-way-link/dyno"},
		{kafka: noKafka, root: noRoot, runs: "freeze/dyno kill/dyno", says: "left out one-way-link/kafka, "},
		{only: "kafka", kafka: noKafka, says: "usage: --only kafka: no Kafka"},
		{only: "kill broken-link", root: noRoot, says: "usage: --only broken-link: no root"},
		{only: "kill/dyno", with: "earlier", kafka: noKafka, root: noRoot, runs: "kill/dyno"},
	} {
		cfg := lab.ExperimentConfig{Only: strings.Fields(c.only), With: strings.Fields(c.with)}
		e := Plan("faults", cfg)
		all := len(e.Cells)
		if err := leaveOutFaults(&e, cfg, c.kafka, c.root, c.root); err != nil {
			if !errors.Is(err, process.ErrUsage) || err.Error() != c.says {
				t.Errorf("%+v: %v", c, err)
			}
			continue
		}
		if c.with != "" && len(e.Cells) != all {
			t.Errorf("%+v: configurations that an earlier result may have were removed", c)
		}
		for _, g := range e.Targets {
			armAt(t, e, g.Arm)
		}
		err := e.Restrict(cfg.Only)
		var runs []string
		for _, cell := range e.Cells {
			runs = append(runs, cell.Arm)
		}
		says := strings.Join(e.LeftOut, "; ")
		if err != nil || strings.Join(runs, " ") != c.runs || !strings.HasPrefix(says, c.says) ||
			c.says == "" && says != "" {
			t.Errorf("%+v: runs %v, says %q, %v", c, runs, says, err)
		}
	}
}

// A fault of 10 s would meet the target for new clients even if the cluster refused them all.
func TestFaultsRefuseAShortDuration(t *testing.T) {
	_, err := Run(t.Context(), "faults", lab.Options{}, lab.ExperimentConfig{Duration: 10 * time.Second})
	if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), "at least 45s") {
		t.Error(err)
	}
}

// Only lower bounds are checked, because a busy machine makes everything slower.
func TestLongFaultsOnRealNodes(t *testing.T) {
	labtest.Long(t)
	t.Setenv("KAFKA_HOME", "")
	const figures = "fault_p99 quiet_p99 outage recovery quiet_moves acked lost "
	measured := map[string]string{"freeze/dyno": figures + "new_clients"}
	if limitednet.Check() == nil {
		measured["slow-link-leader/dyno"] = figures + "late_of_quiet"
		measured["catch-up-leader/dyno"] = figures + "link_rate"
	}
	cfg := lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)}}
	for arm := range measured {
		cfg.Only = append(cfg.Only, strings.TrimSuffix(arm, "/dyno"))
	}
	opt := labtest.FakeLab(t, labtest.FakeGood)
	run, err := Run(t.Context(), "faults", opt, cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	measuredOnce(t, run, measured)
	for arm, least := range map[string]float64{"freeze/dyno": 500e6, "slow-link-leader/dyno": 40e6} {
		if a := run.Arm(arm); a != nil && a.Repetitions[0].Values["fault_p99"] < least {
			t.Errorf("%s: the fault had no effect: %v", arm, a.Repetitions[0].Values)
		}
	}
	page, err := os.ReadFile(filepath.Join(opt.Results, run.ID, "report.html"))
	for _, want := range []string{"Latency over time", "A leader is frozen", "freeze/kafka"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the report lacks %q: %v", want, err)
		}
	}
}
