package loadgen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"dyno/internal/httplimit"
)

// Metrics serves the Prometheus metrics of a running load. The number of series grows only with the number of brokers.
type Metrics struct {
	listener net.Listener
	server   *http.Server
	serving  sync.WaitGroup
	latest   atomic.Pointer[[]prometheus.Metric]
}

// ServeMetrics listens on host:port, or on a port of the loopback interface if the address has no host. The caller
// passes each Second to Observe, and must call Close. Errors wrap ErrUsage.
func ServeMetrics(address string) (*Metrics, error) {
	if port := strings.TrimPrefix(address, ":"); !strings.Contains(port, ":") {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, usage("cannot serve the metrics: %w; choose another address with --metrics", err)
	}
	m := &Metrics{listener: listener}
	registry := prometheus.NewRegistry()
	mux := http.NewServeMux()
	registry.MustRegister(latestMetrics{m}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: scrapesMax}))
	m.server = httplimit.NewServer(mux)
	m.server.WriteTimeout = scrapeTimeout
	m.serving.Go(func() { _ = m.server.Serve(listener) }) // returns when Close is called
	return m, nil
}

const scrapesMax, scrapeTimeout = 4, 10 * time.Second

// URL returns where the metrics are served.
func (m *Metrics) URL() string { return fmt.Sprintf("http://%s/metrics", m.listener.Addr()) }

// Close stops serving.
func (m *Metrics) Close() error {
	err := m.server.Close()
	m.serving.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// latestMetrics is a collector that describes no metrics in advance.
type latestMetrics struct{ *Metrics }

func (latestMetrics) Describe(chan<- *prometheus.Desc) {}

func (c latestMetrics) Collect(out chan<- prometheus.Metric) {
	if list := c.latest.Load(); list != nil {
		for _, metric := range *list {
			out <- metric
		}
	}
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("dyno_load_"+name, help, labels, nil)
}

var (
	sentDesc     = describe("sent_records_total", "Records passed to the clients.")
	outcomeDesc  = describe("answered_records_total", "Records by outcome: acked, failed or unknown.", "outcome")
	bytesDesc    = describe("acked_bytes_total", "Bytes of the keys and values of acknowledged records.")
	consumedDesc = describe("consumed_records_total", "Records that the consumers received, summed over all groups.")
	lagDesc      = describe("lag_records", "Acknowledged records that are unread, summed over all groups.")
	silenceDesc  = describe("silence_seconds", "The age of the oldest record without a response, in whole seconds.")
	durationDesc = describe("duration_seconds", "Latencies of the records of the timed window.", "series")
	verifiedDesc = describe("verified_records_total", "Intact records that the live verification has read.")
	faultsDesc   = describe("faulty_records", "Records in which the live verification has found a fault so far.",
		"kind")

	brokerAckedDesc  = describe("broker_acked_records_total", "Acknowledged records of the timed window.", "broker")
	brokerErrorsDesc = describe("broker_errors_total", "Failed records, retried batches and failed connections.",
		"broker")
	brokerTimeDesc = describe("broker_service_seconds", "Service times of the timed window.", "broker")
)

// Observe publishes the state of the load after a second.
func (m *Metrics) Observe(sec *Second) {
	s := sec.s
	sum := &s.tally.sum
	totals := s.crew.totals()
	var list []prometheus.Metric
	add := func(kind prometheus.ValueType, desc *prometheus.Desc, v int64, labels ...string) {
		list = append(list, prometheus.MustNewConstMetric(desc, kind, float64(v), labels...))
	}
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	add(counter, sentDesc, totals.Sent)
	add(counter, bytesDesc, sum.Bytes)
	add(gauge, silenceDesc, int64(sec.Silence.Seconds()))
	for outcome, n := range map[string]int64{"acked": sum.Acked, "failed": sum.Failed, "unknown": sum.Unknown} {
		add(counter, outcomeDesc, n, outcome)
	}
	kinds := measuredSeries(s.cfg)
	if s.cfg.Consumers > 0 {
		add(counter, consumedDesc, sum.Consumed)
		add(gauge, lagDesc, s.lag())
		kinds = append(kinds, seriesE2E)
	}
	for _, kind := range kinds {
		list = append(list, bucketed(durationDesc, s.tally.total[kind], seriesNames[kind]))
	}
	if s.cfg.VerifyLive {
		f := totals.Found
		add(counter, verifiedDesc, f.Read)
		lost := f.Truncated + max(0, f.Gaps-sum.Failed-sum.Unknown-sum.Uncommitted-f.Corrupted)
		for kind, n := range map[string]int64{"lost": lost, "duplicated": f.Duplicated, "reordered": f.Reordered,
			"corrupted": f.Corrupted} {
			add(gauge, faultsDesc, n, kind)
		}
	}
	for id, b := range s.tally.brokers {
		broker := strconv.Itoa(int(id))
		add(counter, brokerAckedDesc, b.Acked, broker)
		add(counter, brokerErrorsDesc, s.events.errors[id], broker)
		if s.cfg.Acks != AcksNone {
			list = append(list, bucketed(brokerTimeDesc, b.Service.h, broker))
		}
	}
	m.latest.Store(&list)
}

// latencyBuckets holds the upper bounds of the buckets, in seconds.
var latencyBuckets = []float64{0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 60}

func bucketed(desc *prometheus.Desc, h *hdr.Histogram, label string) prometheus.Metric {
	buckets, bars := map[float64]uint64{}, h.Distribution()
	var below uint64
	for _, bound := range latencyBuckets {
		for ; len(bars) > 0 && float64(bars[0].From) <= bound*1e9; bars = bars[1:] {
			below += uint64(bars[0].Count)
		}
		buckets[bound] = below
	}
	count := h.TotalCount()
	return prometheus.MustNewConstHistogram(desc, uint64(count), h.Mean()*float64(count)/1e9, buckets, label)
}
