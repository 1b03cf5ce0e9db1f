package loadgen

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
)

// If the topics have their own shapes, a record buffer (slot) cannot be filled in advance, because any topic may use it
// next. Each value is then cut from a payload that has the topic's compressibility. A small value is copied into the
// slot, so that it can begin with the verification header. A larger value stays in the payload, which all producers
// share, and carries that header in a record header.

// copiedBytesMax is the size of the largest value that is copied, and so the size of each slot.
const copiedBytesMax = shape.CopiedBytesMax

// ofTopic returns the workload of one topic, with its defaults.
func (w *Workload) ofTopic(topic int) Workload {
	own, t := *w, w.TopicShapes.Of(topic)
	own.TopicShapes = nil
	if t.Sizes != nil {
		own.Size = Size{Mix: t.Sizes}
	}
	if t.Lognormal != "" {
		own.Size, _ = ParseSize(t.Lognormal) // validateTopicShapes reports the error
	}
	if t.Keys != "" {
		own.Keys, _ = ParseKeys(t.Keys) // validateTopicShapes reports the error
	}
	own.Compressibility = *cmp.Or(t.Compressibility, &w.Compressibility)
	own.HeaderBytes = *cmp.Or(t.HeaderBytes, &w.HeaderBytes)
	own.setDefaults()
	return own
}

// ofTopic returns the configuration as it applies to one topic.
func (c *Config) ofTopic(topic int) *Config {
	if c.Workload.TopicShapes == nil {
		return c
	}
	own, t := *c, c.Workload.TopicShapes.Of(topic)
	own.Topic, own.Topics = client.ID, 1
	own.Workload = c.Workload.ofTopic(topic)
	own.Workload.Weights = nil
	own.Tombstones = *cmp.Or(t.Tombstones, &c.Tombstones)
	if t.Tombstones == nil && !own.Workload.keyed() {
		own.Tombstones = 0
	}
	own.Partitions = cmp.Or(t.Partitions, c.Partitions)
	if c.Create && len(t.Configs) > 0 {
		own.TopicConfigs = map[string]string{}
		maps.Copy(own.TopicConfigs, c.TopicConfigs)
		maps.Copy(own.TopicConfigs, t.Configs)
	}
	return &own
}

// newTopic returns the number of partitions and the configs with which a topic is created.
func (c *Config) newTopic(topic int) (partitions int, configs map[string]string) {
	own := c.ofTopic(topic)
	return own.Partitions, own.TopicConfigs
}

// hasKeyedTopic reports whether the records of any topic have keys.
func (w *Workload) hasKeyedTopic() bool {
	if w.keyed() || w.TopicShapes == nil {
		return w.keyed()
	}
	for topic := range w.TopicShapes.ByNumber {
		if own := w.ofTopic(topic); own.keyed() {
			return true
		}
	}
	return false
}

// deletesKeys reports whether any topic gets tombstones.
func (c *Config) deletesKeys() bool {
	if c.Workload.TopicShapes == nil {
		return c.Tombstones > 0
	}
	for topic := range c.topicCount() {
		if c.ofTopic(topic).Tombstones > 0 {
			return true
		}
	}
	return false
}

func (c *Config) validateTopicShapes() error {
	shapes := c.Workload.TopicShapes
	switch {
	case shapes == nil:
		return nil
	case !c.weighsTopics():
		return usage("topic-shapes needs topic-weights")
	case c.Workload.Samples != nil:
		return usage("topic-shapes excludes values-from, keys-from and headers-from")
	}
	for _, topic := range slices.Sorted(maps.Keys(shapes.ByNumber)) {
		if topic >= c.topicCount() {
			return usage("topic-shapes has topic %d, but the %d topics are numbered from 0", topic, c.topicCount())
		}
		_, keysErr := ParseKeys(cmp.Or(shapes.Of(topic).Keys, "none"))
		_, sizeErr := ParseSize(cmp.Or(shapes.Of(topic).Lognormal, "1"))
		own := c.ofTopic(topic)
		own.Topic = fmt.Sprint("number ", topic)
		err := cmp.Or(keysErr, sizeErr, own.Workload.validate(), own.validateShapes(), own.validateCompaction())
		if err != nil {
			return fmt.Errorf("%w (topic %d of topic-shapes)", err, topic)
		}
	}
	return nil
}

