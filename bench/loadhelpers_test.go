package bench_test

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/faultproxy"
	"dyno/internal/simtest"
	"dyno/loadgen"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func noFault(int32, kmsg.Response) time.Duration { return 0 }

// faultyCluster starts a fake cluster with the topic t.
func faultyCluster(t *simtest.T, fault faultproxy.Fault, opts ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	base := []kfake.Opt{kfake.NumBrokers(1), kfake.SeedTopics(4, "t"), faultproxy.Option(t, t.ListenSlowly, fault)}
	c, err := kfake.NewCluster(append(base, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// loadOf returns a verified load of n records on the topic t.
func loadOf(c *kfake.Cluster, n int64) loadgen.Config {
	return loadgen.Config{Brokers: c.ListenAddrs(), Topic: "t", Records: n, Verify: true, ProbeDuration: -1,
		BufferedBytesMax: 1 << 20, Seed: 7}
}

// timedLoad is like loadOf, but the caller sets a duration.
func timedLoad(c *kfake.Cluster) loadgen.Config { return loadOf(c, 0) }

func runLoad(t testing.TB, cfg loadgen.Config) *loadgen.Result {
	t.Helper()
	r, err := loadgen.Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// runClean is like runLoad, but every record must be safe.
func runClean(t testing.TB, cfg loadgen.Config) *loadgen.Result {
	t.Helper()
	r := runLoad(t, cfg)
	if r.Violation() != "" || r.Acked != r.Sent {
		t.Fatalf("%d of %d records were acknowledged; violation %q", r.Acked, r.Sent, r.Violation())
	}
	return r
}

func startAgents(t testing.TB, cfg *loadgen.Config, n int) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for i := range n {
		near, far := net.Pipe()
		cfg.Agents = append(cfg.Agents, loadgen.Agent{Name: fmt.Sprint("a", i), Conn: near})
		wg.Go(func() { _ = loadgen.ServeAgent(t.Context(), far, func(loadgen.Progress) {}) }) // Run reports a failure
	}
}

func hasEvent(r *loadgen.Result, kind string, broker int32) bool {
	return slices.ContainsFunc(r.Detail.Events, func(e loadgen.Event) bool {
		return string(e.Kind) == kind && e.Broker == broker
	})
}
