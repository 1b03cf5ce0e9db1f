package compare_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/kube"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/report/reporttest"
	"dyno/internal/memnet"
	"dyno/internal/simtest"
	"dyno/loadgen"
)

// fakeImages deploys one fake broker for each image on an in-memory network, and is also the only agent.
type fakeImages struct {
	network  *memnet.Network
	clusters []*kfake.Cluster
	requests [2]atomic.Int64 // produce requests to A and to B

	cost         func(side, start int) float64 // CPU seconds of a produce request
	beforeRun    func(f *fakeImages)
	digest       string
	starts, runs int
	ended, agent error // the results of Check and of a run
}

func (f *fakeImages) Start(ctx context.Context) (sides [2][]kube.Broker, _ error) {
	_ = f.Stop(ctx)
	f.starts++
	for i := range sides {
		c := kfake.MustCluster(kfake.ListenFn(f.network.ListenOn), kfake.Ports(10000+2*f.starts+i))
		c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
			f.requests[i].Add(1)
			return nil, nil, false
		})
		f.clusters = append(f.clusters, c)
		sides[i] = []kube.Broker{{Address: c.ListenAddrs()[0], Machine: "m1", Digest: fmt.Sprint(f.digest, i)}}
	}
	return sides, nil
}

func (f *fakeImages) Stop(context.Context) error {
	for _, c := range f.clusters {
		c.Close()
	}
	f.clusters = nil
	return nil
}

func (f *fakeImages) CPU(_ context.Context, b kube.Broker) float64 {
	side := int(b.Digest[len(b.Digest)-1] - '0')
	noise := 1 + float64(f.runs)/1e5 // the judge rejects blocks with identical measurements
	return noise * f.cost(side, f.starts) * float64(f.requests[side].Load())
}

func (f *fakeImages) StartAgents(context.Context, int) (map[string]string, error) {
	return map[string]string{"agent-0": "m1"}, nil
}

func (f *fakeImages) Commit(context.Context, kube.Broker) (string, error) { return "c0ffee", nil }
func (f *fakeImages) Check(context.Context) error                         { return f.ended }
func (f *fakeImages) Close()                                              {}

func (f *fakeImages) run(ctx context.Context, cfg loadgen.Config) (*loadgen.Result, error) {
	if f.runs++; f.beforeRun != nil {
		f.beforeRun(f)
	}
	if f.agent != nil {
		return nil, f.agent
	}
	r, err := loadgen.Run(ctx, cfg)
	if r != nil {
		r.Detail.Fleet = &loadgen.Fleet{Agents: []loadgen.AgentResult{{Name: "agent-0", ClientCPUS: 0.5}}}
	}
	return r, err
}

// compare runs a comparison on the simulated clock, and returns the verdict and the result. A brief comparison
// restarts the brokers for each block, and passes after two blocks.
func (f *fakeImages) compare(t *testing.T, brief bool) (v *conclusion.Verdict, dir string) {
	opt := labtest.FakeLab(t, labtest.FakeGood)
	opt.Probe = labtest.FixedProbes
	opt.Agents.Count, opt.Agents.Run, f.digest = 1, f.run, "sha256:"
	compare.Deploy(t, f)
	cfg := compare.Comparison{Request: compare.Request{Metric: "broker_cpu", Seed: 1, Clusters: &compare.Clusters{
		Images: kube.Config{A: "old", B: "new", Nodes: 1}, Load: loadgen.Config{Rate: 20, Partitions: 1}}}}
	cfg.Window, cfg.Limits.Step = time.Second, 1000*time.Hour // the machine's clocks do not follow the simulated clock
	// Each run fills its buffers with random bytes. With the default size, that is most of the test's CPU time.
	cfg.Clusters.Load.BufferedBytesMax = 64 << 10
	if brief {
		cfg.Looks, cfg.Judge = []int{48}, func(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
			d, err := afterBlocks(2, nil)(r, e)
			if err == nil && d.Verdict == gate.Inconclusive {
				d.Verdict = gate.Pass
			}
			return d, err
		}
	}
	var err error
	simtest.Run(t, func(t *simtest.T) {
		f.network = &t.Net
		v, err = compare.Run(t.Context(), opt, cfg)
	})
	if err != nil || f.clusters != nil {
		t.Fatalf("%v; %d clusters are left", err, len(f.clusters))
	}
	return v, filepath.Join(opt.Results, v.Result)
}

func TestCompareImages(t *testing.T) {
	for name, c := range map[string]struct {
		cost func(side, start int) float64
		want gate.Verdict
	}{
		"equal images on a slowing machine": {func(_, start int) float64 { return float64(start) }, gate.Pass},
		"B needs twice the CPU time":        {func(side, _ int) float64 { return float64(1 + side) }, gate.Fail},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeImages{cost: c.cost}
			v, dir := f.compare(t, false)
			if v.Verdict != c.want || f.starts < 2 {
				t.Fatalf("%s after %d starts: %s", v.Verdict, f.starts, v.Text)
			}
			a, b := v.Clusters.Images[0].Brokers[0].CPUSeconds, v.Clusters.Images[1].Brokers[0].CPUSeconds
			if want := c.cost(1, 1) / c.cost(0, 1); b/a < 0.9*want || b/a > 1.1*want {
				t.Errorf("the brokers used %v and %v CPU seconds, want a ratio of %v", a, b, want)
			}
			lines := []string{fmt.Sprintf("image B: digest sha256:1, commit c0ffee, %d starts", f.starts),
				"broker 1: machine m1, CPU time", "an agent shared machine m1 with a broker",
				fmt.Sprintf("agent agent-0: machine m1, CPU time %.1f s", float64(f.runs)/2)}
			wantWords(t, "the summary", readText(t, dir, conclusion.SummaryFile), lines...)
			wantWords(t, "the report", reporttest.DrawnReport(t, dir, ""), "Is image B worse than image A?",
				"Machines shared", "sha256:1", "c0ffee")
		})
	}
}

// Each trouble begins in the first start, or in the last run. Without it, the comparison would pass.
func TestImagesInTrouble(t *testing.T) {
	equal := func(int, int) float64 { return 1 }
	undisturbed := &fakeImages{cost: equal}
	if v, _ := undisturbed.compare(t, true); v.Verdict != gate.Pass {
		t.Fatalf("%s: %s", v.Verdict, v.Text)
	}
	for says, c := range map[string]struct {
		run     int
		trouble func(*fakeImages)
	}{
		"broker 1 of B was evicted": {4, func(f *fakeImages) {
			f.clusters[1].Close()
			f.ended = errors.New("broker 1 of B was evicted")
		}},
		"an idle broker was evicted": {undisturbed.runs,
			func(f *fakeImages) { f.ended = errors.New("an idle broker was evicted") }},
		"lost agent-0": {4, func(f *fakeImages) { f.agent = fmt.Errorf("%w: lost agent-0", loadgen.ErrAgent) }},
		"a new tag":    {4, func(f *fakeImages) { f.digest = "sha256:f" }},
	} {
		t.Run(says, func(t *testing.T) {
			v, _ := (&fakeImages{cost: equal, beforeRun: func(f *fakeImages) {
				if f.runs == c.run {
					c.trouble(f)
				}
			}}).compare(t, true)
			if v.Verdict != gate.Unmeasurable || !strings.Contains(v.Text, says) {
				t.Errorf("%s: %s", v.Verdict, v.Text)
			}
		})
	}
}