// checkKeyCount rejects a run whose compacted topics have too many keys to verify. Each topic may have its own number.
func (c *Config) checkKeyCount(facts []topicFacts) error {
	keys := 0
	for topic, f := range facts {
		if f.Compacted && c.Verify {
			keys += c.Workload.ofTopic(topic).Keys.Count
		}
	}
	if keys > checkedKeysMax {
		return usage("the compacted topics have %d keys, but the last values of at most %d can be verified: lower "+
			"--keys", keys, checkedKeysMax)
	}
	return nil
}

// meanOfTopics returns the mean of a figure over all records of a workload whose topics have their own shapes.
func (w *Workload) meanOfTopics(figure func(topic int, own Workload) float64) float64 {
	var total, weights float64
	for topic, weight := range cmp.Or(w.Weights, new(shape.Weights)).Topics {
		total += weight * figure(topic, w.ofTopic(topic))
		weights += weight
	}
	if weights == 0 { // validateTopicShapes rejects the workload
		return 1
	}
	return total / weights
}

// sizesOfTopics implements recordSizes for a workload whose topics have their own shapes.
func (w *Workload) sizesOfTopics() recordSizes {
	all := recordSizes{least: recordBytesMax}
	mean := w.meanOfTopics(func(_ int, own Workload) float64 {
		r := own.recordSizes()
		all = recordSizes{least: min(all.least, r.least), most: max(all.most, r.most), batch: max(all.batch, r.batch)}
		return float64(r.buffer)
	})
	all.buffer = max(int(mean), copiedBytesMax)
	return all
}

// sizesOfTopic returns the sizes of one topic's records. It also reports whether the topic needs its own limit on
// batches, because its shape has records that exceed the default limit.
func (c *Config) sizesOfTopic(topic int) (sizes recordSizes, ownLimit bool) {
	if c.Workload.TopicShapes == nil {
		return c.sizes, false
	}
	own := c.Workload.ofTopic(topic)
	sizes = own.recordSizes()
	return sizes, sizes.batch > batchBytes
}

// batchLimits returns a function that gives the size of a topic's largest batch.
func (c *Config) batchLimits() func(topic string) int32 {
	own, shared := map[string]int{}, cmp.Or(c.BatchBytes, batchBytes)
	for number, name := range c.TopicNames() {
		if sizes, ownLimit := c.sizesOfTopic(number); ownLimit {
			own[name] = sizes.batch
		}
	}
	return func(topic string) int32 { return int32(cmp.Or(own[topic], shared)) }
}

// runsMin is the number of runs below which a topic's share of the records is largely chance.
const runsMin = 10

// runNotes returns a note for each way in which the runs of topic-shapes change the load.
func (c *Config) runNotes() (notes []string) {
	if c.Workload.TopicShapes == nil {
		return nil
	}
	if !c.fitsSpread {
		notes = append(notes, "sticky-bytes is ignored, because the runs of topic-shapes decide when a producer "+
			"changes the partition")
	}
	records := cmp.Or(float64(c.Records), c.Rate*(c.Warmup+c.Duration).Seconds())
	weights, total := c.Workload.Weights.Topics, 0.0
	for _, weight := range weights {
		total += weight
	}
	few := 0
	for topic, weight := range weights {
		run, expected := c.Workload.TopicShapes.Of(topic).Run, records*weight/total
		if run > 1 && expected > 0 && expected < float64(runsMin*run) {
			few++
		}
	}
	if few > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d topics get fewer than %d runs of records, and may miss their "+
			"shares: lengthen the load, or lower run in topic-shapes", few, len(weights), runsMin))
	}
	return notes
}

// routerOfTopics implements router for a workload whose topics have their own shapes. The router picks the partition
// at which a run starts, so a topic with longer runs is picked less often.
func (w *Workload) routerOfTopics(layout *client.Layout) *shape.Router {
	runs := shape.Weights{Partitions: w.Weights.Partitions}
	keyShares := make([][]float64, len(w.Weights.Topics))
	for topic, weight := range w.Weights.Topics {
		runs.Topics = append(runs.Topics, weight/float64(max(w.TopicShapes.Of(topic).Run, 1)))
		if own := w.ofTopic(topic); own.keyed() {
			keyShares[topic] = own.Keys.shares(shape.HeadKeys(own.Keys.Count))
		}
	}
	return runs.Router(layout.Counts(), keyShares...)
}

// topicContents describes the records of one topic. All producers of a process share it.
type topicContents struct {
	workload   Workload
	tombstones float64
	run        int
	payload    []byte
}

