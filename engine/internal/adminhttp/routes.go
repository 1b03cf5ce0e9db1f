package adminhttp

import (
	"net/http"
	"net/http/pprof"
	"regexp"
	"runtime"
	"strconv"

	"github.com/felixge/fgprof"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", s.probe(s.Life.Err))
	mux.HandleFunc("GET /readyz", s.probe(s.ready))
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { writePage(w, r, s.Health()) })
	mux.HandleFunc("GET /cluster/health", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, s.Health()) })
	mux.Handle("GET /metrics", s.metricsHandler())
	mux.HandleFunc("GET /status", s.started((*Parts).status))
	mux.HandleFunc("GET /cluster", s.started((*Parts).cluster))
	mux.HandleFunc("GET /checksum", s.started((*Parts).checksum))
	mux.HandleFunc("POST /cluster/move", withTimeout(s.started(onPartition((*Parts).move))))
	mux.HandleFunc("POST /cluster/transfer", withTimeout(s.started(onPartition((*Parts).transfer))))
	mux.HandleFunc("POST /cluster/upgrade", withTimeout(s.started((*Parts).upgrade)))
	mux.HandleFunc("POST /cluster/rebalance", withTimeout(s.started((*Parts).rebalance)))
	mux.HandleFunc("POST /cluster/recover", withTimeout(s.forceRecover))
	mux.HandleFunc("POST /cluster/add-node", withTimeout(s.started(onNode(s.Members.AddNode))))
	mux.HandleFunc("POST /cluster/remove-node", withTimeout(s.started(onNode(s.Members.RemoveNode))))
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/mutex", whileSampling(pprof.Handler("mutex"), func(on bool) {
		runtime.SetMutexProfileFraction(rate(on, mutexFraction))
	}))
	mux.HandleFunc("/debug/pprof/block", whileSampling(pprof.Handler("block"), func(on bool) {
		runtime.SetBlockProfileRate(rate(on, blockRateNS))
	}))
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	mux.Handle("/debug/fgprof", fgprof.Handler())
	mux.HandleFunc("POST /debug/flight/start", s.flightStart)
	mux.HandleFunc("GET /debug/flight", s.flightDump)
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

func (s *Server) ready() error {
	if err := s.Life.Ready(); err != nil {
		return err
	}
	return s.parts.Load().Readiness.Check()
}

func (n *Parts) status(w http.ResponseWriter, _ *http.Request)  { writeJSON(w, n.Status()) }
func (n *Parts) cluster(w http.ResponseWriter, _ *http.Request) { writeJSON(w, n.ClusterStatus()) }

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
