package loadgen

import (
	"fmt"
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"dyno/loadgen/internal/fault"
)

// The histograms hold nanoseconds, and cover 1 us to 10 min with three significant digits. Each histogram takes about
// 180 KiB and has an error of at most 0.1 %.
const (
	histLow    = 1_000
	histHigh   = 600_000_000_000
	histDigits = 3
)

// series identifies one kind of latency; see "Time" in doc.go.
type series int

const (
	seriesResponse series = iota
	seriesService
	seriesDelay
	seriesE2E
	seriesBatch
	seriesCluster
	seriesCount
)

var seriesNames = [seriesCount]string{"response", "service", "delay", "e2e", "batch", "cluster"}

func newHist() *hdr.Histogram { return hdr.New(histLow, histHigh, histDigits) }

// epoch holds the measurements that a recorder takes between two swaps of its histograms, normally one second apart.
type epoch struct {
	hist [seriesCount]*hdr.Histogram // nil for latencies that are not measured
	counts
	signs fault.Signs

	brokers  brokerLoads
	latest   *brokerLoad // the element of brokers that was used last, or nil
	latestID int32
}

// counts holds the counters of a period.
type counts struct {
	Overflow    int64 // values above histHigh, which are recorded as histHigh
	Acked       int64
	Bytes       int64 // key and value bytes of acknowledged records
	Failed      int64
	Unknown     int64
	Timed       int64 // acknowledged records of the timed window
	After       int64 // records of the timed window that were acknowledged after it ended
	Censored    int64 // unacknowledged records whose response time was recorded as a lower bound
	Consumed    int64
	Redelivered int64 // records that a group received again; Consumed does not include them
	Expired     int64 // offsets that retention deleted before a live consumer reached them
	FromFuture  int64 // records of other clients whose timestamps were impossibly late
	Pauses      int64 // pauses of group members for a rebalance
	PauseMax    int64 // the longest such pause, in ns

	Transactions [undecided + 1]int64 // ended transactions, by outcome
	Uncommitted  int64                // acknowledged records of transactions that were aborted or are undecided
	// These fields count the records of ended transactions that were acknowledged after the warm-up.
	TimedCommitted, TimedUncommitted int64
}

func (e *epoch) reset() {
	for _, h := range e.hist {
		if h != nil {
			h.Reset()
		}
	}
	for _, b := range e.brokers {
		b.Acked = 0
		b.Service.h.Reset()
	}
	*e = epoch{hist: e.hist, brokers: e.brokers}
}

// record adds v to the histogram for one kind of latency, if that kind is measured. It does not allocate.
func (e *epoch) record(s series, v int64) {
	if e.hist[s] == nil {
		return
	}
	if v > histHigh {
		e.Overflow++
		v = histHigh
	}
	if e.hist[s].RecordValue(max(v, 0)) != nil {
		panic(fmt.Sprintf("BUG: %s of %d ns outside the histogram", seriesNames[s], v))
	}
}

// censor records a lower bound for the response time of an unacknowledged record, if response times are measured.
func (e *epoch) censor(atLeast int64) {
	if e.hist[seriesResponse] != nil {
		e.Censored++
		e.record(seriesResponse, atLeast)
		e.record(seriesCluster, atLeast)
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
	r := &recorder{active: &epoch{brokers: brokerLoads{}}, idle: &epoch{brokers: brokerLoads{}}}
	for _, s := range which {
		r.active.hist[s], r.idle.hist[s] = newHist(), newHist()
	}
	return r
}

// count adds to the counters. It does nothing if r is nil.
func (r *recorder) count(c *counts) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.active.add(c)
	}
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
	// Uncommitted counts the acknowledged records of the transactions that ended in this second without a commit.
	Uncommitted int64 `json:"uncommitted,omitempty"`
	// Waiting is like Response, but also counts the waiting records by their age. It is nil unless a record has been
	// waiting for longer than any response took.
	Waiting *Quantiles `json:"with_waiting_ns,omitempty"`
	// Pause is the longest pause of the generator's machine; see MachinePauses.
	Pause time.Duration `json:"machine_pause_ns,omitempty"`

	encoded  [seriesCount][]byte // histograms as V2 payloads; nil if empty, or if they are in a spool
	spooled  spooled
	absorbed int // the number of later seconds that were merged into this interval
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

// FurtherQuantiles returns the percentiles in Detail.Percentiles by their names.
func FurtherQuantiles() map[string]float64 {
	return map[string]float64{"p75": 75, "p95": 95, "p98": 98, "p995": 99.5, "p9995": 99.95, "p9999": 99.99,
		"p99999": 99.999}
}

// histogram is a histogram that encoding/gob can transfer.
type histogram struct{ h *hdr.Histogram }

