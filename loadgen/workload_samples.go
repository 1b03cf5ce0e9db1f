package loadgen

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// Samples holds the user's own record contents. Each list is optional. The producers of a topic take the entries of a
// list in turn, and start again at the end of the list.
type Samples struct {
	// Values are sent unchanged, and replace Workload.Size and Workload.Compressibility. The data that verification
	// needs travels in a record header named ProofHeader, which adds 46 bytes to each record.
	Values [][]byte
	// Bodies are like Values, except that the verification data overwrites the first 40 bytes of each value. The
	// records then have exactly the size of the samples. A body must have at least 40 bytes. Bodies and Values exclude
	// each other.
	Bodies [][]byte
	// Keys replace the generated keys. With a Workload.Keys.Kind other than none, that distribution selects among these
	// keys. A key's partition is the one that Kafka's Java client would choose.
	Keys [][]byte
	// Headers holds sets of record headers. Each record carries one set.
	Headers [][]kgo.RecordHeader
	// Sources lists the files and directories that SampleFiles.AddTo and ReadWorkload read the samples from. Each key
	// is the first path that they tried, and its value is the path at which they found the samples.
	Sources map[string]string `json:"-"`
}

// ProofHeader is the name of the record header that holds the verification data if the value is the user's own.
const ProofHeader = proof.Detached

// SampleBytesMax limits the total size of the samples, which every agent holds in memory.
const SampleBytesMax = 256 << 20

func (s *Samples) validate() error {
	if s == nil {
		return nil
	}
	values := measure(s.values(), sliceLen)
	keys := measure(s.Keys, sliceLen)
	headers := measure(s.Headers, headerBytes)
	switch total := values.total + keys.total + headers.total; {
	case len(s.Values) > 0 && len(s.Bodies) > 0:
		return usage("the samples have both values and bodies")
	case len(s.Bodies) > 0 && values.least < proof.HeaderBytes:
		return usage("a sample has %d bytes, fewer than the verification header's %d", values.least, proof.HeaderBytes)
	case values.most+keys.most+headers.most > recordBytesMax:
		return usage("the largest value, key and headers of the samples add up to %d bytes, more than the limit of %d",
			values.most+keys.most+headers.most, recordBytesMax)
	case total > SampleBytesMax:
		return usage("the samples have %d MiB, more than the limit of %d MiB", total>>20, SampleBytesMax>>20)
	case slices.ContainsFunc(s.Headers, func(set []kgo.RecordHeader) bool { return len(set) > proof.CoveredMax }):
		return usage("a sample has more than %d headers", proof.CoveredMax)
	}
	return nil
}

// values returns the list Values or Bodies, whichever is set.
func (s *Samples) values() [][]byte {
	switch {
	case s == nil:
		return nil
	case len(s.Bodies) > 0:
		return s.Bodies
	}
	return s.Values
}

// bufferBytes returns the size of the buffer that each record in flight needs, or 0 if the values are generated.
func (s *Samples) bufferBytes() int {
	switch {
	case len(s.values()) == 0:
		return 0
	case len(s.Bodies) > 0:
		return measure(s.Bodies, sliceLen).most
	}
	return proof.HeaderBytes
}

// extent summarizes a list of sizes in bytes.
type extent struct{ least, most, total int }

func measure[T any](list []T, size func(T) int) (e extent) {
	for i, item := range list {
		n := size(item)
		if i == 0 || n < e.least {
			e.least = n
		}
		e.most, e.total = max(e.most, n), e.total+n
	}
	return e
}

func sliceLen(b []byte) int { return len(b) }

// headerBytes returns an upper bound on the encoded size of record headers.
func headerBytes(set []kgo.RecordHeader) (n int) {
	for _, h := range set {
		n += len(h.Key) + len(h.Value) + 8
	}
	return n
}

// recordSizes describes the sizes of a workload's records, in bytes.
type recordSizes struct {
	least, most int // of a value
	buffer      int // what a record in flight counts towards Config.BufferedBytesMax
	batch       int // an upper bound on the size of a batch with one record
}

func (w *Workload) recordSizes() recordSizes {
	if w.TopicShapes != nil {
		return w.sizesOfTopics()
	}
	r := recordSizes{least: w.Size.least(), most: w.Size.max(), buffer: usedBytes(w.Size.mean())}
	s := w.Samples
	if list := s.values(); len(list) > 0 {
		e := measure(list, sliceLen)
		r = recordSizes{least: e.least, most: e.most, buffer: max(e.total/len(list), s.bufferBytes())}
	}
	r.batch = r.most + batchRoom + w.HeaderBytes
	if s != nil {
		r.batch += measure(s.Keys, sliceLen).most + measure(s.Headers, headerBytes).most
	}
	return r
}

