package learn

import (
	"bytes"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/loadgen/internal/shape"
)

// Generator passes the first n records of one of the model's producers to take, with their send times and the indexes
// of their partitions. The rate curve is stretched over these records. Only the contents of the records depend on the
// compressibility. The record is valid until take returns.
type Generator func(m Model, n int, take func(at time.Duration, index int, r *kgo.Record)) error

const (
	// rateAssumed is the rate for which the batches are calibrated if the source's rate is unknown.
	rateAssumed        = 1000
	lingerMax          = time.Second
	lingerLong         = 100 * time.Millisecond // a longer linger dominates the latencies
	batchBytesMax      = 1_000_000              // the generator's default
	traceMin, traceMax = 2000, 200_000
	// Each trial of a compressibility compresses about this many bytes, in at most about this many batches.
	trialBytes, trialBatches = 2 << 20, 1000
)

// sent describes one generated record.
type sent struct {
	at    time.Duration
	index int32
	bytes int32 // of the key, the value and the record headers, with their lengths
	batch int32 // set by form
}

// formed describes one batch of generated records.
type formed struct {
	first        time.Duration
	records, raw int
}

// calibration forms batches from generated records, as the generator's client would.
type calibration struct {
	*workload
	generate Generator
	brokers  []int32 // the leader of each partition, by index
	trace    []sent
	batches  []formed
}

// calibrate sets sticky-bytes, the linger and the compressibility, and predicts their results.
func (w *workload) calibrate(generate Generator) error {
	t, c := w.tally, &calibration{workload: w, generate: generate}
	for _, topic := range w.topics {
		for i := range w.Partitions {
			c.brokers = append(c.brokers, topic.partitions[i%len(topic.partitions)].leader)
		}
	}
	batchRecords := t.records / t.batches
	if w.Keys == "none" {
		// A long stay in one partition fills a batch with a short linger, but the shares need many stays.
		stay := min(8*batchRecords, max(batchRecords, w.records*w.busiest()/float64(50*w.Producers)))
		w.StickyBytes = int(min(max(stay*t.values/t.records, 1), 16<<20))
	}
	n := int(min(max(w.records/float64(w.Producers), traceMin), traceMax))
	err := generate(w.Model, n, func(at time.Duration, index int, r *kgo.Record) {
		c.trace = append(c.trace, sent{at: at, index: int32(index), bytes: int32(contentBytes(r))})
	})
	if err != nil {
		return err
	}
	if c.form(0) < batchRecords*0.98 {
		// The search is over the logarithm of the linger, which is rounded to two digits.
		at := func(x float64) time.Duration { return time.Duration(round(math.Pow(1e5, x-1)*float64(lingerMax), 2)) }
		w.linger = at(bisect(10, func(x float64) float64 { return c.form(at(x)) - batchRecords }))
	}
	w.predicted.busiest = c.busiestShare()
	miss := c.fit(w.linger)
	if longest := w.linger; longest > lingerLong {
		// Only the stored bytes justify a long linger. The bound leaves a margin for the error of the prediction.
		lingers := []time.Duration{5, 20, 100, 200, 500, 1000}
		if c.form(lingerLong) > 2*c.form(lingers[0]*time.Millisecond) { // the topics are busy, so batches matter
			lingers = lingers[2:]
		}
		for _, ms := range lingers {
			if c.fit(min(ms*time.Millisecond, longest)) <= max(0.08, miss+0.01) {
				break
			}
		}
	}
	return nil
}

// fit sets the linger and the best compressibility for it. It returns the share by which the stored bytes then miss.
func (c *calibration) fit(linger time.Duration) float64 {
	source := c.tally.wire / c.tally.records
	c.linger, c.predicted.batchRecords = linger, c.form(linger)
	if c.codec != 0 {
		best := bisect(9, func(x float64) float64 { return source - c.wireBytes(x) })
		c.Compressibility = math.Round(1000*best) / 1000
	}
	c.predicted.wireBytes = c.wireBytes(c.Compressibility)
	return math.Abs(c.predicted.wireBytes/source - 1)
}

// bisect returns the number in [0, 1] at which a rising function is closest to 0, among the numbers that it tries.
func bisect(rounds int, f func(float64) float64) (best float64) {
	low, high, least := 0.0, 1.0, math.Inf(1)
	for round := range rounds + 1 {
		x := (low + high) / 2
		if round == rounds && low == 0 {
			x = 0
		} else if round == rounds && high == 1 {
			x = 1
		}
		y := f(x)
		if math.Abs(y) < least || math.Abs(y) == least && x < best {
			best, least = x, math.Abs(y)
		}
		if y < 0 {
			low = x
		} else {
			high = x
		}
	}
	return best
}

func contentBytes(r *kgo.Record) int {
	field := func(n int) int { return kbin.VarintLen(int32(n)) + n }
	n := field(len(r.Key)) + field(len(r.Value)) + kbin.VarintLen(int32(len(r.Headers)))
	for _, h := range r.Headers {
		n += field(len(h.Key)) + field(len(h.Value))
	}
	return n
}