// GobEncode implements gob.GobEncoder.
func (h histogram) GobEncode() ([]byte, error) { return h.h.EncodeV2() }

// GobDecode implements gob.GobDecoder.
func (h *histogram) GobDecode(encoded []byte) (err error) {
	h.h, err = hdr.Decode(encoded)
	return err
}

// histograms holds one histogram for each kind of latency.
type histograms [seriesCount]*hdr.Histogram

// clear empties the histograms, and creates them on its first call.
func (all *histograms) clear() {
	for s, h := range all {
		if h == nil {
			all[s] = newHist()
		} else {
			h.Reset()
		}
	}
}

// gather takes the latest measurements from the recorders of one process. The histograms in the result are those of the
// scratch argument.
func gather(recorders []*recorder, scratch *histograms) *sample {
	scratch.clear()
	out := &sample{Hists: map[series]histogram{}, Brokers: brokerLoads{}}
	for _, r := range recorders {
		e := r.swap()
		for s, h := range e.hist {
			if h != nil && h.TotalCount() > 0 {
				scratch[s].Merge(h)
				out.Hists[series(s)] = histogram{scratch[s]}
			}
		}
		out.Counts.add(&e.counts)
		out.Signs.Add(&e.signs)
		out.Brokers.add(e.brokers)
	}
	return out
}

// tally merges the samples of all processes into one-second intervals and into totals. The collector goroutine owns it.
type tally struct {
	scratch, total histograms
	sum            counts
	brokers        brokerLoads
	pauses         ages // of the machines
	history

	// Like scratch, these fields describe the latest second.
	waiting ages
	oldest  time.Duration
	blocked bool
	live    *hdr.Histogram // see the withWaiting method
	signs   fault.Signs
}

func newTally() *tally {
	t := &tally{brokers: brokerLoads{}, pauses: ages{}}
	t.total.clear()
	return t
}

// merge adds samples to the totals, and returns them as one interval without its times.
func (t *tally) merge(samples ...*sample) (iv interval, err error) {
	t.scratch.clear()
	t.waiting = ages{}
	t.oldest = 0
	t.blocked = false
	t.signs = fault.Signs{}
	var count counts
	var pause time.Duration
	for _, one := range samples {
		t.waiting.add(one.Waiting.Ages)
		t.oldest, t.blocked = max(t.oldest, one.Waiting.Oldest), t.blocked || one.Waiting.Blocked
		t.signs.Add(&one.Signs)
		t.pauses.add(one.Pauses)
		pause = max(pause, one.Pauses.percentile(100))
		for s, h := range one.Hists {
			t.scratch[s].Merge(h.h)
		}
		count.add(&one.Counts)
		t.brokers.add(one.Brokers)
	}
	t.sum.add(&count)
	iv = interval{
		Acked: count.Acked, Failed: count.Failed, Unknown: count.Unknown, Consumed: count.Consumed,
		Response: QuantilesOf(t.scratch[seriesResponse]), Service: QuantilesOf(t.scratch[seriesService]),
		Delay: QuantilesOf(t.scratch[seriesDelay]), E2E: QuantilesOf(t.scratch[seriesE2E]),
		Uncommitted: count.Uncommitted, Pause: pause,
	}
	if t.live = t.withWaiting(); t.live != nil {
		iv.Waiting = higher(iv.Response, QuantilesOf(t.live))
	}
	for s, h := range t.scratch {
		if h.TotalCount() == 0 {
			continue
		}
		t.total[s].Merge(h)
		if iv.encoded[s], err = h.EncodeV2(); err != nil {
			return iv, fmt.Errorf("failed to encode the %s histogram of an interval: %w", seriesNames[s], err)
		}
	}
	return iv, nil
}

// add adds the counters of o to c.
func (c *counts) add(o *counts) {
	c.Overflow += o.Overflow
	c.Acked += o.Acked
	c.Bytes += o.Bytes
	c.Failed += o.Failed
	c.Unknown += o.Unknown
	c.Timed += o.Timed
	c.After += o.After
	c.Censored += o.Censored
	c.Consumed += o.Consumed
	c.Redelivered += o.Redelivered
	c.Expired += o.Expired
	c.FromFuture += o.FromFuture
	c.Pauses += o.Pauses
	c.PauseMax = max(c.PauseMax, o.PauseMax)
	for outcome, n := range o.Transactions {
		c.Transactions[outcome] += n
	}
	c.Uncommitted += o.Uncommitted
	c.TimedCommitted += o.TimedCommitted
	c.TimedUncommitted += o.TimedUncommitted
}

// answered returns the number of records that have an outcome.
func (c *counts) answered() int64 { return c.Acked + c.Failed + c.Unknown }
