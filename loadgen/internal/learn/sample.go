package learn

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"

	"dyno/loadgen/internal/shape"
)

// The offsets of all partitions in the period are laid end to end, and divided into strata of equal length. A probe
// reads a run of consecutive offsets at a random place in one stratum. The length of the run is fixed before the probe
// starts, because a probe that stopped after a number of bytes would prefer small records. The run lies wholly in the
// stratum, so a record within one run's length of an edge is read less often than inner records, whatever its size.
// The strata are visited in an order in which every prefix is spread evenly, so the sample spans the period even if the
// budget or an interruption ends it early.
const (
	strataMax       = 1024
	probesAtOnce    = 4
	sampleOffsets   = 1 << 20 // limits the memory and the CPU time
	probeOffsetsMax = 2 * sampleOffsets
	inflatedMax     = 8 << 30 // limits the bytes that are decompressed
	pilotProbes     = 12
	fetchMin        = 1 << 10
	fetchMax        = 4 << 20
	topicSampleMin  = 256 // a topic with fewer sampled offsets gets glanceProbes probes of its own
	glanceProbes    = 8
)

// sampler reads a sample of the period.
type sampler struct {
	*source
	active   []*partition
	starts   []int64 // the position of each active partition's first offset, followed by the total
	rng      *rand.Rand
	progress func(done float64)

	// These sums over all probes predict the cost of the next probe.
	offsets, wire, batches float64
	inflated               int64
	skipped                error // why a batch was skipped
}

// piece is the part of a probe that lies in one partition.
type piece struct {
	partition *partition
	offsets   int64 // that were read, without those of skipped batches
	batches   []batch
}

// probe is a run of offsets and what was read there.
type probe struct {
	at, length int64
	weight     float64 // how many offsets of the period each offset of the probe stands for
	pieces     []piece
	inflated   int64
	skipped    error
	err        error
}

// newSampler returns a sampler for those of the given partitions that have offsets in the period.
func (s *source) newSampler(partitions []*partition) *sampler {
	m := &sampler{source: s, starts: []int64{0}, rng: rand.New(rand.NewPCG(1, 2))}
	for _, p := range partitions {
		if p.offsets() > 0 {
			m.starts = append(m.starts, m.total()+p.offsets())
			m.active = append(m.active, p)
		}
	}
	return m
}

// sample reads the sample. It leaves enough of the budget to list the end offsets again.
func (s *source) sample(ctx context.Context, per *period, progress func(done float64)) *tally {
	m := s.newSampler(s.partitions(func(*partition) bool { return true }))
	m.progress = progress
	defer s.meter.restrict(s.meter.left() - min(s.meter.left()/8, int64(len(m.active)+100)*2*lookupBytes))()
	pilot, t := newTally(per), newTally(per)
	surveyBytes := s.meter.left()
	if len(s.topics) > 1 { // the rest is for the topics that the survey misses
		surveyBytes -= surveyBytes / 8 * int64(min(1+len(s.topics)/50, 4))
	}
	lift := s.meter.restrict(surveyBytes)
	err := m.pilot(ctx, pilot)
	if err == nil {
		err = m.survey(ctx, t)
	}
	lift()
	if t.probes < pilot.probes && t.seen < pilot.seen {
		t = pilot
	}
	if len(s.topics) > 1 && t.seen > 0 {
		s.sampleRareTopics(ctx, t)
	}
	s.reportUnreadable()
	switch {
	case ctx.Err() != nil:
	case t.seen == 0 && err != nil:
		s.report.failf("failed to read a record: %v", err)
	case t.seen == 0 && m.skipped != nil:
		s.report.failf("failed to read a record: %v", m.skipped)
	case t.seen == 0 && len(s.report.failures) == 0:
		s.report.failf("the period holds only transaction markers and deleted records")
	case m.skipped != nil:
		s.report.notef("some records are missing from the sample: %v", m.skipped)
	case t.seen > 0 && t.probes < 30 && t.covered < m.total()/2:
		s.report.notef("the sample comes from only %d places, so it may not be typical: raise --max-bytes", t.probes)
	}
	return t
}

