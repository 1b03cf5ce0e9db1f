package learn

import (
	"maps"
	"math"
	"slices"
	"time"

	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
)

// These are properties of the load generator.
const (
	generatedKeyBytes      = 16
	proofHeaderBytes       = 46 // the record header that a tiny value or a tombstone needs for verification
	paddingMin, paddingMax = 4, 64 << 10
	verifiedKeysMax        = 1 << 26 // of all compacted topics together
	producersDefault       = 2
	commitEveryMax         = 10 * time.Second
	messageBytesDefault    = 1_000_000 // a topic accepts a value of this size by default
)

// The model has at most these numbers of clients, so that one process can run it.
const producersMax, membersMax = 128, 512

// Records describes the records of one topic, or the mix of all topics.
type Records struct {
	Sizes           *shape.Sizes // nil if unknown
	Keys            string
	HeaderBytes     int
	Tombstones      float64
	Compressibility float64

	sample *profile
	sizes  []weighted
}

// Model holds the settings that decide which records the generator sends.
type Model struct {
	Records
	Rate        float64 // records per second
	Curve       []float64
	Weights     shape.Weights
	Shapes      *shape.Topics // nil for a single topic
	Partitions  int           // the most that a topic has
	Producers   int
	StickyBytes int
}

// workload is everything that was learnt.
type workload struct {
	Model
	pace    pace
	topics  []*topic // those with records in the period
	records float64  // in the period
	tally   *tally
	models  []*topicModel // one for each topic; nil if no record was read

	codec         int
	linger        time.Duration
	transactions  bool
	commitEvery   time.Duration
	abortShare    float64
	groups        int
	consumers     int
	groupsUnknown bool // some groups may be missing

	// The calibration predicts these properties of the workload.
	predicted struct{ batchRecords, wireBytes, busiest float64 }
}

// newWorkload divides the records among the topics and partitions.
func newWorkload(topics []*topic, t *tally, r *report) *workload {
	w := &workload{tally: t, Model: Model{Records: Records{Keys: "none"}, Producers: producersDefault}}
	var idle, idlePartitions int
	for _, topic := range topics {
		if counts := t.written(topic); sum(counts) > 0 {
			w.topics, w.records = append(w.topics, topic), w.records+sum(counts)
			w.Weights.Topics = append(w.Weights.Topics, sum(counts))
			w.Weights.Partitions = append(w.Weights.Partitions, counts)
			w.Partitions = max(w.Partitions, len(counts))
			continue
		}
		idle, idlePartitions = idle+1, idlePartitions+len(topic.partitions)
		if slices.ContainsFunc(topic.partitions, hasRecords) {
			r.notef("topic %s has no records in the period, and is left out", topic.name)
		}
	}
	if idle > 0 {
		r.differf("the workload lacks %d of the %d topics, and their %d partitions", idle, len(topics), idlePartitions)
	}
	return w
}

// topicShare returns a topic's share of the records.
func (w *workload) topicShare(i int) float64 { return w.Weights.Topics[i] / w.records }

// busiest returns the busiest partition's share of the records.
func (w *workload) busiest() (share float64) {
	for _, counts := range w.Weights.Partitions {
		share = max(share, slices.Max(counts)/w.records)
	}
	return share
}

// fitSample chooses the sizes, the keys and the record headers for a sample. If most records have a key, the callback
// gives the distribution of the keys.
func (w *workload) fitSample(sample *profile, keys func() string) Records {
	m := Records{Keys: "none", sample: sample}
	// Keys and record headers that the generator lacks become one record header, which has two bytes of lengths.
	extra := (sample.keyBytes+sample.headerBytes)/sample.records - 2
	sizes := maps.Clone(sample.sizes)
	if sample.keyed >= sample.records/2 {
		m.Keys = keys()
	}
	if m.Keys != "none" {
		m.Tombstones = min(sample.tombstones/sample.records, 1)
		extra -= generatedKeyBytes
	} else if sample.tombstones > 0 {
		sizes[0] += sample.tombstones
	}
	if len(sizes) == 0 { // there are only tombstones
		sizes[0] = 1
	}
	m.sizes = sortedSizes(sizes)
	m.Sizes = &shape.Sizes{Ranges: fitSizes(m.sizes, meanOf(m.sizes))}
	detached := m.tinyShare() // the records whose verification data is a record header
	for _, size := range m.sizes {
		if len(w.topics) > 1 && size.value > shape.CopiedBytesMax {
			detached += (1 - m.Tombstones) * size.weight
		}
	}
	extra -= detached * proofHeaderBytes
	if extra >= paddingMin {
		m.HeaderBytes = min(int(math.Round(extra)), paddingMax)
	}
	return m
}

