package loadgen

import (
	"fmt"
	"sync"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// The histograms hold nanoseconds, and cover 1 us to 10 min with three significant digits. Each histogram takes about
// 180 KiB and has an error of at most 0.1 %.
const (
	histLow    = 1_000
	histHigh   = 600_000_000_000
	histDigits = 3
)

// series identifies one kind of latency: response, service, delay or end-to-end.
type series int

const (
	seriesResponse series = iota
	seriesService
	seriesDelay
	seriesE2E
	seriesCount
)

var seriesNames = [seriesCount]string{"response", "service", "delay", "e2e"}

func newHist() *hdr.Histogram { return hdr.New(histLow, histHigh, histDigits) }

// epoch holds the measurements that a recorder takes between two swaps of its histograms, normally one second apart.
type epoch struct {
	hist     [seriesCount]*hdr.Histogram // nil for latencies that are not measured
	overflow int64                       // values above histHigh, which are recorded as histHigh
	acked    int64
	bytes    int64 // key and value bytes of acknowledged records
	failed   int64
	unknown  int64
	timed    int64 // acknowledged records of the timed window
	after    int64 // records of the timed window that were acknowledged after it ended
	censored int64 // unacknowledged records whose response time was recorded as a lower bound
	consumed int64
}

func (e *epoch) reset() {
	for _, h := range e.hist {
		if h != nil {
			h.Reset()
		}
	}
	*e = epoch{hist: e.hist}
}

// record adds v to the histogram for one kind of latency, if that kind is measured. It does not allocate.
func (e *epoch) record(s series, v int64) {
	if e.hist[s] == nil {
		return
	}
	if v > histHigh {
		e.overflow++
		v = histHigh
	}
	if e.hist[s].RecordValue(max(v, 0)) != nil {
		panic(fmt.Sprintf("BUG: %s of %d ns outside the histogram", seriesNames[s], v))
	}
}

// censor records a lower bound for the response time of an unacknowledged record, if response times are measured.
func (e *epoch) censor(atLeast int64) {
	if e.hist[seriesResponse] != nil {
		e.censored++
		e.record(seriesResponse, atLeast)
	}
}

// recorder accumulates latencies and counts in two alternating sets of histograms (epochs). Writers record into the
// active epoch under mu. Once a second, the collector goroutine swaps the epochs under mu and then reads the idle epoch
// without the lock. The lock is therefore never held while histograms are merged.
//
// The usual alternative to the mutex is HdrHistogram's lock-free WriterReaderPhaser, but both cost about the same. On
// one machine, the phaser's two sequentially consistent stores took 9.6 ns, and an uncontended Lock and Unlock took 9.8
// ns. A mutex also allows several writers. Closed-loop clients need several writers, because each client runs its
// produce callbacks on its own goroutine.
type recorder struct {
	mu     sync.Mutex
	active *epoch // guarded by mu
	acked  int64  // guarded by mu: records acknowledged since the start of the run
	idle   *epoch // owned by the collector goroutine between swaps
}

// newRecorder returns a recorder for the given kinds of latency.
func newRecorder(which ...series) *recorder {
	r := &recorder{active: &epoch{}, idle: &epoch{}}
	for _, s := range which {
		r.active.hist[s], r.idle.hist[s] = newHist(), newHist()
	}
	return r
}

// swap switches to the other set of histograms, and returns the set that was active. The result is valid until the next
// swap. Only the collector goroutine calls swap.
func (r *recorder) swap() *epoch {
	r.idle.reset()
	r.mu.Lock()
	r.active, r.idle = r.idle, r.active
	r.mu.Unlock()
	return r.idle
}

// interval holds the measurements of all recorders for one second of the run. It is written as one line of
// series.jsonl. Its latencies belong to the records that completed in that second.
type interval struct {
	StartNs      int64      `json:"start_ns"` // on the run's clock; in the file, relative to the start of the run
	EndNs        int64      `json:"end_ns"`
	Warmup       bool       `json:"warmup"`
	Sent         int64      `json:"sent"`
	Acked        int64      `json:"acked"`
	Failed       int64      `json:"failed"`
	Unknown      int64      `json:"unknown"`
	Consumed     int64      `json:"consumed"`
	Backpressure int64      `json:"backpressure"`
	Lag          *int64     `json:"lag,omitempty"` // acknowledged records that the live consumers have yet to read
	Response     *Quantiles `json:"response_ns"`
	Service      *Quantiles `json:"service_ns"`
	Delay        *Quantiles `json:"delay_ns"`
	E2E          *Quantiles `json:"e2e_ns"`

	encoded [seriesCount][]byte // histograms as V2 payloads, nil when empty
}

// Quantiles are latencies in ns. A nil *Quantiles means that the latency was not measured.
type Quantiles struct {
	P50  int64 `json:"p50"`
	P90  int64 `json:"p90"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
	Max  int64 `json:"max"`
}

// QuantilesOf returns the quantiles of h, or nil if h is nil or empty.
func QuantilesOf(h *hdr.Histogram) *Quantiles {
	if h == nil || h.TotalCount() == 0 {
		return nil
	}
	v := h.ValueAtPercentilesSlice([]float64{50, 90, 99, 99.9})
	return &Quantiles{P50: v[0], P90: v[1], P99: v[2], P999: v[3], Max: h.Max()}
}

// tally merges the measurements of all latency recorders into one-second intervals. The collector goroutine owns it.
type tally struct {
	recorders []*recorder
	scratch   [seriesCount]*hdr.Histogram
	total     [seriesCount]*hdr.Histogram
	sum       epoch
	intervals []interval
}

func newTally(recorders []*recorder) *tally {
	t := &tally{recorders: recorders}
	for s := range seriesCount {
		t.scratch[s], t.total[s] = newHist(), newHist()
	}
	return t
}

// collect takes the latest measurements from every recorder and appends them as the interval [start, end).
func (t *tally) collect(start, end int64, warmup bool) (*interval, error) {
	for _, h := range t.scratch {
		h.Reset()
	}
	var count epoch
	for _, r := range t.recorders {
		e := r.swap()
		for s, h := range e.hist {
			if h != nil && h.TotalCount() > 0 {
				t.scratch[s].Merge(h)
			}
		}
		count.add(e)
	}
	t.sum.add(&count)
	iv := interval{
		StartNs: start, EndNs: end, Warmup: warmup,
		Acked: count.acked, Failed: count.failed, Unknown: count.unknown, Consumed: count.consumed,
		Response: QuantilesOf(t.scratch[seriesResponse]), Service: QuantilesOf(t.scratch[seriesService]),
		Delay: QuantilesOf(t.scratch[seriesDelay]), E2E: QuantilesOf(t.scratch[seriesE2E]),
	}
	for s, h := range t.scratch {
		if h.TotalCount() == 0 {
			continue
		}
		t.total[s].Merge(h)
		var err error
		if iv.encoded[s], err = h.EncodeV2(); err != nil {
			return nil, fmt.Errorf("failed to encode %s of interval %d: %w", seriesNames[s], len(t.intervals), err)
		}
	}
	t.intervals = append(t.intervals, iv)
	return &t.intervals[len(t.intervals)-1], nil
}

// add adds the counters of o to e. It does not merge the histograms.
func (e *epoch) add(o *epoch) {
	e.overflow += o.overflow
	e.acked += o.acked
	e.bytes += o.bytes
	e.failed += o.failed
	e.unknown += o.unknown
	e.timed += o.timed
	e.after += o.after
	e.censored += o.censored
	e.consumed += o.consumed
}
