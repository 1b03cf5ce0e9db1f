package compare_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/engine/metadata"
	"dyno/internal/simtest"
	"dyno/loadgen"
)

// fakeCluster is an in-process cluster that already has the user's topic "orders".
type fakeCluster struct {
	*kfake.Cluster
	t *simtest.T
}

func newFakeCluster(t *simtest.T, brokers int, id string) fakeCluster {
	c, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(brokers), kfake.ClusterID(id),
		kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	// The judge rejects blocks with identical measurements, so each run is a little slower than the previous run.
	var delay time.Duration
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		switch req.(type) {
		case *kmsg.InitProducerIDRequest:
			delay += 50 * time.Microsecond
		case *kmsg.ProduceRequest:
			time.Sleep(delay)
		}
		return nil, nil, false
	})
	return fakeCluster{c, t}
}

func (c fakeCluster) endpoint() anybroker.Endpoint {
	return anybroker.Endpoint{Brokers: c.ListenAddrs()[:1]}
}

// wantOnlyOrders fails the test unless the cluster has exactly the topic that it began with.
func (c fakeCluster) wantOnlyOrders() {
	c.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.endpoint().Brokers...), kgo.Dialer(c.t.Net.DialContext))
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	if topics, err := kadm.NewClient(cl).ListTopics(c.t.Context()); err != nil ||
		!slices.Equal(topics.Names(), []string{"orders"}) {
		c.t.Errorf("topics afterwards: %v, %v", topics.Names(), err)
	}
}

// describe makes the cluster report only the given topic configs. Each config has dyno's documentation if isDyno is
// set.
func (c fakeCluster) describe(isDyno bool, configs map[string]string) {
	c.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp, topic := req.ResponseKind().(*kmsg.DescribeConfigsResponse), kmsg.NewDescribeConfigsResponseResource()
		asked := req.(*kmsg.DescribeConfigsRequest).Resources[0]
		topic.ResourceType, topic.ResourceName = asked.ResourceType, asked.ResourceName
		for _, key := range metadata.TopicKeys() {
			if value, ok := configs[key.Name]; ok {
				config := kmsg.DescribeConfigsResponseResourceConfig{Name: key.Name, Value: &value}
				if isDyno {
					config.Documentation = &key.Doc
				}
				topic.Configs = append(topic.Configs, config)
			}
		}
		resp.Resources = append(resp.Resources, topic)
		return resp, nil, true
	})
}

// lightLoad uses almost no CPU time.
var lightLoad = loadgen.Config{ClosedLoop: 1, Linger: 20 * time.Millisecond, Partitions: 1}

// afterBlocks returns a judge that calls the callback with the number of valid blocks, and ends the comparison once
// there are enough. The production rule judges the evidence first, so it must be consistent.
func afterBlocks(enough int, called func(blocks int)) paired.Judge {
	return func(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
		d, err := gate.Judge(r, e)
		if called != nil && e.Seed != 0 {
			called(gate.Counted(e.Blocks))
		}
		if err == nil && gate.Counted(e.Blocks) >= enough {
			d.Verdict, d.Reason, d.Look = gate.Inconclusive, "head was seen often enough", 1
		}
		return d, err
	}
}

// clusterComparison prepares a comparison whose first block compares A with B, and whose second block is a control.
func clusterComparison(t *simtest.T, a, b anybroker.Endpoint) (lab.Options, compare.Comparison, *int) {
	cfg := compare.Comparison{Judge: afterBlocks(2, nil), Request: compare.Request{Looks: []int{48}, Warmup: 1,
		Window: 100 * time.Millisecond, Clusters: &compare.Clusters{A: a, B: b, Load: lightLoad, Settle: -1}}}
	cfg.Limits.Step = 1000 * time.Hour // the machine's clocks do not follow the simulated clock
	rule := compare.LoadRule(nil, cfg.Looks, true)
	for cfg.Seed = 1; rule.Slot(cfg.Seed, 0, 0).AA || !rule.Slot(cfg.Seed, 1, 0).AA; cfg.Seed++ {
	}
	opt := labtest.FakeLab(t.T, labtest.FakeGood)
	opt.Probe = labtest.FixedProbes
	return opt, cfg, compare.CountSyncs(t.T)
}

