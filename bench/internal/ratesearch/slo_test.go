package ratesearch

import (
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/loadgen"
)

func TestEndToEndBounds(t *testing.T) {
	res := &lab.LoadResult{}
	res.Report.Saturated, res.Detail.Window = loadgen.BottleneckNone, time.Second
	res.Report.Response, res.Report.E2E = &loadgen.Quantiles{P99: 1e6}, &loadgen.Quantiles{P99: 30e6}
	res.Detail.Percentiles = map[string]int64{"response_p95": 1e6, "e2e_p95": 20e6}
	for text, want := range map[string]string{"e2e-p99=30ms": "", "E2E-p99=29ms": "e2e-p99 is 30ms",
		"e2e-p95=20ms": "", "e2e-p95=19ms": "e2e-p95 is 20ms", "p99=1ms": ""} {
		b, err := ParseBound(text)
		if err != nil {
			t.Fatal(err)
		}
		if why, _ := judgeRate([]Bound{b}, res, 0); why != want {
			t.Errorf("%s: %q, want %q", text, why, want)
		}
	}
}

// A consumer sees a transactional record only after its commit, however fast the consumer is.
func TestWaitingForACommitIsNotFallingBehind(t *testing.T) {
	k := &kneeLoad{knee: 1e6, spoil: func(_ int, res *lab.LoadResult) error {
		res.Detail.Window, res.Report.E2E = time.Second, &loadgen.Quantiles{P50: 100e6}
		return nil
	}}
	for commitEvery, want := range map[time.Duration]bool{0: false, 200 * time.Millisecond: true} {
		s := Trials{Spec: lab.LoadSpec{CommitEvery: commitEvery}, Load: k.run}
		if made, err := s.Try(t.Context(), maxrate.Trial{Rate: 10}); err != nil || made.held() != want {
			t.Errorf("commits every %v: %q, %v", commitEvery, made.why, err)
		}
	}
}