// newTopicContents returns nil unless the topics have their own shapes.
func newTopicContents(cfg *Config) (topics []topicContents) {
	if cfg.Workload.TopicShapes == nil {
		return nil
	}
	lengths := map[float64]int{}
	for topic := range cfg.topicCount() {
		own := cfg.ofTopic(topic)
		w := own.Workload
		w.Compressibility = roundCompressibility(w.Compressibility)
		// A payload is larger than a batch, so that a codec finds no repeated value.
		lengths[w.Compressibility] = max(lengths[w.Compressibility], batchBytes+w.Size.max()+w.HeaderBytes)
		topics = append(topics, topicContents{workload: w, tombstones: own.Tombstones,
			run: max(cfg.Workload.TopicShapes.Of(topic).Run, 1)})
	}
	payloads := map[float64][]byte{}
	for compressibility, length := range lengths {
		payloads[compressibility] = make([]byte, length)
		fillBody(payloads[compressibility], bodyCell, compressibility, rand.NewChaCha8([32]byte{3}))
	}
	for i := range topics {
		topics[i].payload = payloads[topics[i].workload.Compressibility]
	}
	return topics
}

// roundCompressibility changes the size after compression by at most 4 %, so that any number of topics needs fewer than
// 50 payloads.
func roundCompressibility(compressibility float64) float64 {
	const step = 0.08
	random := math.Exp(step * math.Round(math.Log(1-compressibility)/step))
	return 1 - math.Round(random*bodyCell)/bodyCell
}

// topicWriter is one producer's state for one topic.
type topicWriter struct {
	*topicContents
	draws *draws
	next  int // the offset in the payload of the next value
}

// topicRuns is the state of a producer whose topics have their own shapes.
type topicRuns struct {
	writers   []topicWriter // by topic
	topic     int           // of the current run
	left      int           // the records that the current run still has
	flattened []byte        // reused for the checksum of the record header
}

// newTopicRuns returns nil unless the topics have their own shapes.
func (l *load) newTopicRuns(producer int) *topicRuns {
	if l.cfg.Workload.TopicShapes == nil {
		return nil
	}
	if l.topicContents == nil {
		l.topicContents = newTopicContents(l.cfg)
	}
	runs := &topicRuns{}
	for topic := range l.topicContents {
		c := &l.topicContents[topic]
		stream := uint64(topic)*uint64(l.cfg.Producers) + uint64(producer)
		runs.writers = append(runs.writers, topicWriter{topicContents: c,
			draws: newDraws(&c.workload, l.cfg.Seed, stream), next: int(shape.Spaced(stream) * batchBytes)})
	}
	return runs
}

// cut returns the next bytes of the payload.
func (w *topicWriter) cut(size int) []byte {
	if w.next+size > len(w.payload) {
		w.next = 0
	}
	w.next += size
	return w.payload[w.next-size : w.next]
}

// setTopicContents implements setContents for a load whose topics have their own shapes. It always sets s.part.
func (p *producer) setTopicContents(s *slot) (header []byte, crc uint32) {
	l, runs := p.load, p.runs
	if runs.left == 0 {
		p.part = p.pickPartition()
		runs.topic = l.layout.TopicOf(p.part)
		runs.left = runs.writers[runs.topic].run
	}
	runs.left--
	w := &runs.writers[runs.topic]
	s.part = p.part
	if w.draws.key != nil {
		id := w.draws.key()
		from, _ := l.layout.Range(runs.topic)
		s.rec.Key, s.part = s.key[:], from+l.partitionOfKey(runs.topic, id)
		putKey(s.rec.Key, int32(id))
	}
	if w.tombstones > 0 && w.draws.rng.Float64() < w.tombstones {
		return s.makeTombstone()
	}
	size := w.draws.size()
	copied := size >= proof.HeaderBytes && size <= copiedBytesMax
	if copied {
		s.rec.Value = s.value[:size]
		copy(s.rec.Value[proof.HeaderBytes:], w.cut(size-proof.HeaderBytes))
		crc = proof.BodyCRC(s.rec.Value)
	} else {
		s.rec.Value = w.cut(size)
		crc = proof.Checksum(0, s.rec.Value)
	}
	s.headers = s.headers[:0]
	if n := w.workload.HeaderBytes; n > 0 {
		s.headers = append(s.headers, kgo.RecordHeader{Key: paddingName, Value: w.cut(n - len(paddingName))})
		runs.flattened = proof.AppendFlattened(runs.flattened[:0], s.headers)
		crc = proof.Checksum(crc, runs.flattened)
	}
	s.rec.Headers, s.covered = s.headers, uint8(len(s.headers))
	if !copied {
		s.addCopy(s.value)
	}
	return s.value, crc
}