func readText(t testing.TB, path ...string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func wantWords(t testing.TB, name, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			t.Errorf("%s lacks %q:\n%.3000s", name, word, text)
		}
	}
}

func TestCompareClusters(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		const never, hostile = "9223372036854775807", "<script>|[x](y)\033[2J"
		a, b := newFakeCluster(t, 1, "a"), newFakeCluster(t, 3, "b")
		a.describe(false, map[string]string{"flush.messages": never, "flush.ms": never, "min.insync.replicas": "2",
			"compression.type": hostile, "retention.ms": "1"})
		b.describe(true, map[string]string{"flush.messages": never, "flush.ms": never, "min.insync.replicas": "0",
			"compression.type": "producer"})
		var produced atomic.Int64
		b.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
			produced.Add(1)
			return nil, nil, false
		})
		opt, cfg, syncs := clusterComparison(t, a.endpoint(), b.endpoint())
		toB := map[int]int64{} // produce requests to B, by the number of valid blocks
		cfg.Judge = afterBlocks(2, func(blocks int) {
			if _, seen := toB[blocks]; !seen {
				toB[blocks] = produced.Load()
			}
		})
		v, err := compare.Run(t.Context(), opt, cfg)
		if err != nil || v.Verdict != gate.Inconclusive || v.Text != "B was seen often enough" || v.Blocks != 2 {
			t.Fatalf("%+v, %v", v, err)
		}
		if toB[0] != 0 || toB[1] == 0 || toB[2] != toB[1] || *syncs < 8 {
			t.Errorf("requests to B after each block: %v (the second block is the control); %d syncs", toB, *syncs)
		}
		a.wantOnlyOrders()
		b.wantOnlyOrders()
		lines := []string{"not equal: brokers (A: 1; B: 3)", "not equal: replicas (A: 1; B: 3)",
			"not equal: flushing (A: acknowledges without a sync; B: syncs before it acknowledges)",
			"unknown: retention.ms (A: 1; B: unknown)", "unknown: segment.bytes (A: unknown; B: unknown)",
			"equal: min.insync.replicas, quotas, TLS"}
		first, _, _ := strings.Cut(opt.Err.(*strings.Builder).String(), `"name":"block`)
		out, dir := opt.Out.(*strings.Builder).String(), filepath.Join(opt.Results, v.Result)
		summary, page := readText(t, opt.Results, conclusion.SummaryFile), reporttest.DrawnReport(t.T, dir, "")
		wantWords(t, "the output before the first run", first, lines...)
		wantWords(t, "the output", out,
			append(lines, "control: A differs from itself", "not loaded until they were steady")...)
		wantWords(t, "the summary", summary, append(lines, "| metric | A | B |")...)
		wantWords(t, "the report", page, "Is cluster B worse than cluster A?", "Settings not equal", "A vs. A",
			"&lt;script&gt;", "Response time by percentile, A and B")
		wantWords(t, "bench.txt", readText(t, dir, record.BenchFile), "/arm=A/", "/arm=B/", "/arm=null-A2/")
		for _, word := range []string{"\033", "commit", "head ", "base "} {
			if strings.Contains(out+summary, word) {
				t.Errorf("the output or the summary contains %q:\n%s\n%s", word, out, summary)
			}
		}
		if strings.Contains(summary+page, "<script>") {
			t.Error("text from a broker became markup")
		}
	})
}

