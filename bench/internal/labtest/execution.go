package labtest

import (
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

// ExactSource is the commit of a build without uncommitted changes.
var ExactSource = record.Commit{Hash: strings.Repeat("0123456789", 4)}

// BareExecution returns an Execution that has no configurations and does not take the machine-wide lock.
func BareExecution(t *testing.T) *lab.Execution {
	t.Helper()
	work, err := lab.NewWorkDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	opt := &lab.Options{}
	opt.Quiet = machine.AnyLoad
	return &lab.Execution{Experiment: &lab.Experiment{Name: "x"}, Ledger: &lab.Ledger{},
		Lab: &lab.Lab{Opt: opt, Work: work, Progress: lab.NewProgress(&lab.Options{Err: io.Discard}, 1)}}
}

// BareEnvironment returns a minimal environment for one measurement. Its Lab contains only the command that starts a
// child process.
func BareEnvironment(child ...string) *lab.CellEnv {
	return &lab.CellEnv{Lab: &lab.Lab{Progress: lab.NewProgress(&lab.Options{Err: io.Discard}, 1), Child: child},
		Rep: &record.Repetition{Status: record.OK, Values: map[string]float64{}}}
}

func Report(t *testing.T, line *lab.Timeline, acks ...lab.Ack) {
	t.Helper()
	raw, err := json.Marshal(lab.SteadyReport{Acks: acks})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := line.Hear(raw); err != nil {
		t.Fatal(err)
	}
}

// FakeSuite configures a short benchmark suite in which the test binary acts as dyno.
func FakeSuite() benchmark.SuiteConfig {
	return benchmark.SuiteConfig{Dyno: []string{os.Args[0]}, Nodes: 1, Repetitions: 1, RecordBytes: 4096,
		Warmup: 100 * time.Millisecond, Window: 2500 * time.Millisecond, Burst: true}
}

// WatchWriter calls its Act callback the first time that the written bytes contain the string in Word.
type WatchWriter struct {
	Word string
	once sync.Once
	Act  func()
}

func (w *WatchWriter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.Word) {
		w.once.Do(w.Act)
	}
	return len(b), nil
}

// ArmRun returns a run in which all repetitions of a configuration have the given throughput.
func ArmRun(throughput map[string]float64) *record.Run {
	run := &record.Run{Units: slices.Concat(conclusion.LoadUnits, conclusion.UnitsOf("lookup"))}
	for name, v := range throughput {
		arm := record.Arm{Name: name}
		for i := range scenario.SlowReps {
			arm.Repetitions = append(arm.Repetitions, record.Repetition{Number: i + 1, Order: i + 1, Status: record.OK,
				Values: map[string]float64{"throughput": v, "lookup": v, "response_p99": 1e9 / v}})
		}
		run.Arms = append(run.Arms, arm)
	}
	return run
}
