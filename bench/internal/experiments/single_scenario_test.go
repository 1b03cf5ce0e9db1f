package experiments

import (
	"errors"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
)

func TestScenarioOmitsOtherSystems(t *testing.T) {
	e, err := FindScenario(lab.Scenario{Experiment: "sustained", Only: "low-rate"}, 30*time.Second, &lab.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if len(e.Cells) != 1 || e.Cells[0].Arm != "low-rate/dyno" || e.Cells[0].Params["duration"] != "30s" {
		t.Fatalf("got %+v, want only low-rate/dyno for 30 s", e.Cells)
	}
	if e.DiskNeed < 3*1.5*gb {
		t.Errorf("the scenario needs %d bytes, want at least its backlog on three nodes", e.DiskNeed)
	}
}

func TestScenarioIsRefused(t *testing.T) {
	for want, s := range map[string]lab.Scenario{
		"add --experiment":                    {Only: "low-rate"},
		"unknown experiment":                  {Experiment: "low-rate"},
		"has no such configuration":           {Experiment: "sustained", Only: "ingest-1"},
		"--experiment fsync starts no broker": {Experiment: "fsync"},
		"low-rate/kafka starts no broker":     {Experiment: "sustained", Only: "low-rate/kafka"},
		"one of growing/dyno, low-rate/dyno":  {Experiment: "sustained", Only: "low-rate,growing"},
		"--experiment idle has":               {Experiment: "idle"},
		"one of ingest-1/dyno-25":             {Experiment: "disk", Only: "ingest-1"},
	} {
		_, err := FindScenario(s, 0, &lab.Options{})
		if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want a usage error with %q", s, err, want)
		}
	}
}

// The experiment prepares the options, so its own checks of the disk apply.
func TestScenarioChecksItsDisk(t *testing.T) {
	var opt lab.Options
	opt.Disk.IOPS = 3000
	_, err := FindScenario(lab.Scenario{Experiment: "disk", Only: "ingest-1/dyno-75"}, 0, &opt)
	if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), "add a bandwidth") {
		t.Errorf("got %v, want a request for a bandwidth", err)
	}
}

// A comparison calls Cell.Measure, and judges one of the experiment's figures.
func TestConfigurationsOfDynoCanBeScenarios(t *testing.T) {
	for _, name := range Experiments() {
		e := Plan(name, lab.ExperimentConfig{})
		for _, c := range e.Cells {
			if c.NeedsDyno && c.Measure == nil {
				t.Errorf("%s: %s starts brokers, but has no function Measure", name, c.Arm)
			}
		}
	}
	for name, figure := range map[string]string{"disk": "response_p99", "sustained": "write_amplification"} {
		e := Plan(name, lab.ExperimentConfig{})
		if u, err := benchmark.FigureOf(&e, figure); err != nil || u.Better != "lower" {
			t.Errorf("%s: %s is %+v (%v), want a figure that is better if it is lower", name, figure, u, err)
		}
	}
}
