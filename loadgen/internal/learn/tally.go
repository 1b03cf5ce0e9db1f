package learn

import (
	"cmp"
	"slices"
	"sort"
)

// sums holds weighted sums over sampled records.
type sums struct {
	offsets          float64 // includes transaction markers and the records that compaction has removed
	records, markers float64
	values           float64 // the bytes of the values
	wire             float64 // the bytes as stored, with the batch headers
	sampled          int64   // the number of offsets, without weights
}

func (s *sums) add(o *sums) {
	s.offsets += o.offsets
	s.records += o.records
	s.markers += o.markers
	s.values += o.values
	s.wire += o.wire
	s.sampled += o.sampled
}

// removed returns the share of the offsets whose records compaction has removed.
func (s *sums) removed() float64 { return ratio(s.offsets-s.records-s.markers, s.offsets) }

// weighted is a number with the weight of the records that have it.
type weighted struct{ value, weight float64 }

// quantile sorts the list and returns a quantile of it, or 0 if it is empty.
func quantile(list []weighted, q float64) float64 {
	slices.SortFunc(list, func(a, b weighted) int { return cmp.Compare(a.value, b.value) })
	left := q * totalWeight(list)
	for i, item := range list {
		left -= item.weight
		if left <= 0 || i == len(list)-1 {
			return item.value
		}
	}
	return 0
}

func totalWeight(list []weighted) (total float64) {
	for _, item := range list {
		total += item.weight
	}
	return total
}

// ratio returns a/b, or 0 if b is 0.
func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// keyCount says how often a key is in the sample.
type keyCount struct {
	seen   int32
	weight float32
}

// profile holds the statistics of the sampled records of one topic, or of all topics. Its floating-point numbers are
// weighted.
type profile struct {
	sums
	seen  int64               // the number of records that were read
	sizes map[int32]float64   // of the values that are not tombstones
	keys  map[uint64]keyCount // nil for all topics together

	batches, raw    float64
	codecs          [len(codecNames)]float64 // the uncompressed bytes of each codec
	keyed, keyBytes float64
	headerBytes     float64
	tombstones      float64
	transactional   float64
	spans           float64 // the ms from the first to the last sampled record of each batch
}

// lifetime is the time from the first to the last sampled record of a producer id, in ms.
type lifetime struct{ from, to int64 }

// tally holds the statistics of a sample. Its floating-point numbers are weighted.
type tally struct {
	profile
	period  *period
	probes  int
	covered int64 // the number of offsets that were read

	partitions map[*partition]*sums
	topics     map[*topic]*profile

	aborts     float64
	producers  []weighted         // the number of producer ids in each piece
	lifetimes  map[int64]lifetime // by producer id
	anonymous  float64            // the records without a producer id
	commitGaps []weighted         // the ms between two markers of a producer

	times     []weighted // the timestamps that lie in the time that the user asked for
	old       float64    // the records whose timestamps lie before that time
	misplaced float64    // the records of times that are far from the step that their offsets imply
	// stamps holds the sampled records of each partition.
	stamps map[*partition][]position
}

func newTally(per *period) *tally {
	return &tally{period: per, partitions: map[*partition]*sums{}, profile: profile{sizes: map[int32]float64{}},
		topics: map[*topic]*profile{}, lifetimes: map[int64]lifetime{}, stamps: map[*partition][]position{}}
}

func (t *tally) add(p *probe) {
	if len(p.pieces) > 0 {
		t.probes++
	}
	for _, piece := range p.pieces {
		own := &sums{offsets: p.weight * float64(piece.offsets), sampled: piece.offsets}
		producers, marked := map[int64]bool{}, map[int64]int64{}
		for i := range piece.batches {
			b := &piece.batches[i]
			if !b.control {
				producers[b.producer] = true
				t.addBatch(piece.partition, b, p.weight, own)
				continue
			}
			own.markers += p.weight
			if b.aborts {
				t.aborts += p.weight
			}
			if previous, ok := marked[b.producer]; ok {
				t.commitGaps = append(t.commitGaps, weighted{float64(b.records[0].millis - previous), p.weight})
			}
			marked[b.producer] = b.records[0].millis
		}
		t.producers = append(t.producers, weighted{float64(len(producers)), own.records})
		if t.partitions[piece.partition] == nil {
			t.partitions[piece.partition] = &sums{}
		}
		t.partitions[piece.partition].add(own)
		t.sums.add(own)
		t.ofTopic(piece.partition.topic).sums.add(own)
		t.covered += piece.offsets
	}
}

