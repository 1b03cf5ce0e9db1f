package nullsink_test

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestProbe: a run first measures the generator's capacity against the sink, and uses it to find the bottleneck.
func TestProbe(t *testing.T) {
	cfg := loadtest.Config(loadtest.LoopbackCluster(t))
	cfg.ProbeDuration, cfg.Rate = 200*time.Millisecond, 1_000
	var phases []string
	cfg.Progress = func(p loadgen.Progress) { phases = append(phases, p.Phase) }
	r := loadtest.RunClean(t, cfg)
	if r.Detail.Capacity <= 0 || len(phases) < 2 || phases[0] != "probe" {
		t.Errorf("capacity %v, phases %v", r.Detail.Capacity, phases)
	}
	cfg.Capacity = 10 // the run is far above half of it
	if r := loadtest.Run(t, cfg); r.Saturated != loadgen.BottleneckGenerator {
		t.Errorf("saturated %s, want generator", r.Saturated)
	}
}