// form divides the trace into batches, and returns the mean number of records per batch. When one partition's linger
// expires or its batch is full, franz-go sends the batches of all partitions of that broker. The end of a transaction
// sends all batches.
func (c *calibration) form(linger time.Duration) float64 {
	type sink struct {
		due   time.Duration
		first int32 // the batches with lower numbers have been sent
	}
	sinks, open := map[int32]sink{}, slices.Repeat([]int32{-1}, len(c.brokers))
	c.batches = c.batches[:0]
	for i := range c.trace {
		r := &c.trace[i]
		s, known := sinks[c.brokers[r.index]]
		full := open[r.index] >= s.first && c.batches[open[r.index]].raw+int(r.bytes) > batchBytesMax
		if !known || r.at >= s.due || full {
			s = sink{r.at + linger, int32(len(c.batches))}
			if c.transactions {
				s.due = min(s.due, r.at.Truncate(c.commitEvery)+c.commitEvery)
			}
			sinks[c.brokers[r.index]] = s
		}
		if open[r.index] < s.first {
			open[r.index], c.batches = int32(len(c.batches)), append(c.batches, formed{first: r.at})
		}
		r.batch = open[r.index]
		b := &c.batches[r.batch]
		body := 1 + kbin.VarlongLen((r.at - b.first).Milliseconds()) + kbin.VarintLen(int32(b.records)) + int(r.bytes)
		b.records, b.raw = b.records+1, b.raw+kbin.VarintLen(int32(body))+body
	}
	return float64(len(c.trace)) / float64(len(c.batches))
}

func (c *calibration) busiestShare() float64 {
	counts := make([]float64, len(c.brokers))
	for _, r := range c.trace {
		counts[r.index]++
	}
	return slices.Max(counts) / float64(len(c.trace))
}

// wireBytes returns the mean size of a record as stored, for the batches that form has found last.
func (c *calibration) wireBytes(compressibility float64) float64 {
	var raw float64
	for _, b := range c.batches {
		raw += float64(b.raw)
	}
	if c.codec != 0 {
		raw *= c.shrink(compressibility, min(trialBytes/raw, trialBatches/float64(len(c.batches))))
	}
	return (raw + float64(batchHeaderBytes*len(c.batches))) / float64(len(c.trace))
}

// shrink compresses the given share of the batches, and returns the ratio of their sizes after and before.
func (c *calibration) shrink(compressibility, share float64) float64 {
	codecs := [len(codecNames)]kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(),
		kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	compressor, _ := kgo.DefaultCompressor(codecs[c.codec]) // it fails only for an unknown codec
	m, next := c.Model, 0
	m.Compressibility = compressibility
	payloads, counts := map[int32][]byte{}, map[int32]int32{}
	var body []byte
	_ = c.generate(m, len(c.trace), func(at time.Duration, _ int, r *kgo.Record) { // the model has been accepted before
		batch := c.trace[next].batch
		if next++; shape.Spaced(uint64(batch)) >= share {
			return
		}
		encoded := kmsg.Record{TimestampDelta64: (at - c.batches[batch].first).Milliseconds(),
			OffsetDelta: counts[batch], Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			encoded.Headers = append(encoded.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		body = encoded.AppendTo(body[:0]) // it begins with a length of 0, in one byte
		payloads[batch] = kbin.AppendVarintBytes(payloads[batch], body[1:])
		counts[batch]++
	})
	var before, after int
	var buffer bytes.Buffer
	for _, payload := range payloads {
		buffer.Reset()
		compressed, _ := compressor.Compress(&buffer, payload)
		before, after = before+len(payload), after+min(len(compressed), len(payload)) // the client sends the smaller
	}
	return float64(after) / float64(before)
}

// notePredictions notes the properties of the source that the workload misses.
func (w *workload) notePredictions(r *report) {
	t, p := w.tally, w.predicted
	if source := t.wire / t.records; differ(p.wireBytes, source) {
		cause := "its records are encoded differently"
		switch {
		case w.tinyShare() > 0.1:
			cause = "a tombstone or a value below 40 bytes needs a record header of 46 bytes for verification"
		case w.Compressibility > 0.9:
			cause = "the 40 bytes of verification data in each value compress badly"
		case differ(p.batchRecords, t.records/t.batches):
			cause = "its batches differ"
		case w.Keys != "none" && t.keyBytes < generatedKeyBytes*t.records:
			cause = "its keys have 16 bytes"
		}
		r.notef("the workload stores %.0f bytes per record instead of %.0f: %s", p.wireBytes, source, cause)
	}
	if source := t.records / t.batches; differ(p.batchRecords, source) {
		r.notef("the workload has %.1f records per batch instead of %.1f", p.batchRecords, source)
	}
	// The margin allows for the random error of the trace.
	if source := w.busiest(); w.Keys != "none" && differ(p.busiest, source) && math.Abs(p.busiest-source) > 0.02 {
		r.notef("the workload's busiest partition gets %s of the records instead of %s, because each key stays in one "+
			"partition", percent(p.busiest), percent(source))
	}
	if w.linger > lingerLong {
		r.notef("the source's stored bytes need a linger of %v, which is part of every latency: to shorten it, edit "+
			"the key linger in the file", w.linger)
	}
}
