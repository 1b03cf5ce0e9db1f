package compat_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/check/compat"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// start starts a cluster on in-memory disks, with each node in its own site, and creates a topic with one partition. It
// returns the nodes and a client.
func start(t *simtest.T, count int, changes ...func(*engine.Config)) ([]*engine.Node, *kgo.Client) {
	t.Helper()
	var peers []engine.Peer
	for i := range count {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: t.FreeAddr()})
	}
	nodes := make([]*engine.Node, count)
	var opening sync.WaitGroup
	for i, peer := range peers {
		opening.Go(func() { // Open blocks until a majority is running
			cfg := engine.Config{
				DataDir: "d", FS: vfs.NewMem(1), Network: &t.Net, KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0",
				WAL: engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 1 << 30}, Log: slog.New(slog.DiscardHandler),
			}
			if count > 1 {
				cfg.RaftAddr, cfg.Peers, cfg.Rack = peer.Raft, peers, fmt.Sprintf("site%d/a", peer.Node)
				cfg.Gossip.NewsInterval = 20 * time.Millisecond // a stopping node waits for one gossip round
			}
			for _, change := range changes {
				change(&cfg)
			}
			err := engine.Format(cfg.FS, "d", "promises", peer.Node)
			if err == nil {
				nodes[i], err = engine.Open(cfg)
			}
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() {
				if err := nodes[i].Close(); err != nil {
					t.Error(err)
				}
			})
		})
	}
	if opening.Wait(); t.Failed() {
		t.FailNow()
	}
	await(t, "the first node knows all nodes", func() bool { return len(nodes[0].ClusterStatus().Brokers) == count })
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes[0].KafkaAddr()), kgo.Dialer(t.Net.DialContext),
		kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, int16(count), nil, "t"); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return nodes, client
}

func await(t testing.TB, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for tick := time.Tick(20 * time.Millisecond); !done(); {
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// routes are requests to the admin address. Some lack required parameters on purpose. Each must return the same status
// code as before.
var routes = []string{
	"GET /metrics", "GET /healthz", "GET /readyz", "GET /status", "GET /cluster", "GET /checksum?topic=t&partition=0",
	"GET /", "GET /cluster/health", "POST /cluster/move", "POST /cluster/transfer", "POST /cluster/upgrade",
	"POST /cluster/rebalance?dry=true", "POST /cluster/rebalance?cancel=true", "POST /cluster/rebalance?empty=x",
	"POST /cluster/recover?lost=x", "POST /cluster/recover?lost=1&dry=true",
	"POST /cluster/add-node", "POST /cluster/remove-node", "POST /cluster/remove-node?node=9",
	"GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/pprof/goroutine",
	"GET /debug/pprof/mutex", "GET /debug/pprof/block",
	"GET /debug/pprof/cmdline", "GET /debug/pprof/profile?seconds=1",
	"GET /debug/pprof/symbol", "GET /debug/pprof/trace?seconds=0.01",
	"GET /debug/fgprof?seconds=1", "GET /debug/flight", "POST /debug/flight/start", "GET /debug/flight?second=1",
}

// TestRoutes checks the status code of every admin route.
func TestRoutes(t *testing.T) {
	realClock := simtest.RealClock(t)
	nodes, _ := start(realClock, 1)
	var pages []string
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		status, _ := ask(realClock, method, "http://"+nodes[0].AdminAddr()+path)
		pages = append(pages, fmt.Sprint(route, " ", status))
	}
	compat.Keeps(t, "routes.txt", pages)
}

var (
	metric   = regexp.MustCompile(`(?m)^# TYPE (dyno_\S+ \S+)$`)
	labelled = regexp.MustCompile(`(?m)^dyno_\w+\{.*\}`)
	// varying matches the values of labels that depend on the cluster or on its clients.
	varying = regexp.MustCompile(`(peer|site|api|code|closed_total\{reason)="[^"]*"`)
)

// TestMetrics checks that the nodes still export every metric, with the same type and labels.
func TestMetrics(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		nodes, client := start(t, 3)
		// An error code has no sample until it has occurred.
		req := kmsg.NewPtrListOffsetsRequest()
		absent := []kmsg.ListOffsetsRequestTopicPartition{{Partition: 9}}
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: absent}}
		if _, err := client.SeedBrokers()[0].Request(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		client.Close() // likewise, a close reason has no sample until a connection is closed
		variant, _ := start(t, 1, func(c *engine.Config) {
			c.Experiment.OnlyToMeasure, c.Experiment.Lock = true, "mutex"
		})
		nodes = slices.Concat(nodes, variant)
		var list []string
		await(t, "a leader has measured the lag of its followers, and a connection is closed", func() bool {
			for _, n := range nodes {
				_, body := ask(t, http.MethodGet, "http://"+n.AdminAddr()+"/metrics")
				for _, m := range metric.FindAllStringSubmatch(body, -1) {
					list = append(list, m[1])
				}
				for _, sample := range labelled.FindAllString(body, -1) {
					list = append(list, varying.ReplaceAllString(sample, "$1"))
				}
			}
			return slices.Contains(list, "dyno_replica_lag_entries_max gauge") &&
				slices.Contains(list, "dyno_kafka_connections_closed_total counter") &&
				slices.Contains(list, "dyno_site_lag_entries_max gauge")
		})
		compat.Keeps(t.T, "metrics.txt", list)
	})
}

