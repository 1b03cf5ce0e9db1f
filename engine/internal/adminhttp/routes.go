package adminhttp

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"regexp"
	"runtime"
	"strconv"
	"time"

	"github.com/felixge/fgprof"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"dyno/engine/internal/checksum"
	"dyno/engine/internal/diagnosis"
	"dyno/engine/internal/lifecycle"
	"dyno/internal/access"
	"dyno/wal"
)

// route is one HTTP route, with the operation on the cluster that a client needs if authorization is on.
type route struct {
	pattern string
	needs   access.Operation
	handler http.HandlerFunc
}

// routes lists all routes. A user who may only describe the cluster sees its state, but no record, no checksum of
// records and no profile.
func (s *Server) routes() []route {
	const read, change = access.Describe, access.Alter
	return []route{
		{"GET /healthz", anyone, s.probe(s.Life.Err)},
		{"GET /readyz", anyone, s.probe(s.Ready)},
		{"GET /{$}", read, func(w http.ResponseWriter, r *http.Request) {
			diagnosis.WritePage(w, s.Health(), r.FormValue("q"), isSet(r, "all"))
		}},
		{"GET /cluster/health", read, func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, s.Health()) }},
		{"GET /metrics", read, s.metricsHandler().ServeHTTP},
		{"GET /status", read, s.started((*Parts).status)},
		{"GET /cluster", read, s.started((*Parts).cluster)},
		{"GET /checksum", change, s.started((*Parts).checksum)},
		{"POST /cluster/move", change, withTimeout(s.started(onPartition((*Parts).move)))},
		{"POST /cluster/transfer", change, withTimeout(s.started(onPartition((*Parts).transfer)))},
		{"POST /cluster/upgrade", change, withTimeout(s.started((*Parts).upgrade))},
		{"POST /cluster/rebalance", change, withTimeout(s.started((*Parts).rebalance))},
		{"POST /cluster/recover", change, withTimeout(s.forceRecover)},
		{"POST /cluster/add-node", change, withTimeout(s.started(onNode(s.Members.AddNode)))},
		{"POST /cluster/remove-node", change, withTimeout(s.started(onNode(s.Members.RemoveNode)))},
		{"/debug/pprof/", change, pprof.Index},
		{"/debug/pprof/mutex", change, whileSampling(pprof.Handler("mutex"), func(on bool) {
			runtime.SetMutexProfileFraction(rate(on, mutexFraction))
		})},
		{"/debug/pprof/block", change, whileSampling(pprof.Handler("block"), func(on bool) {
			runtime.SetBlockProfileRate(rate(on, blockRateNS))
		})},
		{"/debug/pprof/cmdline", change, pprof.Cmdline},
		{"/debug/pprof/profile", change, pprof.Profile},
		{"/debug/pprof/symbol", change, pprof.Symbol},
		{"/debug/pprof/trace", change, pprof.Trace},
		{"/debug/fgprof", change, fgprof.Handler().ServeHTTP},
		{"POST /debug/flight/start", change, s.flightStart},
		{"GET /debug/flight", change, s.flightDump},
	}
}

func (s *Server) mux() *http.ServeMux {
	mux := http.NewServeMux()
	for _, r := range s.routes() {
		mux.Handle(r.pattern, s.guarded(r.needs, r.handler))
	}
	return mux
}

// handler is an HTTP handler that can run only after all components of the node have started.
type handler func(*Parts, http.ResponseWriter, *http.Request)

// started returns a handler that calls h once the node has started. Until then it responds with the startup progress.
func (s *Server) started(h handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := s.Life.Ready() // must be read before s.parts, which is set before the node becomes ready
		if parts := s.parts.Load(); parts != nil {
			h(parts, w, r)
		} else {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}

// The responses of /healthz and /readyz identify the responding node in these headers.
const (
	HeaderNode    = "Dyno-Node"
	HeaderCluster = "Dyno-Cluster"
)

// probe returns a handler that answers with the node's identity and the result of the check function.
func (s *Server) probe(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(HeaderNode, strconv.Itoa(int(s.Dir.Node)))
		w.Header().Set(HeaderCluster, s.Dir.ClusterID)
		writeOK(w, check(), http.StatusServiceUnavailable)
	}
}

// Ready returns the answer of /readyz, which the status and the node's log repeat.
func (s *Server) Ready() error {
	if err := s.Life.Ready(); err != nil {
		return err
	}
	n := s.parts.Load()
	if err := CheckDisk(n.Storage.WAL); err != nil {
		return fmt.Errorf("%w: %w", lifecycle.ErrNotReady, err)
	}
	if err := n.Readiness.Check(); err != nil {
		return fmt.Errorf("%w%s", err, s.Life.Obstacles())
	}
	return nil
}

// stalledAfter is how long a write or a sync may take before the node is not ready.
const stalledAfter = 5 * time.Second

// CheckDisk returns an error while the WAL's disk does not respond. Waiting for room on a full disk does not count.
func CheckDisk(log *wal.Log) error {
	if stalled := log.Stalled(); stalled >= stalledAfter && !log.Full() {
		return fmt.Errorf("the disk has not responded for %v", stalled.Round(time.Second))
	}
	return nil
}

func (n *Parts) status(w http.ResponseWriter, _ *http.Request)  { writeJSON(w, n.Status()) }
func (n *Parts) cluster(w http.ResponseWriter, _ *http.Request) { writeJSON(w, n.ClusterStatus()) }

func (n *Parts) checksum(w http.ResponseWriter, r *http.Request) {
	checksum.Handler{Node: n.Dir.Node, Replicas: n.Replicas, Repairer: n.Repairer}.ServeHTTP(w, r)
}

// mutexWait selects go_sync_mutex_wait_total_seconds_total, the time that goroutines have waited for a mutex.
var mutexWait = collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sync/mutex/wait/total:seconds$`)}

// metricsHandler returns the handler of GET /metrics.
func (s *Server) metricsHandler() http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(serverCollector{s}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewGoCollector(
			collectors.WithGoCollectorRuntimeMetrics(collectors.MetricsGC, collectors.MetricsScheduler, mutexWait)))
	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{})
}

// Collector returns the Prometheus collector for the counters of a node that has started.
func (n *Parts) Collector() prometheus.Collector { return &collector{n} }
