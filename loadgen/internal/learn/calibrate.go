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
	// Several topics divide the trial among them, but each topic gets at least this part of it.
	trialPartMin = 1.0 / 128
	// The trace of several topics has at most about this many bytes, because each value needs a checksum.
	traceBytesMax = 256 << 20
	// predictedMin is the number of generated records that a prediction for one of several topics needs.
	predictedMin = 50
)

// sent describes one generated record.
type sent struct {
	at    time.Duration
	index int32
	bytes int32 // of the key, the value and the record headers, with their lengths
	value int32 // the size of the value
	batch int32 // set by form
}

// formed describes one batch of generated records.
type formed struct {
	first        time.Duration
	records, raw int
	topic        int32
}

// calibration forms batches from generated records, as the generator's client would.
type calibration struct {
	*workload
	generate Generator
	brokers  []int32 // the leader of each partition, by index
	topicOf  []int32 // the topic of each partition, by index
	trace    []sent
	batches  []formed

	compressors [len(codecNames)]kgo.Compressor
}

// calibrate sets sticky-bytes, the linger and the compressibility, and predicts their results.
func (w *workload) calibrate(generate Generator) error {
	t, c := w.tally, &calibration{workload: w, generate: generate}
	for i, topic := range w.topics {
		for _, p := range topic.partitions {
			c.brokers, c.topicOf = append(c.brokers, p.leader), append(c.topicOf, int32(i))
		}
	}
	batchRecords := t.records / t.batches
	n := int(min(max(w.records/float64(w.Producers), traceMin), traceMax))
	if len(w.models) > 1 {
		w.fitRuns()
		n = max(min(max(n, traceMin*len(w.models)), traceMax, int(traceBytesMax*t.records/t.raw)), traceMin)
	} else if w.Keys == "none" {
		// A long stay in one partition fills a batch with a short linger, but the shares need many stays.
		stay := min(8*batchRecords, max(batchRecords, w.records*w.busiest()/float64(50*w.Producers)))
		w.StickyBytes = int(min(max(stay*t.values/t.records, 1), 16<<20))
	}
	err := generate(w.model(), n, func(at time.Duration, index int, r *kgo.Record) {
		c.trace = append(c.trace, sent{at: at, index: int32(index), bytes: int32(contentBytes(r)),
			value: int32(len(r.Value))})
	})
	if err != nil {
		return err
	}
	if c.form(0) < batchRecords*0.92 { // a smaller gain is not worth a linger
		// The search is over the logarithm of the linger, which is rounded to two digits.
		at := func(x float64) time.Duration { return time.Duration(round(math.Pow(1e5, x-1)*float64(lingerMax), 2)) }
		w.linger = at(bisect(10, func(x float64) float64 { return c.form(at(x)) - batchRecords }))
	}
	w.predicted.busiest = c.busiestShare()
	miss := c.fit(w.linger)
	if miss > 0.1 && !w.compresses() { // a long linger would save some batch headers, and still miss
		miss = c.fit(min(w.linger, lingerLong))
	}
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

// fit sets the linger, and the best compressibility of each topic for it. It returns the share by which the stored
// bytes of all topics then miss.
func (c *calibration) fit(linger time.Duration) float64 {
	c.linger, c.predicted.batchRecords = linger, c.form(linger)
	if c.compresses() {
		c.fitCompressibilities()
	}
	c.predictBytes()
	c.predicted.wireBytes = 0
	for _, m := range c.models {
		c.predicted.wireBytes += m.share * m.wireBytes
	}
	return math.Abs(c.predicted.wireBytes/c.storedBytes() - 1)
}

// compresses reports whether any topic stores compressed batches.
func (w *workload) compresses() bool {
	return slices.ContainsFunc(w.models, func(m *topicModel) bool { return m.codec != 0 })
}

// storedBytes returns the mean size of the source's records as stored.
func (w *workload) storedBytes() (mean float64) {
	for _, m := range w.models {
		mean += m.share * m.sample.wire / m.sample.records
	}
	return mean
}

// fitCompressibilities bisects for all topics at once, because each trial generates the records of all topics.
func (c *calibration) fitCompressibilities() {
	const rounds = 9
	searches := slices.Repeat([]bisection{newBisection(rounds)}, len(c.models))
	for range rounds + 1 {
		for i, m := range c.models {
			m.Compressibility = searches[i].next()
		}
		c.predictBytes()
		for i, m := range c.models {
			searches[i].observe(m.sample.wire/m.sample.records - m.wireBytes)
		}
	}
	for i, m := range c.models {
		best := searches[i].best
		if m.generated == 0 && m.codec != 0 {
			best = max(1-(m.sample.wire-m.sample.batches*batchHeaderBytes)/m.sample.raw, 0)
		}
		m.Compressibility = math.Round(1000*best) / 1000
	}
}

// bisection searches [0, 1] for the number at which a rising function is closest to 0. After its rounds, it takes one
// more trial, which is an end of the range if the search has only approached that end.
type bisection struct {
	rounds      int // that are left
	low, high   float64
	best, least float64 // the best number so far, and the distance of its result from 0
}

func newBisection(rounds int) bisection {
	return bisection{rounds: rounds, high: 1, least: math.Inf(1)}
}

// next returns the number to try.
func (b *bisection) next() float64 {
	switch {
	case b.rounds == 0 && b.low == 0:
		return 0
	case b.rounds == 0 && b.high == 1:
		return 1
	}
	return (b.low + b.high) / 2
}

// observe takes the function's result for the number that next returns.
func (b *bisection) observe(y float64) {
	x := b.next()
	if math.Abs(y) < b.least || math.Abs(y) == b.least && x < b.best {
		b.best, b.least = x, math.Abs(y)
	}
	if y < 0 {
		b.low = x
	} else {
		b.high = x
	}
	b.rounds--
}

// bisect runs a bisection.
func bisect(rounds int, f func(float64) float64) float64 {
	b := newBisection(rounds)
	for range rounds + 1 {
		b.observe(f(b.next()))
	}
	return b.best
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
			open[r.index] = int32(len(c.batches))
			c.batches = append(c.batches, formed{first: r.at, topic: c.topicOf[r.index]})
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

// topicTrace sums up the generated records of one topic.
type topicTrace struct {
	records, batches, raw, values float64
	firstBatch                    int32
	before, after                 float64 // the sizes of the batches that were compressed
}

// predictBytes predicts each topic's stored bytes per record, for the batches that form has found last.
func (c *calibration) predictBytes() {
	traces := make([]topicTrace, len(c.models))
	for i, b := range c.batches {
		t := &traces[b.topic]
		if t.batches == 0 {
			t.firstBatch = int32(i)
		}
		t.records += float64(b.records)
		t.batches++
		t.raw += float64(b.raw)
	}
	for _, r := range c.trace {
		traces[c.topicOf[r.index]].values += float64(r.value)
	}
	if c.compresses() {
		c.compress(traces)
	}
	for i, m := range c.models {
		t := &traces[i]
		m.generated, m.batchRecords = int(t.records), ratio(t.records, t.batches)
		if m.generated == 0 {
			m.wireBytes = m.sample.wire / m.sample.records
			continue
		}
		if len(c.models) > 1 { // a topic's few records can miss its mean size
			t.raw += t.records*m.Sizes.Mean()*(1-m.Tombstones) - t.values
		}
		if t.before > 0 {
			t.raw *= t.after / t.before
		}
		m.wireBytes = (t.raw + batchHeaderBytes*t.batches) / t.records
	}
}

// compress compresses some batches of each topic that has a codec.
func (c *calibration) compress(traces []topicTrace) {
	part := max(1/float64(len(c.models)), trialPartMin)
	payloads, counts := map[int32][]byte{}, map[int32]int32{}
	var body []byte
	next := 0
	// The generator has accepted the model before, so it cannot fail.
	_ = c.generate(c.model(), len(c.trace), func(at time.Duration, _ int, r *kgo.Record) {
		batch := c.trace[next].batch
		next++
		topic := c.batches[batch].topic
		t := &traces[topic]
		share := part * min(trialBytes/t.raw, trialBatches/t.batches)
		chosen := batch == t.firstBatch || shape.Spaced(uint64(batch)) < share
		if !chosen || c.models[topic].codec == 0 || float64(len(payloads[batch])) > 4*part*trialBytes {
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
	var buffer bytes.Buffer
	for batch, payload := range payloads {
		topic := c.batches[batch].topic
		buffer.Reset()
		compressed, _ := c.compressor(c.models[topic].codec).Compress(&buffer, payload)
		traces[topic].before += float64(len(payload))
		traces[topic].after += float64(min(len(compressed), len(payload))) // the client sends the smaller
	}
}

func (c *calibration) compressor(codec int) kgo.Compressor {
	codecs := [len(codecNames)]kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(),
		kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	if c.compressors[codec] == nil {
		c.compressors[codec], _ = kgo.DefaultCompressor(codecs[codec]) // it fails only for an unknown codec
	}
	return c.compressors[codec]
}

// notePredictions reports the properties of the source that the workload misses.
func (w *workload) notePredictions(r *report) {
	t, p := w.tally, w.predicted
	if len(w.models) == 1 {
		w.models[0].notePredictions("", r)
	} else {
		w.noteTopicPredictions(r)
	}
	// The margin allows for the random error of the trace.
	keyed := slices.ContainsFunc(w.models, func(m *topicModel) bool { return m.Keys != "none" })
	if source := w.busiest(); keyed && differ(p.busiest, source) && math.Abs(p.busiest-source) > 0.02 {
		r.differf("the workload's busiest partition gets %s of the records instead of %s, because each key stays in "+
			"one partition", percent(p.busiest), percent(source))
	}
	if span := time.Duration(t.spans / t.batches * 1e6); w.linger > 2*span+5*time.Millisecond {
		r.differf("the records of one of the source's batches lie within %v, but the workload spreads its records "+
			"over each second, and waits up to %v for a batch", span.Round(100*time.Microsecond), w.linger)
	}
	if w.linger > lingerLong {
		r.differf("the workload has a linger of %v, to come closer to the source's stored bytes; that time "+
			"is part of every latency: to shorten it, edit the key linger in the file", w.linger)
	}
}

func (w *workload) noteTopicPredictions(r *report) {
	if source := w.storedBytes(); differ(w.predicted.wireBytes, source) {
		r.differf("the workload stores %.0f bytes per record instead of %.0f in all topics together",
			w.predicted.wireBytes, source)
	}
	for _, m := range w.models {
		if m.generated < predictedMin {
			r.notef("not measured: how well the batches of topic %s match, because the topic has too few records",
				m.source.name)
		} else {
			m.notePredictions(" in topic "+m.source.name, r)
		}
	}
}

// notePredictions reports the properties of a topic that the workload misses. The first argument names the topic.
func (m *topicModel) notePredictions(where string, r *report) {
	s := m.sample
	batchesDiffer := differ(m.batchRecords, s.records/s.batches)
	if source := s.wire / s.records; differ(m.wireBytes, source) {
		cause := "its records are encoded differently"
		switch {
		case m.tinyShare() > 0.1:
			cause = "a tombstone or a value below 40 bytes needs a record header of 46 bytes for verification"
		case m.Compressibility > 0.9:
			cause = "the 40 bytes of verification data in each value compress badly"
		case batchesDiffer:
			cause = "its batches differ"
		case m.Keys != "none" && s.keyBytes < generatedKeyBytes*s.records:
			cause = "its keys have 16 bytes"
		}
		r.differf("the workload stores %.0f bytes per record instead of %.0f%s: %s", m.wireBytes, source, where, cause)
	}
	if batchesDiffer {
		r.differf("the workload has %.1f records per batch instead of %.1f%s", m.batchRecords,
			s.records/s.batches, where)
	}
}