func (m *sampler) total() int64 { return m.starts[len(m.active)] }

// sampleRareTopics gives a sample of its own to each topic of which the survey has seen too little. Such a sample
// replaces only the statistics of its topic. The topics with the fewest sampled records go first.
func (s *source) sampleRareTopics(ctx context.Context, t *tally) {
	rare := slices.DeleteFunc(slices.Clone(s.topics), func(of *topic) bool {
		return t.ofTopic(of).sampled >= min(s.newSampler(of.partitions).total(), topicSampleMin)
	})
	slices.SortStableFunc(rare, func(a, b *topic) int { return cmp.Compare(t.ofTopic(a).seen, t.ofTopic(b).seen) })
	for i, of := range rare {
		own := newTally(t.period)
		err := s.newSampler(of.partitions).glance(ctx, own, s.meter.left()/int64(len(rare)-i))
		if own.seen > t.ofTopic(of).seen {
			t.topics[of] = own.ofTopic(of)
			maps.Copy(t.partitions, own.partitions)
		}
		if err != nil {
			return
		}
	}
}

// glance reads a few short probes. It stops early once it has received about the given number of bytes.
func (m *sampler) glance(ctx context.Context, t *tally, bytes int64) error {
	limit, strata := m.meter.received()+bytes, min(glanceProbes, m.total())
	for i := range strata {
		offsetBytes, batchBytes, _ := m.costs()
		if t.seen > 0 && m.meter.received()+int64(batchBytes) > limit {
			break
		}
		from, to := i*m.total()/strata, (i+1)*m.total()/strata
		affordable := int64(float64(limit-m.meter.received()) / float64(strata-i) / offsetBytes)
		p := &probe{length: min(to-from, topicSampleMin/glanceProbes, max(affordable, 1))}
		if i == 0 && m.total() > topicSampleMin { // the size of the records is unknown
			p.length = min(p.length, 8)
		}
		p.at = from + m.rng.Int64N(to-from-p.length+1)
		p.weight = float64(to-from) / float64(p.length)
		if err := m.run(ctx, t, []*probe{p}); err != nil {
			return err
		}
	}
	return nil
}

// pilot reads a few probes of growing length, to learn the sizes of records and batches.
func (m *sampler) pilot(ctx context.Context, t *tally) error {
	floor := m.meter.left() - m.meter.left()/16
	for i := 0; i < pilotProbes && m.meter.left() > floor && t.covered < m.total(); i++ {
		length := min(int64(4)<<min(i, 7), m.total())
		if m.wire > 0 {
			length = max(min(length, int64(float64(m.meter.left()/64)*m.offsets/m.wire)), 1)
		}
		at := int64(shape.Spaced(uint64(i+1)) * float64(m.total()-length))
		if err := m.run(ctx, t, []*probe{{at: at, length: length, weight: 1 / float64(length)}}); err != nil {
			return err
		}
	}
	return nil
}

// costs returns the mean bytes per offset, and the mean bytes and offsets per batch.
func (m *sampler) costs() (offsetBytes, batchBytes, batchOffsets float64) {
	if m.batches == 0 {
		return 100, 100, 1
	}
	return m.wire / m.offsets, m.wire / m.batches, m.offsets / m.batches
}