// addBatch adds the sampled records of a batch. Each record gets its share of the batch's size.
func (t *tally) addBatch(p *partition, b *batch, weight float64, own *sums) {
	t.addRecords(b, weight)
	t.ofTopic(p.topic).addRecords(b, weight)
	shrink := float64(b.wire-batchHeaderBytes) / float64(b.raw)
	for _, r := range b.records {
		own.records += weight
		own.wire += weight * (batchHeaderBytes/float64(b.count) + float64(r.raw)*shrink)
		own.values += weight * float64(max(r.value, 0))
		t.addTime(p, r, weight)
	}
	if b.producer < 0 {
		t.anonymous += weight * float64(len(b.records))
		return
	}
	first, last := b.records[0].millis, b.records[len(b.records)-1].millis
	if known, ok := t.lifetimes[b.producer]; ok {
		first, last = min(first, known.from), max(last, known.to)
	}
	t.lifetimes[b.producer] = lifetime{first, max(first, last)}
}

// addRecords adds the sampled records of a batch to everything but the sums.
func (p *profile) addRecords(b *batch, weight float64) {
	part := weight * float64(len(b.records)) / float64(b.count)
	p.seen += int64(len(b.records))
	p.batches += part
	p.spans += part * float64(max(b.records[len(b.records)-1].millis-b.records[0].millis, 0))
	for _, r := range b.records {
		p.raw += weight * float64(r.raw)
		p.codecs[b.codec] += weight * float64(r.raw)
		p.headerBytes += weight * float64(r.headers)
		if b.transactional {
			p.transactional += weight
		}
		if r.key >= 0 {
			p.keyed, p.keyBytes = p.keyed+weight, p.keyBytes+weight*float64(r.key)
		}
		if r.key >= 0 && p.keys != nil {
			known := p.keys[r.keyHash]
			p.keys[r.keyHash] = keyCount{known.seen + 1, known.weight + float32(weight)}
		}
		if r.key >= 0 && r.value < 0 {
			p.tombstones += weight
		} else {
			p.sizes[min(max(r.value, 0), valueBytesMax)] += weight
		}
	}
}

// producersAtOnce returns the highest number of producer ids that were in use at the same time. A producer that
// restarts gets a new id, so the number of all ids would be too high.
func (t *tally) producersAtOnce() (most int) {
	var starts, ends []int64
	for _, life := range t.lifetimes {
		starts, ends = append(starts, life.from), append(ends, life.to)
	}
	slices.Sort(starts)
	slices.Sort(ends)
	for i, start := range starts {
		ended, _ := slices.BinarySearch(ends, start)
		most = max(most, i+1-ended)
	}
	return max(most, int(quantile(t.producers, 0.5)))
}

func (t *tally) addTime(p *partition, r record, weight float64) {
	per := t.period
	slack := per.slack()
	t.stamps[p] = append(t.stamps[p], position{r.offset, r.millis})
	if r.millis < per.earliest {
		t.old += weight
	}
	if per.to == 0 || r.millis < per.earliest || r.millis > per.to+clockSlack {
		return
	}
	t.times = append(t.times, weighted{float64(min(r.millis, per.to)), weight})
	step := sort.Search(per.steps-1, func(i int) bool { return p.bounds[i+1] > r.offset })
	if !p.unlisted && (r.millis < per.start(step)-slack || r.millis > per.start(step+1)+slack) {
		t.misplaced += weight
	}
}

// disorder returns the smallest share of the sampled records without which the timestamps are in order.
func (t *tally) disorder() float64 {
	var all, ordered int
	for _, stamps := range t.stamps {
		coarse := slices.Clone(stamps) // jitter is no disorder
		for i := range coarse {
			coarse[i].millis /= t.period.slack()
		}
		all, ordered = all+len(coarse), ordered+len(inOrder(coarse))
	}
	return ratio(float64(all-ordered), float64(all))
}

// forgetRecords frees the memory that grows with the sample, because the calibration needs memory too.
func (t *tally) forgetRecords() {
	t.times, t.stamps = nil, nil
	for _, p := range t.topics {
		p.keys = nil
	}
}

// ofTopic returns the profile of a topic, which is empty if none of its records was read.
func (t *tally) ofTopic(of *topic) *profile {
	if t.topics[of] == nil {
		t.topics[of] = &profile{sizes: map[int32]float64{}, keys: map[uint64]keyCount{}}
	}
	return t.topics[of]
}

// written returns the number of records that were written to each partition of a topic in the period. An offset whose
// record compaction has removed counts, and a transaction marker does not.
func (t *tally) written(of *topic) []float64 {
	whole, counts := &t.ofTopic(of).sums, make([]float64, len(of.partitions))
	for i, p := range of.partitions {
		own := t.partitions[p]
		if own == nil || own.sampled < min(p.offsets(), 200) {
			own = whole
		}
		counts[i] = float64(p.offsets()) * (1 - ratio(own.markers, own.offsets))
	}
	return counts
}