// Each kind of trouble ends the comparison after its first block. That block is kept, and the topics are deleted.
func TestClustersInTrouble(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		throttle := func(b fakeCluster, _ context.CancelFunc) {
			var requests atomic.Int64
			b.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
				b.KeepControl()
				resp := req.ResponseKind().(*kmsg.FetchResponse)
				resp.ThrottleMillis = 20
				return resp, nil, requests.Add(1)%2 == 1
			})
		}
		for says, cause := range map[string]func(b fakeCluster, cancel context.CancelFunc){
			"cluster B throttled the load": throttle,
			"cluster B lost a broker: broker 1 is missing from the metadata": func(b fakeCluster,
				_ context.CancelFunc) {
				if err := b.RemoveNode(1); err != nil {
					t.Error(err)
				}
			},
			"cut short after 1 blocks": func(_ fakeCluster, cancel context.CancelFunc) { cancel() },
		} {
			a, b := newFakeCluster(t, 1, "a"), newFakeCluster(t, 3, "b")
			opt, cfg, _ := clusterComparison(t, a.endpoint(), b.endpoint())
			for rule := compare.LoadRule(nil, cfg.Looks, true); rule.Slot(cfg.Seed, 0, 0).AA ||
				rule.Slot(cfg.Seed, 1, 0).AA; {
				cfg.Seed++
			}
			ctx, cancel := context.WithCancel(t.Context())
			caused := false
			cfg.Judge = afterBlocks(20, func(blocks int) {
				if blocks == 1 && !caused {
					caused = true
					cause(b, cancel)
				}
			})
			v, err := compare.Run(ctx, opt, cfg)
			ledgers, verdicts := left(&opt)
			if ctx.Err() != nil {
				if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "the measurements are in") ||
					verdicts != 0 {
					t.Errorf("%s: %v, %d verdict files", says, err, verdicts)
				}
			} else if err != nil || v.Verdict != gate.Unmeasurable || verdicts != 3 {
				t.Errorf("%s: %+v, %v, %d verdict files", says, v, err, verdicts)
			}
			cancel()
			results, err := record.List(opt.Results)
			if err != nil || len(results) != 1 || results[0].Err != nil || ledgers != 0 {
				t.Fatalf("%s: %+v, %v, %d ledgers", says, results, err, ledgers)
			}
			if run := results[0].Run; !strings.Contains(run.Verdict.Text, says) ||
				len(run.Arm("B").Values("client_cpu")) < 2 {
				t.Errorf("%s: %+v", says, run)
			}
			a.wantOnlyOrders()
			b.wantOnlyOrders()
		}
	})
}

func TestSwitchRestoresTheSetting(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		for _, failAt := range []int{0, 4} { // the number of the call that fails
			a, log := newFakeCluster(t, 1, "a"), filepath.Join(t.TempDir(), "calls")
			opt, cfg, _ := clusterComparison(t, a.endpoint(), anybroker.Endpoint{})
			t.Setenv("CALLS", log)
			cfg.Clusters.Load.Topic = "mine"
			cfg.Clusters.Switch = fmt.Sprintf(`f() { [ "$DYNO_TOPICS" = mine ]; printf "$1" >> "$CALLS"
			[ $(wc -c < "$CALLS") != %d ] || { echo no luck; exit 7; }; }; f`, failAt)
			ctx, cancel := context.WithCancel(t.Context())
			cfg.Judge = afterBlocks(20, func(blocks int) {
				if blocks == 1 {
					cancel()
				}
			})
			_, err := compare.Run(ctx, opt, cfg)
			cancel()
			calls := readText(t, log)
			if failAt > 0 {
				wantWords(t, "the error", fmt.Sprint(err), "the switch command failed", "exit status 7", "no luck")
			} else if !errors.Is(err, context.Canceled) || !strings.Contains(calls[2:], "abba") &&
				!strings.Contains(calls[2:], "baab") {
				t.Errorf("%v after the calls %s", err, calls)
			}
			if !strings.HasPrefix(calls, "ab") || !strings.HasSuffix(calls, "a") || failAt > 0 &&
				len(calls) != failAt+1 {
				t.Errorf("calls: %s", calls)
			}
			a.wantOnlyOrders()
		}
	})
}

