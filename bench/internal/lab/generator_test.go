package lab

import (
	"encoding/json"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

const (
	gone        = math.MaxInt32 // above every process id
	reportedCPU = 1e6
)

// newObserver returns a Generator without a child process, on a cluster without nodes.
func newObserver(sampling Sampling) *Generator {
	return &Generator{trial: &Trial{}, cluster: &process.Cluster{}, sampling: sampling,
		onReport: func(*Sample) error { return nil }, sampled: make(chan Window, 1)}
}

func deliver(t *testing.T, g *Generator, pid int, p loadgen.Progress) {
	t.Helper()
	report, err := json.Marshal(cell.LoadProgress{Progress: p, ClientCPU: reportedCPU})
	if err == nil {
		err = g.observe(t.Context(), pid, report)
	}
	if err != nil {
		t.Fatalf("observe %+v: %v", p, err)
	}
}

func TestSampledReports(t *testing.T) {
	phases := []string{"probe", "warmup", "measure", "measure", "drain", "drain", "verify"}
	for name, c := range map[string]struct {
		sampling Sampling
		exit     int     // the generator has exited when the report with this index is read
		want     []int64 // indexes of the sampled reports
	}{
		"nothing":                      {sampleNothing, 7, nil},
		"kernel":                       {SampleKernel, 7, []int64{1, 2, 3}},
		"metrics":                      {sampleMetrics, 7, []int64{2, 3, 4}},
		"exit before the last sample":  {sampleMetrics, 4, []int64{2, 3}},
		"exit after the first sample":  {sampleMetrics, 3, []int64{2, 4}},
		"exit before the first sample": {sampleMetrics, 2, nil},
	} {
		g, pid := newObserver(c.sampling), os.Getpid()
		for i, phase := range phases {
			if i == c.exit {
				pid = gone
			}
			deliver(t, g, pid, loadgen.Progress{Phase: phase, Elapsed: time.Duration(i) * time.Second, Acked: int64(i)})
		}
		var got []int64
		for _, s := range g.samples {
			got = append(got, s.Acked)
			if (s.ClientCPU == reportedCPU) != (int(s.Acked) >= c.exit) {
				t.Errorf("%s: sample %d has %v CPU seconds, want the reported time only after the exit", name, s.Acked,
					s.ClientCPU)
			}
		}
		if !slices.Equal(got, c.want) || g.samples.Phase() != "" {
			t.Errorf("%s: sampled %v with WAL activity %q, want %v with none", name, got, g.samples.Phase(), c.want)
		}
	}
}