// survey reads one probe in each stratum, for as long as the budget lasts.
func (m *sampler) survey(ctx context.Context, t *tally) error {
	_, batchBytes, batchOffsets := m.costs()
	total := float64(m.total())
	strata := min(total/max(4*batchOffsets, 64), float64(m.meter.left())/max(4*batchBytes, 4*fetchMin))
	order := make([]uint64, min(max(int64(strata), 16), strataMax, m.total()))
	for i := range order {
		order[i] = uint64(i)
	}
	slices.SortFunc(order, func(a, b uint64) int { return cmp.Compare(shape.Spaced(a), shape.Spaced(b)) })
	n, budget := float64(len(order)), float64(m.meter.left())
	for len(order) > 0 && m.inflated < inflatedMax {
		offsetBytes, batchBytes, batchOffsets := m.costs()
		left, waste := float64(m.meter.left()), 2*batchBytes+fetchMin
		length := min(max((0.8*left/float64(len(order))-waste)/offsetBytes, batchOffsets, 1), sampleOffsets/n)
		cost := min(length, total/n)*offsetBytes + waste
		if left < cost && t.probes > 0 {
			break
		}
		var wave []*probe
		for range min(max(int(left/cost/8), 1), probesAtOnce, len(order)) {
			from, to := int64(float64(order[0])*total/n), int64(float64(order[0]+1)*total/n)
			p := &probe{length: min(int64(length), to-from)}
			p.at = from + m.rng.Int64N(to-from-p.length+1)
			p.weight = float64(to-from) / float64(p.length)
			wave, order = append(wave, p), order[1:]
		}
		if err := m.run(ctx, t, wave); err != nil {
			return err
		}
		m.progress(max(1-float64(len(order))/n, 1-float64(m.meter.left())/budget))
	}
	return nil
}

// run reads probes concurrently, and adds the complete ones to the tally.
func (m *sampler) run(ctx context.Context, t *tally, wave []*probe) (err error) {
	var wg sync.WaitGroup
	for _, p := range wave {
		wg.Go(func() { m.read(ctx, p) })
	}
	wg.Wait()
	for _, p := range wave {
		m.inflated, m.skipped = m.inflated+p.inflated, cmp.Or(m.skipped, p.skipped)
		if err = cmp.Or(err, p.err); p.err != nil {
			continue
		}
		t.add(p)
		for _, piece := range p.pieces {
			m.offsets += float64(piece.offsets)
			for _, b := range piece.batches {
				part := float64(len(b.records)) / float64(b.count)
				m.wire, m.batches = m.wire+part*float64(b.wire), m.batches+part
			}
		}
	}
	return err
}

// read reads a probe. It omits the partitions that cannot be fetched.
func (m *sampler) read(ctx context.Context, p *probe) {
	i := sort.Search(len(m.active), func(i int) bool { return m.starts[i+1] > p.at })
	for end := p.at + p.length; i < len(m.active) && m.starts[i] < end; i++ {
		shift := m.active[i].bounds[0] - m.starts[i]
		piece, err := m.readPiece(ctx, p, m.active[i], max(p.at, m.starts[i])+shift, min(end, m.starts[i+1])+shift)
		if err == nil {
			p.pieces = append(p.pieces, piece)
		} else if ctx.Err() != nil || errors.Is(err, errBudget) {
			p.err = err
			return
		}
	}
}

// readPiece reads the offsets [from, to) of a partition.
func (m *sampler) readPiece(ctx context.Context, p *probe, part *partition, from, to int64) (piece, error) {
	found := piece{partition: part, offsets: to - from}
	offsetBytes, batchBytes, _ := m.costs()
	for from < to {
		want := min(int64(float64(to-from)*offsetBytes+batchBytes), fetchMax, m.meter.left()/(2*probesAtOnce))
		data, err := m.fetch(ctx, part, from, max(want, fetchMin))
		if err != nil {
			return found, err
		}
		before := from
		for from < to {
			var b batch
			if b, data, err = m.decode(data, from, to); err == io.EOF {
				break
			}
			p.inflated += int64(b.raw)
			if p.inflated > inflatedMax/8 {
				p.skipped = errors.New("the batches are too large after decompression")
				found.offsets -= to - from
				return found, nil
			} else if err != nil {
				p.skipped, found.offsets = err, found.offsets-max(min(b.next, to)-from, 0)
			} else if len(b.records) > 0 {
				found.batches = append(found.batches, b)
			}
			from = max(from, b.next)
		}
		if from == before { // compaction has removed the remaining records
			break
		}
	}
	return found, nil
}
