package learn

import (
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
	producersDefault       = 2
	commitEveryMax         = 10 * time.Second
	messageBytesDefault    = 1_000_000 // a topic accepts a value of this size by default
)

// The model has at most these numbers of clients, so that one process can run it.
const producersMax, consumersMax = 16, 32

// Model holds the settings that decide which records the generator sends.
type Model struct {
	Rate            float64 // records per second
	Curve           []float64
	Sizes           *shape.Sizes // nil if unknown
	Keys            string
	HeaderBytes     int
	Tombstones      float64
	Compressibility float64
	Weights         shape.Weights
	Partitions      int // of each topic
	Producers       int
	StickyBytes     int
}

// workload is everything that was learnt.
type workload struct {
	Model
	pace    pace
	topics  []*topic // those with records in the period
	records float64  // in the period
	tally   *tally
	sizes   []weighted

	codec        int
	linger       time.Duration
	transactions bool
	commitEvery  time.Duration
	abortShare   float64
	compacted    bool
	groups       int
	consumers    int

	// The calibration predicts these properties of the workload.
	predicted struct{ batchRecords, wireBytes, busiest float64 }
}

// newWorkload divides the records among the topics and partitions.
func newWorkload(topics []*topic, t *tally, r *report) *workload {
	w := &workload{tally: t, Model: Model{Keys: "none", Producers: producersDefault}}
	for _, topic := range topics {
		if counts := t.written(topic); sum(counts) > 0 {
			w.topics, w.records = append(w.topics, topic), w.records+sum(counts)
			w.Weights.Topics = append(w.Weights.Topics, sum(counts))
			w.Weights.Partitions = append(w.Weights.Partitions, counts)
			w.Partitions = max(w.Partitions, len(counts))
		} else if slices.ContainsFunc(topic.partitions, hasRecords) {
			r.notef("topic %s has no records in the period, and is left out", topic.name)
		}
	}
	for i, counts := range w.Weights.Partitions {
		w.Weights.Partitions[i] = append(counts, make([]float64, w.Partitions-len(counts))...)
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

// fitGroups chooses the number of groups that reads as many records as the source's groups do.
func (w *workload) fitGroups(members int, r *report) {
	var reads float64
	for i, t := range w.topics {
		reads += w.topicShare(i) * float64(t.groups)
	}
	w.groups, w.consumers = int(math.Round(reads)), min(members, w.Partitions, consumersMax)
	if reads > 0.1 {
		w.groups = max(w.groups, 1)
	}
	if slices.ContainsFunc(w.topics, func(t *topic) bool { return t.groups != w.groups }) {
		r.notef("the topics have different numbers of groups, %.1f for the mean record, but the workload has %d for "+
			"every topic", reads, w.groups)
	}
}

// fitRecords chooses the sizes, the keys and the record headers.
func (w *workload) fitRecords(r *report) {
	t := w.tally
	keyed := t.keyed / t.records
	if keyed > 0.1 && keyed < 0.9 {
		r.notef("%s of the records have a key, but a workload has keys in all records or in none", percent(keyed))
	}
	// Keys and record headers that the generator lacks become one record header, which has two bytes of lengths.
	extra := (t.keyBytes+t.headerBytes)/t.records - 2
	if keyed >= 0.5 {
		var most map[uint64]keyCount
		var weight float64
		for _, topic := range w.topics {
			var own float64
			for _, c := range t.keys[topic] {
				own += float64(c.weight)
			}
			if own > weight {
				most, weight = t.keys[topic], own
			}
		}
		w.Keys, w.Tombstones = summarizeKeys(most).fitKeys(), t.tombstones/t.records
		extra -= generatedKeyBytes
	} else if t.tombstones > 0 {
		t.sizes[0] += t.tombstones
	}
	if len(t.sizes) == 0 { // there are only tombstones
		t.sizes[0] = 1
	}
	w.sizes = sortedSizes(t.sizes)
	w.Sizes = &shape.Sizes{Ranges: fitSizes(w.sizes, meanOf(w.sizes))}
	if extra -= w.tinyShare() * proofHeaderBytes; extra >= paddingMin {
		w.HeaderBytes = min(int(math.Round(extra)), paddingMax)
	}
	w.Producers = min(max(int(quantile(t.producers, 0.5)), producersDefault), producersMax)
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
func (w *workload) tinyShare() (share float64) {
	for _, size := range w.sizes {
		if size.value < proof.HeaderBytes {
			share += size.weight
		}
	}
	return w.Tombstones + (1-w.Tombstones)*share
}

// fitCodec chooses the codec with the most bytes. If compression saves anything, it chooses a codec that compresses.
func (w *workload) fitCodec(r *report) {
	t, first := w.tally, 0
	if t.wire-t.batches*batchHeaderBytes < 0.95*t.raw {
		first = 1
	}
	w.codec = first + slices.Index(t.codecs[first:], slices.Max(t.codecs[first:]))
	if share := t.codecs[w.codec] / t.raw; share < 0.9 {
		r.notef("the codecs are mixed: %s has %s of the uncompressed bytes, but the workload uses it for all records",
			codecNames[w.codec], percent(share))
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
	if w.transactions {
		w.abortShare = ratio(t.aborts, t.markers)
		w.commitEvery = 100 * time.Millisecond
		if len(t.commitGaps) > 0 {
			w.commitEvery = time.Duration(min(max(quantile(t.commitGaps, 0.5), 1), 1e6)) * time.Millisecond
			w.commitEvery = min(w.commitEvery, commitEveryMax)
		}
	}
}

// compareTopics notes the compacted topics, and the topics whose records differ from the mean of all topics.
func (w *workload) compareTopics(r *report) {
	t := w.tally
	var compacted float64
	for i, topic := range w.topics {
		own := t.ofTopic(topic)
		if own.removed() > 0.005 {
			r.notef("topic %s is compacted, and %s of the period's records are gone: they count in the rate, but "+
				"the sizes, keys and batches are those of the remaining records; a shorter --last avoids this",
				topic.name, percent(own.removed()))
		} else if topic.compacted {
			r.notef("topic %s is compacted, but the period's records are still complete", topic.name)
		}
		if topic.compacted || own.removed() > 0.005 {
			compacted += w.topicShare(i)
		}
		if own.records == 0 || max(w.topicShare(i), own.wire/t.wire) < 0.05 {
			continue
		}
		if differ(t.values/t.records, own.values/own.records) || differ(t.wire/t.records, own.wire/own.records) {
			r.notef("topic %s has values of %.0f bytes and stores %.0f bytes per record, but the workload gives every "+
				"topic the mean of %.0f and %.0f: learn the topic alone to reproduce it", topic.name,
				own.values/own.records, own.wire/own.records, t.values/t.records, t.wire/t.records)
		}
	}
	w.compacted = compacted >= 0.5 && w.Keys != "none"
}

// differ reports whether a value misses its target by more than 10 %.
func differ(value, target float64) bool { return math.Abs(value-target) > 0.1*target }