// fitProducers chooses the number of producers.
func (w *workload) fitProducers(r *report) {
	t := w.tally
	seen := t.producersAtOnce()
	w.Producers = min(max(seen, producersDefault), producersMax)
	switch share := t.anonymous / t.records; {
	case share > 0.1:
		r.notef("not measured: the number of producers, because %s of the records have no producer id; the "+
			"workload has %d idempotent producers", percent(share), w.Producers)
	case seen != w.Producers:
		r.differf("the workload has %d producers instead of %d", w.Producers, seen)
	}
	if len(w.topics) > 1 {
		r.differf("every producer of the workload writes to every topic")
	}
}

// noteSampleError notes if the sizes vary too much for the sample. The error is twice the standard error of the mean.
func (w *workload) noteSampleError(r *report) {
	t, mean := w.tally, meanOf(w.sizes)
	var variance float64
	for _, size := range w.sizes {
		variance += size.weight * (size.value - mean) * (size.value - mean)
	}
	unread := max(1-float64(t.seen)/w.records, 0)
	if miss := 2 * ratio(math.Sqrt(variance*unread/float64(t.seen)), mean); miss > 0.1 {
		r.notef("the sizes vary so much that their mean may be wrong by %.0f %%: raise --max-bytes", 100*miss)
	}
}

// tinyShare returns the share of the records whose value cannot hold the verification header.
func (m *Records) tinyShare() (share float64) {
	for _, size := range m.sizes {
		if size.value < proof.HeaderBytes {
			share += size.weight
		}
	}
	return m.Tombstones + (1-m.Tombstones)*share
}

// fitCodec chooses the producers' codec, which is the codec with the most bytes. If compression saves anything, it
// chooses a codec that compresses. A topic with its own compression.type does not reveal the codec of its producers.
func (w *workload) fitCodec(r *report) {
	var bytes [len(codecNames)]float64
	var stored float64
	for _, m := range w.models {
		if _, own := m.source.ownCodec(); own {
			continue
		}
		scale := m.share / m.sample.records
		stored += scale * (m.sample.wire - m.sample.batches*batchHeaderBytes)
		for codec, raw := range m.sample.codecs {
			bytes[codec] += scale * raw
		}
	}
	first := 0
	if stored < 0.95*sum(bytes[:]) {
		first = 1
	}
	w.codec = first + slices.Index(bytes[first:], slices.Max(bytes[first:]))
	if share := bytes[w.codec] / sum(bytes[:]); share < 0.9 {
		r.differf("the codecs are mixed: %s has %s of the uncompressed bytes, but the workload uses it for all records",
			codecNames[w.codec], percent(share))
	}
	for _, m := range w.models {
		var own bool
		if m.codec, own = m.source.ownCodec(); !own {
			m.codec = w.codec
			continue
		}
		r.notef("not measured: the producers' codec for topic %s, whose compression.type makes the brokers store the "+
			"codec %s; the workload copies that config, and its producers use the codec %s", m.source.name,
			codecNames[m.codec], codecNames[w.codec])
	}
}

// fitTransactions chooses the settings of transactions.
func (w *workload) fitTransactions(r *report) {
	t := w.tally
	share := t.transactional / t.records
	if share == 0 {
		return
	}
	w.transactions = share >= 0.5
	r.notef("%s of the records are transactional: the rate includes aborted records, and excludes the markers, which "+
		"take %s of the offsets", percent(share), percent(t.markers/t.offsets))
	if share > 0.01 && share < 0.99 {
		r.differf("only some of the source's records are transactional, but a workload has transactions for all " +
			"records or for none")
	}
	if w.transactions {
		w.abortShare = ratio(t.aborts, t.markers)
		w.commitEvery = 100 * time.Millisecond
		if len(t.commitGaps) > 0 {
			w.commitEvery = time.Duration(min(max(quantile(t.commitGaps, 0.5), 1), 1e6)) * time.Millisecond
			w.commitEvery = min(w.commitEvery, commitEveryMax)
		}
	}
}

// differ reports whether a value misses its target by more than 10 %.
func differ(value, target float64) bool { return math.Abs(value-target) > 0.1*target }
