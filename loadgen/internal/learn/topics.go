package learn

import (
	"math"
	"slices"

	"dyno/loadgen/internal/shape"
)

// topicModel is what was learnt about one topic.
type topicModel struct {
	Records
	source  *topic
	share   float64 // of the records of all topics
	configs map[string]string
	codec   int // of the stored batches
	run     int // see shape.Topic

	// The calibration predicts these properties from the given number of generated records.
	generated               int
	batchRecords, wireBytes float64
}

// fitRecords chooses the records of each topic, and the mix that a topic without a sample gets.
func (w *workload) fitRecords(r *report) {
	t := w.tally
	compacted := len(slices.DeleteFunc(slices.Clone(w.topics), func(of *topic) bool { return !w.isCompacted(of) }))
	mixKeys, keyedShare := "none", 0.0 // the mix has the keys of the busiest topic that has keys
	for i, topic := range w.topics {
		m, sample := &topicModel{source: topic, share: w.topicShare(i)}, t.ofTopic(topic)
		w.models = append(w.models, m)
		if sample.seen == 0 {
			continue
		}
		m.Records = w.fitSample(sample, func() string { return w.fitKeys(i, compacted, r) })
		if m.Keys != "none" && m.share > keyedShare {
			mixKeys, keyedShare = m.Keys, m.share
		}
		if keyed := sample.keyed / sample.records; keyed > 0.1 && keyed < 0.9 {
			r.differf("%s of the records have a key in topic %s, but a workload's topic has keys in all records or in "+
				"none", percent(keyed), topic.name)
		}
	}
	w.Records = w.fitSample(&t.profile, func() string { return mixKeys })
	for _, m := range w.models {
		if m.sample == nil {
			m.Records = w.Records
			r.differf("topic %s gets the mix of the other topics' records, because none of its records was read",
				m.source.name)
		}
	}
}

func (w *workload) isCompacted(t *topic) bool {
	return t.compacts() || w.tally.ofTopic(t).removed() > removedMin
}

// fitKeys returns the distribution of a topic's keys. The given number of compacted topics share the keys whose last
// values a load can verify.
func (w *workload) fitKeys(topic, compacted int, r *report) string {
	source, written := w.topics[topic], w.Weights.Topics[topic]
	sample := w.tally.ofTopic(source)
	keys := summarizeKeys(sample.keys)
	if sample.removed() > removedMin {
		keys.limitByCompaction(written, sample.removed())
	}
	if !w.isCompacted(source) || keys.countMax <= verifiedKeysMax/compacted {
		return keys.fitKeys()
	}
	unlimited := keys.fitKeys()
	keys.countMax = verifiedKeysMax / compacted
	limited := keys.fitKeys()
	if limited != unlimited && written > float64(keys.countMax)/10 {
		r.differf("topic %s gets the keys %s instead of %s, so that --verify can check all compacted topics",
			source.name, limited, unlimited)
	}
	return limited
}

// fitRuns chooses how many records a producer sends to a topic in a row. Runs let each topic keep the size of its
// batches although all topics share one linger.
func (w *workload) fitRuns() {
	// Each producer misses a topic's share by up to one run. With this many runs, these errors add up to about 5 %.
	runsMin := 20 * math.Sqrt(float64(w.Producers))
	for _, m := range w.models {
		run := m.sample.records / m.sample.batches
		if m.Keys != "none" {
			run = 1 + (run-1)*float64(len(m.source.partitions))
		}
		m.run = max(int(math.Round(min(run, m.share*w.records/runsMin))), 1)
	}
}

// model returns the settings for the generator, with the topics' current compressibilities.
func (w *workload) model() Model {
	model := w.Model
	if len(w.models) == 1 {
		model.Compressibility = w.models[0].Compressibility
		return model
	}
	model.Shapes = &shape.Topics{ByNumber: map[int]shape.Topic{}}
	for i, m := range w.models {
		model.Shapes.ByNumber[i] = shape.Topic{Partitions: len(m.source.partitions), Sizes: m.Sizes, Keys: m.Keys,
			Compressibility: &m.Compressibility, HeaderBytes: &m.HeaderBytes, Tombstones: &m.Tombstones, Run: m.run}
	}
	return model
}

// compareTopics reports the topics that differ in a property that all topics of a workload share.
func (w *workload) compareTopics(r *report) {
	all := make([]float64, w.tally.period.steps)
	for _, t := range w.topics {
		t.addSteps(all)
	}
	for _, m := range w.models {
		t := m.source
		if t.replicas != w.replicas() {
			r.differf("topic %s has the replication factor %d, but --rf applies to all topics", t.name, t.replicas)
		}
		own := make([]float64, len(all))
		t.addSteps(own)
		// Chance alone moves about two thirds of this share, because the records arrive in batches.
		chance := 0.6 * math.Sqrt(float64(len(own))/(sum(own)*m.sample.batches/m.sample.records))
		if moved := movedShare(own, all); w.Curve != nil && moved > 0.1+chance {
			r.differf("all topics of the workload follow one rate curve, which moves %s of the records of topic %s to "+
				"other times", percent(moved), t.name)
		}
	}
}

// replicas returns the highest replication factor.
func (w *workload) replicas() int {
	return slices.MaxFunc(w.topics, func(a, b *topic) int { return a.replicas - b.replicas }).replicas
}

// addSteps adds the topic's offsets in each step to the counts.
func (t *topic) addSteps(counts []float64) {
	for _, p := range t.partitions {
		if p.unlisted || len(p.bounds) != len(counts)+1 {
			continue
		}
		for step := range counts {
			counts[step] += float64(p.bounds[step+1] - p.bounds[step])
		}
	}
}

// movedShare returns the share of one distribution that must move to other steps to match another distribution.
func movedShare(a, b []float64) (share float64) {
	totalA, totalB := sum(a), sum(b)
	for i := range a {
		share += max(ratio(a[i], totalA)-ratio(b[i], totalB), 0)
	}
	return share
}