// contents holds the samples in the form in which all producers of a process share them.
type contents struct {
	Samples
	values    [][]byte
	checksums []uint32 // of the body of each value
	flattened [][]byte // each set of headers, as the checksum covers it
	murmur2   kgo.TopicPartitioner
}

// newContents returns nil if the workload has neither samples nor record headers.
func newContents(w Workload) *contents {
	if w.HeaderBytes > 0 && w.TopicShapes == nil {
		w.ownSamples().Headers = w.paddings()
	}
	s := w.Samples
	if s == nil {
		return nil
	}
	c := &contents{Samples: *s, values: s.values(), murmur2: kgo.StickyKeyPartitioner(nil).ForTopic("")}
	for _, value := range s.Values {
		c.checksums = append(c.checksums, proof.Checksum(0, value))
	}
	for _, body := range s.Bodies {
		c.checksums = append(c.checksums, proof.BodyCRC(body))
	}
	for _, set := range s.Headers {
		c.flattened = append(c.flattened, proof.Flatten(set))
	}
	return c
}

// setContents sets the value, the key and the record headers of the record in s. If the record has a key, it also sets
// s.part. It returns the place for the verification header, and the checksum that the header continues.
func (p *producer) setContents(s *slot) (header []byte, crc uint32) {
	if p.runs != nil {
		return p.setTopicContents(s)
	}
	c := p.load.contents
	generatesValues := c == nil || len(c.values) == 0
	if len(p.slots) == 1 && !p.draws.sizes.fixed() && generatesValues {
		s.setSize(p.draws.size())
	}
	s.rec.Value, crc = s.value[:s.size], s.body
	detached := s.size < proof.HeaderBytes
	if value := p.rare.take(); value != nil {
		s.rec.Value = value
		crc = proof.Checksum(0, value)
		detached = true
	} else if detached {
		s.rec.Value = s.value[proof.HeaderBytes:][:s.size]
	}
	if c != nil {
		crc = c.apply(s, p.sample(), crc)
	}
	if detached {
		s.addCopy(s.value)
	}
	if p.draws.key != nil || c != nil && len(c.Keys) > 0 {
		p.setKey(s)
	}
	p.turn++
	if share := p.load.cfg.Tombstones; share > 0 && p.draws.rng.Float64() < share {
		return s.makeTombstone()
	}
	return s.value, crc
}

// sample returns the number of the next record among all records of its topic, if all producers keep pace.
func (p *producer) sample() int { return p.turn/p.topics*p.seats + p.seat }

// apply gives the record in s the value and the record headers whose turn it is. It returns the record's new checksum.
func (c *contents) apply(s *slot, turn int, crc uint32) uint32 {
	if len(c.values) > 0 {
		i := turn % len(c.values)
		s.rec.Value, crc = c.values[i], c.checksums[i]
		if len(c.Bodies) > 0 {
			s.rec.Value = s.value[:copy(s.value, c.values[i])]
		} else if s.rec.Value == nil { // an empty value is not a tombstone
			s.rec.Value = []byte{}
		}
	}
	s.headers = s.headers[:0]
	if len(c.Headers) > 0 {
		i := turn % len(c.Headers)
		s.headers = append(s.headers, c.Headers[i]...)
		crc = proof.Checksum(crc, c.flattened[i])
	}
	s.covered = uint8(len(s.headers))
	if len(c.Values) > 0 {
		s.headers = append(s.headers, kgo.RecordHeader{Key: ProofHeader, Value: s.value})
	}
	s.rec.Headers = s.headers
	return crc
}

// setKey sets the key of the record in s, and the partition that belongs to the key.
func (p *producer) setKey(s *slot) {
	id, c := p.sample(), p.load.contents
	if p.draws.key != nil {
		id = p.draws.key()
	}
	topic := p.firstTopic + p.turn%p.topics
	if p.load.router != nil {
		topic = p.load.layout.TopicOf(p.first + p.pickPartition())
	}
	from, to := p.load.layout.Range(topic)
	if c == nil || len(c.Keys) == 0 {
		s.rec.Key = s.key[:]
		putKey(s.rec.Key, int32(id))
		s.part = from - p.first + p.load.partitionOfKey(topic, id)
		return
	}
	if s.rec.Key = c.Keys[id%len(c.Keys)]; s.rec.Key == nil {
		s.rec.Key = []byte{}
	}
	partition, weighted := p.load.router.OfKey(topic, id%len(c.Keys))
	if !weighted {
		partition = int32(c.murmur2.Partition(&s.rec, int(to-from)))
	}
	s.part = from - p.first + partition
}
