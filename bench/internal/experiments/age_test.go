package experiments

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

func TestAgeWithoutKafka(t *testing.T) {
	t.Setenv("KAFKA_HOME", "")
	cfg := lab.ExperimentConfig{Duration: 2 * time.Hour}
	e := Plan("age", cfg)
	err := prepareAge(&e, nil, cfg)
	if err != nil || len(e.Cells) != 1 || len(e.Targets) != 5 || !strings.Contains(e.LeftOut[0], "KAFKA_HOME") {
		t.Errorf("%v: %d configurations and %d targets remain; %q", err, len(e.Cells), len(e.Targets), e.LeftOut)
	}
	if err := prepareAge(&e, nil, lab.ExperimentConfig{Duration: time.Minute}); !errors.Is(err, process.ErrUsage) {
		t.Errorf("a run of one minute: %v", err)
	}
}

func TestWhatLevelsOff(t *testing.T) {
	run := &record.Run{Arms: []record.Arm{{Name: "a", Repetitions: []record.Repetition{{Status: record.OK,
		Values: map[string]float64{
			conclusion.Growth(conclusion.SeriesMemory): 1.3, conclusion.Growth(conclusion.SeriesDisk): 0.8,
			conclusion.Growth(conclusion.SeriesUsualP99): 1.3,
		}}}}}}
	if got, _ := whatLevelsOff(run); got != "a levels off in disk use, p99; a still grows in memory (1.30x)" {
		t.Error(got)
	}
}

func TestLongAgeOnRealNodes(t *testing.T) {
	labtest.Long(t)
	t.Setenv("KAFKA_HOME", "")
	opt := labtest.FakeLab(t, labtest.FakeGood)
	run, err := Run(t.Context(), "age", opt, lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)}})
	if err != nil {
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	measuredOnce(t, run, map[string]string{
		"mixed/dyno": "largest_rss_growth largest_disk_use_growth peak_rss restarts slowest_recovery acked lost",
	})
	page, err := os.ReadFile(filepath.Join(opt.Results, run.ID, "report.html"))
	for _, want := range []string{"Memory of the largest node", "CPU time per record", "mixed/kafka"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the report lacks %q: %v", want, err)
		}
	}
}
