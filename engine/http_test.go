package engine

import (
	"bufio"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// get requests a page from the admin address and returns the status and body.
func (b *testNode) get(page string) (int, string) {
	b.t.Helper()
	return fetchPage(b.t, http.MethodGet, b.node.AdminAddr(), page)
}

var sampleLine = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{[a-z]+="[^"]*"(,[a-z]+="[^"]*")*\})? (\S+)$`)

// metrics returns the samples of /metrics by name and labels. It checks that each line is in the Prometheus text format
// and that each sample follows its TYPE line.
func (b *testNode) metrics() map[string]float64 {
	b.t.Helper()
	code, body := b.get("/metrics")
	if code != http.StatusOK {
		b.t.Fatalf("/metrics: %d\n%s", code, body)
	}
	out, typed := map[string]float64{}, map[string]bool{}
	for sc := bufio.NewScanner(strings.NewReader(body)); sc.Scan(); {
		line := sc.Text()
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok {
			typed[strings.Fields(rest)[0]] = true
			continue
		}
		if strings.HasPrefix(line, "# HELP ") {
			continue
		}
		m := sampleLine.FindStringSubmatch(line)
		if m == nil {
			b.t.Fatalf("/metrics: not a sample: %q", line)
		}
		v, err := strconv.ParseFloat(m[4], 64)
		family := m[1] // a summary's or histogram's samples have suffixes of their own
		for _, suffix := range []string{"_sum", "_count", "_bucket"} {
			family = strings.TrimSuffix(family, suffix)
		}
		if err != nil || !typed[m[1]] && !typed[family] {
			b.t.Fatalf("/metrics: %q: %v, typed %v", line, err, typed[m[1]])
		}
		out[m[1]+m[2]] = v
	}
	return out
}

func TestHTTPMetrics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("m", 3)
		before := b.metrics()
		b.produce("m", 0, "a")
		b.produce("m", 1, "b")
		_ = b.rawProduce(b.client(byName()), "m", 77, testBatch(1, 10)) // an error to count
		after := b.metrics()
		for _, name := range []string{
			"dyno_kafka_batches_total", "dyno_raft_proposed_entries_total", "dyno_wal_fdatasyncs_total",
			"dyno_wal_records_total",
			`dyno_kafka_requests_total{api="Produce"}`, `dyno_kafka_errors_total{code="3"}`,
			"dyno_kafka_received_bytes_total", "dyno_wal_written_bytes_total",
		} {
			if after[name] <= before[name] {
				t.Errorf("%s went from %v to %v", name, before[name], after[name])
			}
		}
		if after["dyno_partitions"] != 3 || after[`dyno_raft_groups{role="leader"}`] != 4 ||
			after["dyno_wal_streams"] != 4 {
			t.Errorf("partitions %v, leaders %v, streams %v; want 3, 4, 4",
				after["dyno_partitions"], after[`dyno_raft_groups{role="leader"}`], after["dyno_wal_streams"])
		}
		if got := after["dyno_kafka_batches_total"] - before["dyno_kafka_batches_total"]; got != 2 {
			t.Errorf("counted %v batches, want 2", got)
		}
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(b.node.pages.Collector())
		families, err := reg.Gather()
		if err != nil {
			t.Error(err)
		}
		for _, f := range families { // exactly the counters end in _total, and every metric has help text
			if strings.HasSuffix(f.GetName(), "_total") != (f.GetType().String() == "COUNTER") || f.GetHelp() == "" {
				t.Errorf("%s is a %v, help %q", f.GetName(), f.GetType(), f.GetHelp())
			}
		}
		racks := []string{"a/1", "a/2", "b/1"} // a cluster adds the peer and site metrics
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
		until(t, "the first round has ended", func() bool {
			maps.Copy(after, (&testNode{t: t, node: c.nodes[0]}).metrics())
			_, ok := after[`dyno_site_lag_entries_max{site="b"}`]
			return ok
		})
		checkDocumentedMetrics(t, after)
	})
}

// checkDocumentedMetrics checks that page contains every metric that ARCHITECTURE.md or docs/cluster.md mentions.
func checkDocumentedMetrics(t *testing.T, page map[string]float64) {
	t.Helper()
	have := map[string]bool{}
	for name := range page {
		have[strings.SplitN(name, "{", 2)[0]] = true
	}
	names := 0
	for _, doc := range []string{"../ARCHITECTURE.md", "../docs/cluster.md"} {
		text, err := os.ReadFile(doc)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile("`dyno_[a-z_]+`").FindAllString(string(text), -1) {
			names++
			if name = strings.Trim(name, "`"); !have[name] {
				t.Errorf("%s mentions %s, which /metrics does not export", doc, name)
			}
		}
	}
	if names < 5 {
		t.Errorf("only %d metrics are documented: does the test still find them?", names)
	}
}

