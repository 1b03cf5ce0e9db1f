// Package stages splits the time that sampled Produce requests spend in the broker into consecutive stages.
// docs/metrics.md defines the stages and the metrics.
//
// A connection asks its Sampler about each request. A sampled request carries a Trace from the server's Recorder, and
// the goroutines along the request's path mark the end of each stage in the Trace. The package reads no clock, starts
// no goroutine and draws no random number, so it does not affect a seeded simulation.
//
// An unsampled request reads no additional clock and allocates nothing more. A sampled request reads the clock at most
// twice more for each batch, and reuses the memory of an earlier sample. The package's benchmark measures the average
// cost per request.
package stages

import (
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// Stage is one part of a request's time in the broker. It begins when the previous stage ends.
type Stage int

// These are the stages in order, each with the event that ends it.
const (
	Queue       Stage = iota // the worker submits the batch to the WAL
	WAL                      // the leader begins the sync that makes the batch durable
	Sync                     // that sync returns
	Replication              // the worker reports the batch's outcome
	Response                 // the response is written to the socket
	Count                    // the number of stages
)

// String returns the stage's name in metrics and results.
func (s Stage) String() string {
	return [Count]string{"queue", "wal", "sync", "replication", "response"}[s]
}

// These are the names of the metrics that export the bands, and of their labels.
const (
	MetricRequests = "dyno_produce_sampled_requests_total"
	MetricRecords  = "dyno_produce_sampled_records_total"
	MetricSeconds  = "dyno_produce_stage_record_seconds_total"
	LabelBand      = "band"
	LabelStage     = "stage"
)

// OneIn is the average number of requests for each sampled request.
const OneIn = 16

// Sampler selects the sampled requests of one connection. It steps around a circle by the golden ratio. Unlike a fixed
// stride, these steps cannot keep selecting the same position in a cycle, such as a producer's round of partitions.
type Sampler uint32

// NewSampler returns the Sampler of a server's n-th connection. Connections start at different points of the circle, so
// that clients which send only one request are sampled too.
func NewSampler(n int64) Sampler { return Sampler(n) * 0x6a09e667 } // the fraction of the square root of 2

// Next reports whether to sample the next request.
func (s *Sampler) Next() bool {
	*s += 0x9e3779b9
	return *s <= math.MaxUint32/OneIn
}

// Trace holds the timestamps of one sampled request.
type Trace struct {
	Records int64 // the number of records in the request, which is the weight of the sample

	start time.Time
	ends  [Count]atomic.Int64 // nanoseconds since start
}

// End notes that one batch of the request has finished a stage. The stage of the request ends with its last batch. End
// is safe for concurrent use.
func (t *Trace) End(s Stage, at time.Time) {
	for since := int64(at.Sub(t.start)); ; {
		if old := t.ends[s].Load(); old >= since || t.ends[s].CompareAndSwap(old, since) {
			return
		}
	}
}

// chunk is the number of traces for which memory is allocated at once.
const chunk = 32

// Append adds a Trace to a list that the caller reuses. The list starts large enough that it rarely grows again.
func Append(list []*Trace, t *Trace) []*Trace {
	if list == nil {
		list = make([]*Trace, 0, chunk)
	}
	return append(list, t)
}

// bounds lists the upper bounds of the bands, in seconds.
var bounds = [...]float64{
	.0001, .00015, .0002, .0003, .0005, .0007, .001, .0015, .002, .003, .005, .007, .01, .015, .02, .03, .05, .07,
	.1, .15, .2, .3, .5, .7, 1, 2, 5, math.Inf(1),
}

// Band sums the sampled requests that spent a similar total time in the broker. The bands show where the slow requests
// waited, which a separate histogram for each stage could not show.
type Band struct {
	UpTo              float64 // the upper bound of the total time, in seconds
	Requests, Records int64
	Seconds           [Count]float64 // the time in each stage, summed over the records
}

// Name returns the band's label in the metrics.
func (b Band) Name() string { return strconv.FormatFloat(b.UpTo, 'f', -1, 64) }

// BandNames returns the labels of all bands, fastest first.
func BandNames() (names []string) {
	for _, bound := range bounds {
		names = append(names, Band{UpTo: bound}.Name())
	}
	return names
}

// freeMax limits the number of traces that a Recorder keeps for reuse.
const freeMax = 1024

// Recorder sums the traces of a server. The zero value is ready, and is safe for concurrent use.
type Recorder struct {
	mu    sync.Mutex // guards the fields below
	bands [len(bounds)]Band
	free  []*Trace // not a sync.Pool, whose allocations would make the gate's counters vary
}

// Begin returns a Trace for a request that arrived at the given time. If the request fails, the caller drops the Trace,
// because a worker may still hold it.
func (r *Recorder) Begin(start time.Time) *Trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.free) == 0 {
		fresh := new([chunk]Trace)
		for i := range fresh {
			r.free = Append(r.free, &fresh[i])
		}
	}
	last := len(r.free) - 1
	t := r.free[last]
	r.free, *t = r.free[:last], Trace{start: start}
	return t
}

// Finish records a request whose response was written at the given time, and takes back its Trace. A stage whose end
// was not marked takes no time.
func (r *Recorder) Finish(t *Trace, at time.Time) {
	t.End(Response, at)
	var took [Count]time.Duration
	var total time.Duration
	for s := range Count {
		took[s] = max(0, time.Duration(t.ends[s].Load())-total)
		total += took[s]
	}
	i, _ := slices.BinarySearch(bounds[:], total.Seconds())
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.bands[i]
	b.Requests++
	b.Records += t.Records
	for s := range Count {
		b.Seconds[s] += took[s].Seconds() * float64(t.Records)
	}
	if len(r.free) < freeMax {
		r.free = append(r.free, t)
	}
}

// Bands returns the bands that hold a request, fastest first.
func (r *Recorder) Bands() (list []Band) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, b := range &r.bands {
		if b.Requests > 0 {
			b.UpTo = bounds[i]
			list = append(list, b)
		}
	}
	return list
}
