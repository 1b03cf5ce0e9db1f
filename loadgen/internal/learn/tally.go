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
	s.offsets, s.records, s.markers = s.offsets+o.offsets, s.records+o.records, s.markers+o.markers
	s.values, s.wire, s.sampled = s.values+o.values, s.wire+o.wire, s.sampled+o.sampled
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
		if left -= item.weight; left <= 0 || i == len(list)-1 {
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

// tally holds the statistics of a sample. Its floating-point numbers are weighted.
type tally struct {
	sums
	period        *period
	probes        int
	seen, covered int64 // the numbers of records and of offsets that were read

	partitions map[*partition]*sums
	sizes      map[int32]float64 // of the values that are not tombstones
	keys       map[*topic]map[uint64]keyCount

	batches, raw          float64
	codecs                [len(codecNames)]float64 // the uncompressed bytes of each codec
	keyed, keyBytes       float64
	headerBytes           float64
	tombstones            float64
	transactional, aborts float64
	producers             []weighted // the number of producer ids in each piece
	commitGaps            []weighted // the ms between two markers of a producer

	times     []weighted // the timestamps that lie in the time that the user asked for
	old       float64    // the records whose timestamps lie before that time
	misplaced float64    // the records of times that are far from the step that their offsets imply
	// stamps holds the sampled records of each partition. Their timestamps are coarse, so that jitter is no disorder.
	stamps map[*partition][]position
}

func newTally(per *period) *tally {
	return &tally{period: per, partitions: map[*partition]*sums{}, sizes: map[int32]float64{},
		keys: map[*topic]map[uint64]keyCount{}, stamps: map[*partition][]position{}}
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
			if own.markers += p.weight; b.aborts {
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
		t.covered += piece.offsets
	}
}

// addBatch adds the sampled records of a batch. Each record gets its share of the batch's size.
func (t *tally) addBatch(p *partition, b *batch, weight float64, own *sums) {
	if t.keys[p.topic] == nil {
		t.keys[p.topic] = map[uint64]keyCount{}
	}
	keys, shrink := t.keys[p.topic], float64(b.wire-batchHeaderBytes)/float64(b.raw)
	for _, r := range b.records {
		raw, part := weight*float64(r.raw), weight/float64(b.count)
		own.records, own.wire = own.records+weight, own.wire+part*batchHeaderBytes+raw*shrink
		own.values += weight * float64(max(r.value, 0))
		t.seen, t.batches, t.raw = t.seen+1, t.batches+part, t.raw+raw
		t.codecs[b.codec] += raw
		t.headerBytes += weight * float64(r.headers)
		if b.transactional {
			t.transactional += weight
		}
		if r.key >= 0 {
			t.keyed, t.keyBytes = t.keyed+weight, t.keyBytes+weight*float64(r.key)
			keys[r.keyHash] = keyCount{keys[r.keyHash].seen + 1, keys[r.keyHash].weight + float32(weight)}
		}
		if r.key >= 0 && r.value < 0 {
			t.tombstones += weight
		} else {
			t.sizes[min(max(r.value, 0), valueBytesMax)] += weight
		}
		t.addTime(p, r, weight)
	}
}

func (t *tally) addTime(p *partition, r record, weight float64) {
	per := t.period
	slack := max((per.to-per.from)/int64(per.steps), 1000)
	t.stamps[p] = append(t.stamps[p], position{r.offset, r.millis / slack})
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
		all, ordered = all+len(stamps), ordered+len(inOrder(stamps))
	}
	return ratio(float64(all-ordered), float64(all))
}

// ofTopic returns the sums of a topic.
func (t *tally) ofTopic(of *topic) (total sums) {
	for _, p := range of.partitions {
		if own := t.partitions[p]; own != nil {
			total.add(own)
		}
	}
	return total
}

// written returns the number of records that were written to each partition of a topic in the period. An offset whose
// record compaction has removed counts, and a transaction marker does not.
func (t *tally) written(of *topic) []float64 {
	whole, counts := t.ofTopic(of), make([]float64, len(of.partitions))
	for i, p := range of.partitions {
		own := t.partitions[p]
		if own == nil || own.sampled < min(p.offsets(), 200) {
			own = &whole
		}
		counts[i] = float64(p.offsets()) * (1 - ratio(own.markers, own.offsets))
	}
	return counts
}