func TestHTTPStatus(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("s", 2)
		b.produce("s", 1, "a", "b")
		for _, page := range []string{"/healthz", "/readyz"} {
			if code, body := b.get(page); code != http.StatusOK || body != "ok\n" {
				t.Errorf("%s: %d %q", page, code, body)
			}
			resp, err := httpClient(t).Get("http://" + b.node.AdminAddr() + page)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			node, cluster := resp.Header.Get(HeaderNode), resp.Header.Get(HeaderCluster)
			if node != "1" || cluster != "bed" {
				t.Errorf("%s reports node %q of cluster %q", page, node, cluster)
			}
		}
		var body string
		var s Status
		until(t, "/status shows the acknowledged records", func() bool {
			// the worker publishes the status after it acknowledges
			var code int
			code, body = b.get("/status")
			s = Status{}
			if err := json.Unmarshal([]byte(body), &s); err != nil || code != http.StatusOK {
				t.Fatalf("/status: %d %v\n%s", code, err, body)
			}
			return len(s.Replicas) == 2 && s.Replicas[1].Applied == s.Replicas[1].Last
		})
		if s.Node != 1 || s.Cluster != "bed" || !s.Ready || s.KafkaAddr != b.node.KafkaAddr() || len(s.Replicas) != 2 {
			t.Errorf("/status: %s", body)
		}
		p := s.Replicas[1]
		if p.Topic != "s" || p.Partition != 1 || p.Role != "leader" || p.HighWatermark != 2 || p.Commit != p.Last {
			t.Errorf("/status: partition %+v", p)
		}
		if code, _ := b.get("/nothing"); code != http.StatusNotFound {
			t.Errorf("/nothing: %d", code)
		}
	})
}

func TestHTTPProfiles(t *testing.T) {
	useRealClock(t)
	b := newTestNode(t)
	for page, want := range map[string]string{
		"/debug/pprof/": "goroutine", "/debug/pprof/goroutine?debug=1": "multiraft", "/debug/pprof/heap": "\x1f\x8b",
		"/debug/pprof/profile?seconds=1": "\x1f\x8b", "/debug/fgprof?seconds=1": "\x1f\x8b",
		"/debug/pprof/mutex": "\x1f\x8b", "/debug/pprof/block": "\x1f\x8b",
	} {
		t.Run(strings.Trim(strings.NewReplacer("/", "_", "?", "_").Replace(page), "_"), func(t *testing.T) {
			t.Parallel()
			if code, body := b.get(page); code != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d, %d bytes, want %q in it", page, code, len(body), want)
			}
		})
	}
}

func TestHTTPFlight(t *testing.T) {
	useRealClock(t)
	b := newTestNode(t)
	if code, body := b.get("/debug/flight"); code != http.StatusConflict || !strings.Contains(body, "start") {
		t.Errorf("dump before the start: %d %q", code, body)
	}
	if code, _ := b.get("/debug/flight/start"); code != http.StatusMethodNotAllowed {
		t.Errorf("start by GET: %d", code)
	}
	for range 2 { // a second start has no effect
		code, body := fetchPage(t, http.MethodPost, b.node.AdminAddr(), "/debug/flight/start")
		if code != http.StatusOK {
			t.Fatalf("start: %d %q", code, body)
		}
	}
	b.topic("f", 1)
	b.produce("f", 0, "a")
	if code, body := b.get("/debug/flight"); code != http.StatusOK || !strings.HasPrefix(body, "go 1.") {
		t.Errorf("dump: %d, begins %.16q, want an execution trace", code, body)
	}
}

// A scrape during startup never gets a partial response.
func TestHTTPDuringStart(t *testing.T) {
	useRealClock(t)
	b := newTestNode(t)
	b.close()
	b.cfg.AdminAddr = freeAddr(t)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for _, page := range []string{"/metrics", "/status"} {
		wg.Go(func() {
			tr := httpClient(t).Transport
			for {
				select {
				case <-stop:
					return
				default:
				}
				req, _ := http.NewRequest(http.MethodGet, "http://"+b.cfg.AdminAddr+page, nil)
				resp, err := tr.RoundTrip(req)
				if err != nil {
					continue // not listening, or closed
				}
				body, err := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				starting := resp.StatusCode == http.StatusServiceUnavailable &&
					strings.Contains(string(body), ErrNotReady.Error())
				if !starting && resp.StatusCode != http.StatusOK || err == nil && len(body) == 0 {
					t.Errorf("%s: %d %q", page, resp.StatusCode, body)
				}
			}
		})
	}
	for range 10 {
		b.open()
		b.close()
	}
	close(stop)
	wg.Wait()
}