func TestClustersThatCannotBeCompared(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		a, b := newFakeCluster(t, 1, "a"), newFakeCluster(t, 1, "b")
		for says, change := range map[string]func(*compare.Comparison){
			"topic orders already exists": func(c *compare.Comparison) {
				c.Clusters.Load.Topic = "new,orders"
			},
			"burst period 1m0s must divide": func(c *compare.Comparison) {
				c.Clusters.Load = loadgen.Config{Rate: 1}
				c.Clusters.Load.Profile = loadgen.Profile{Arrivals: loadgen.Burst, BurstPeriod: time.Minute}
			},
			"3 replicas":                 func(c *compare.Comparison) { c.Clusters.Load.RF = 3 },
			"cluster B: connect to":      func(c *compare.Comparison) { c.Clusters.B = hangsUp(t) },
			"either cluster B":           func(c *compare.Comparison) { c.Clusters.Switch = "true" },
			"either commits or clusters": func(c *compare.Comparison) { c.Base = "main" },
			"only to commits of dyno":    func(c *compare.Comparison) { c.Micro = true },
			"cannot build a backlog":     func(c *compare.Comparison) { c.Clusters.Load.Backlog = 1 },
			"--settle 0 skips": func(c *compare.Comparison) {
				c.Clusters.Settle = time.Second
			},
			"choose more --blocks":                       func(c *compare.Comparison) { c.Looks = []int{3} },
			"choose from records_per_s, response_p99_ms": func(c *compare.Comparison) { c.Metric = "broker_cpu" },
			"acks 0 measures nothing": func(c *compare.Comparison) {
				c.Clusters.Load = loadgen.Config{Rate: 1, Acks: loadgen.AcksNone}
			},
		} {
			opt, cfg, _ := clusterComparison(t, a.endpoint(), b.endpoint())
			change(&cfg)
			_, err := compare.Run(t.Context(), opt, cfg)
			if ledgers, verdicts := left(&opt); err == nil || !strings.Contains(err.Error(), says) ||
				ledgers+verdicts > 0 ||
				errors.Is(err, process.ErrUsage) == (says == "3 replicas" || says == "cluster B: connect to") {
				t.Errorf("%s: %v; %d ledgers, %d verdict files", says, err, ledgers, verdicts)
			}
			a.wantOnlyOrders()
			b.wantOnlyOrders()
		}
	})
}

// A controller that times out does not say whether the topic exists. The user's topic must survive.
func TestExistingTopicSurvivesATimeout(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		a, b := newFakeCluster(t, 1, "a"), newFakeCluster(t, 1, "b")
		a.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.RequestTimedOut, Count: -1})
		opt, cfg, _ := clusterComparison(t, a.endpoint(), b.endpoint())
		cfg.Clusters.Load.Topic = "orders"
		if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) {
			t.Error(err)
		}
		a.wantOnlyOrders()
	})
}

// hangsUp returns a cluster that closes every connection without an answer.
func hangsUp(t *simtest.T) anybroker.Endpoint {
	c := newFakeCluster(t, 1, "closed")
	c.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, errors.New("hang up"), true
	})
	return c.endpoint()
}

// TestLongClustersSettle loads one cluster as both sides until it is steady, which takes at least 15 s for each side.
func TestLongClustersSettle(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	simtest.Run(t, func(t *simtest.T) {
		a := newFakeCluster(t, 1, "a")
		opt, cfg, _ := clusterComparison(t, a.endpoint(), a.endpoint())
		cfg.Clusters.Settle, cfg.Clusters.Load.Topic = 18*time.Second, "mine"
		cfg.Clusters.Load.Capacity = 1e6 // the capacity probe needs a real socket
		v, err := compare.Run(t.Context(), opt, cfg)
		if err != nil || len(v.Clusters.Settled) != 2 || v.Clusters.Settled[1].Seconds < 14 || v.Blocks != 2 {
			t.Fatalf("%+v, %v", v, err)
		}
		wantWords(t, "the output", opt.Out.(*strings.Builder).String(), "settling: A was ", "steady after ")
		a.wantOnlyOrders()
	})
}

// The sequential form has no A/A blocks, so both clusters get the load of every block.
func TestCompareClustersSequentially(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		a, b := newFakeCluster(t, 1, "a"), newFakeCluster(t, 1, "b")
		opt, cfg, _ := clusterComparison(t, a.endpoint(), b.endpoint())
		judge := cfg.Judge
		cfg.Looks, cfg.Judge = nil, func(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
			if r.Sequential == nil || !r.Control ||
				slices.ContainsFunc(e.Blocks, func(b gate.Block) bool { return b.AA }) {
				t.Errorf("the rule is %+v, want a sequential rule with a control but no A/A blocks", r)
			}
			return judge(r, e)
		}
		if v, err := compare.Run(t.Context(), opt, cfg); err != nil || v.Verdict != gate.Inconclusive || v.Blocks != 2 {
			t.Fatalf("%+v, %v", v, err)
		}
		a.wantOnlyOrders()
		b.wantOnlyOrders()
	})
}