func ask(t *simtest.T, method, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := (&http.Transport{DialContext: t.Net.DialContext, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

var sample = regexp.MustCompile(`(?m)^([a-z_]+)[{ ]`)

// TestLoadFiles checks that a load still writes every output file, with all its metrics, columns and fields.
func TestLoadFiles(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		nodes, _ := start(t, 1)
		r, err := loadgen.Run(t.Context(), loadgen.Config{
			Brokers: []string{nodes[0].KafkaAddr()}, Topic: "load", Create: true, Partitions: 1, RF: 1,
			Records: 100, Consumers: 1, Verify: true, Capacity: 1e6,
		})
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := r.WriteDir(dir); err != nil {
			t.Fatal(err)
		}
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		var list []string
		for _, f := range files {
			list = append(list, f.Name())
			text, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			switch filepath.Ext(f.Name()) {
			case ".prom":
				for _, m := range sample.FindAllStringSubmatch(string(text), -1) {
					list = append(list, f.Name()+": "+m[1])
				}
			case ".csv":
				head, _, _ := strings.Cut(string(text), "\n")
				for column := range strings.SplitSeq(head, ",") {
					list = append(list, f.Name()+": "+column)
				}
			case ".jsonl":
				for lines := json.NewDecoder(bytes.NewReader(text)); lines.More(); {
					var line any
					if err := lines.Decode(&line); err != nil {
						t.Fatal(err)
					}
					list = append(list, compat.Fields(f.Name(), line)...)
				}
			}
		}
		compat.Keeps(t.T, "load.txt", list)
	})
}

// TestKafka checks that every version of every Kafka API is still supported, and that every broker, topic and group
// config keeps its name and default.
func TestKafka(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		_, client := start(t, 1)
		compat.Keeps(t.T, "kafka.txt", apis(t, client))
		compat.Keeps(t.T, "configs.txt", configs(t, client))
	})
}

func apis(t testing.TB, client *kgo.Client) (list []string) {
	t.Helper()
	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range resp.ApiKeys {
		for v := k.MinVersion; v <= k.MaxVersion; v++ {
			list = append(list, fmt.Sprintf("%s v%d", kmsg.NameForKey(k.ApiKey), v))
		}
	}
	return list
}

func configs(t testing.TB, client *kgo.Client) (list []string) {
	t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"},
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"},
	}
	resp, err := req.RequestWith(context.Background(), client)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range resp.Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			t.Fatal(err)
		}
		for _, c := range r.Configs {
			line := fmt.Sprintf("%s %s", strings.ToLower(r.ResourceType.String()), c.Name)
			if c.Source == kmsg.ConfigSourceDefaultConfig && c.Value != nil {
				line += "=" + *c.Value
			}
			list = append(list, line)
		}
	}
	return list
}
