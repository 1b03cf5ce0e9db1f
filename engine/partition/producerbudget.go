package partition

import (
	"fmt"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/shrink"
)

// A partition that forgot a recent producer would store that producer's retry a second time. The memory for producers
// is therefore bounded by refusing new producers. Only the leader refuses, in Stamp. Apply and New accept any number of
// producers, so the replicas agree whatever their budgets are, and stored data always opens.
//
// The refusals must fall on the topics that have filled the budget. A topic may therefore exceed the budget by a
// reserve, minus the producers that the topic already has. A topic that is larger than the reserve stops at the budget.
// A leader learns that a follower's budget is used up about a second or 1,024 producers late.

const (
	// producerMemoryBytes is the memory for one producer in one partition, including the unused capacity of the table.
	producerMemoryBytes = 256
	// keptProducersMax limits the producers of one partition, because each checkpoint and each snapshot holds them all.
	keptProducersMax = 1 << 17
	// markerDivisor divides a limit to give the number of producers that markers may add beyond that limit. A
	// transaction whose batch was refused still needs its marker.
	markerDivisor = 4
	// reserveEighths is the reserve in eighths of the budget. The markers of a large topic leave a part of it.
	reserveEighths = 3
	// reserveMarkerDivisor divides the budget to give the number of producers that markers may add beyond the limit of
	// their topic. With a quarter, the markers of a few crowded topics would take the reserve of all other topics.
	reserveMarkerDivisor = 32
	// refusalDivisor divides the limit on a node's producers to give the limit on its tracked refusals.
	refusalDivisor = 4
)

var (
	errNodeProducers = fmt.Errorf("%w: a node of the partition has no memory for another producer of this topic; "+
		"reuse producers, lower producer.id.expiration.ms, or raise the memory limit", replica.ErrOverloaded)
	errPartitionProducers = fmt.Errorf("%w: the partition has reached its limit of %d producers; reuse producers, or "+
		"lower producer.id.expiration.ms", replica.ErrOverloaded, keptProducersMax)
	errKeepPending = fmt.Errorf("%w: the partition is enlarging its table of producers", replica.ErrOverloaded)
)

// ProducerBudget limits the memory that the partitions of one node use for producers. It is safe for concurrent use.
type ProducerBudget struct {
	max                 int64
	withheld            atomic.Int64 // see Scale
	producers, refusals atomic.Int64
	admitted, refused   atomic.Int64
	topics              atomic.Pointer[topicTable] // the pointer keeps ProducerBudget comparable
}

// topicTable holds the topics that have partitions in a ProducerBudget.
type topicTable struct {
	mu   sync.Mutex
	byID map[ids.TopicID]*topicUse // guarded by mu
	peak shrink.Peak               // of byID
}

// table returns the table of topics, which it creates on the first call.
func (b *ProducerBudget) table() *topicTable {
	if b.topics.Load() == nil {
		b.topics.CompareAndSwap(nil, &topicTable{byID: map[ids.TopicID]*topicUse{}})
	}
	return b.topics.Load()
}

// topicUse is one topic's part of a ProducerBudget.
type topicUse struct {
	id         ids.TopicID
	producers  atomic.Int64
	partitions int // guarded by topicTable.mu
}

// NewProducerBudget returns a budget of the given size.
func NewProducerBudget(bytes int64) *ProducerBudget {
	return &ProducerBudget{max: bytes / producerMemoryBytes}
}

// Scale sets the budget to a percentage of its original size. It removes no producer.
func (b *ProducerBudget) Scale(percent int64) { b.withheld.Store(b.max * (100 - percent) / 100) }

// size returns the number of producers for which the budget has room.
func (b *ProducerBudget) size() int64 { return b.max - b.withheld.Load() }

// limit returns the use of the budget from which a topic with the given number of producers gets no new producer.
func (b *ProducerBudget) limit(producers int64) int64 {
	return b.size() + max(0, b.size()*reserveEighths/8-producers)
}

// TopicPercents returns how many percent of its limit each topic has reached, for the topics that get no new producer.
// The entry for the zero id holds for all other topics. The result is nil if the budget has room for every topic.
func (b *ProducerBudget) TopicPercents() map[ids.TopicID]int64 {
	used := b.producers.Load()
	if used < b.size() {
		return nil
	}
	percent := func(producers int64) int64 { return 100 * used / max(b.limit(producers), 1) }
	percents := map[ids.TopicID]int64{{}: percent(0)}
	t := b.table()
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, topic := range t.byID {
		if p := percent(topic.producers.Load()); p >= 100 {
			percents[id] = p
		}
	}
	return percents
}

// ProducerStats describes a ProducerBudget. A producer counts once for each partition that it has written to.
type ProducerStats struct {
	Producers, Max    int64
	Admitted, Refused int64 // the batches of new producers that the node's leaders have accepted and refused
}

// Percent returns how much of the budget is used.
func (s ProducerStats) Percent() int64 { return 100 * s.Producers / max(s.Max, 1) }

// Bytes returns the memory that the producers take.
func (s ProducerStats) Bytes() int64 { return s.Producers * producerMemoryBytes }

// Stats returns the use of the budget.
func (b *ProducerBudget) Stats() ProducerStats {
	return ProducerStats{b.producers.Load(), b.size(), b.admitted.Load(), b.refused.Load()}
}

// share is one partition's part of a counter of the node. It is safe for concurrent use.
type share struct {
	total    *atomic.Int64
	own      atomic.Int64
	mu       sync.Mutex
	released bool
}

func (s *share) set(n int) {
	if s.own.Load() == int64(n) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.released {
		s.total.Add(int64(n) - s.own.Swap(int64(n)))
	}
}

func (s *share) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
	s.total.Add(-s.own.Swap(0))
}

// admission is the state with which a leader decides about new producers.
type admission struct {
	budget     *ProducerBudget
	share      share
	topic      *topicUse
	topicShare share // the partition's part of topic.producers
	leaveTopic sync.Once
	unlimited  bool         // see Config.AdmitAll
	keepDue    atomic.Bool  // see KeepCommand
	peerUse    atomic.Int64 // see SetPeerUse
}

func (a *admission) joinTopic(id ids.TopicID) {
	t := a.budget.table()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[id] == nil {
		t.byID[id] = &topicUse{id: id}
	}
	a.topic = t.byID[id]
	a.topic.partitions++
	a.topicShare.total = &a.topic.producers
}

// ReleaseBudget returns the partition's memory to its ProducerBudget. Call it when the replica is closed. It is
// idempotent and safe for concurrent use.
func (p *Partition) ReleaseBudget() {
	a := &p.admission
	a.share.release()
	a.topicShare.release()
	p.refused.share.release()
	a.leaveTopic.Do(func() {
		t := a.budget.table()
		t.mu.Lock()
		defer t.mu.Unlock()
		a.topic.partitions--
		if a.topic.partitions == 0 {
			shrink.Delete(&t.byID, &t.peak, a.topic.id)
		}
	})
}

// SetPeerUse tells the partition the highest percentage of its limit that the partition's topic has reached on
// the nodes of the other replicas; see ProducerBudget.TopicPercents. It is safe for concurrent use.
func (p *Partition) SetPeerUse(percent int64) { p.admission.peerUse.Store(percent) }

// producerCount includes the producers whose first batch is not applied yet. Only the worker may call it.
func (p *Partition) producerCount() int { return len(p.producers.slots) + p.pending.newProducers }

func (p *Partition) chargeBudget() {
	a := &p.admission
	n := p.producerCount()
	if a.share.own.Load() != int64(n) {
		a.share.set(n)
		a.topicShare.set(n)
	}
}

// admitProducer decides whether a batch or a marker may add a producer to the table.
func (p *Partition) admitProducer(marker bool) error {
	a := &p.admission
	t := &p.producers
	n := p.producerCount()
	if p.Settings().ProducerExpiryMS == 0 || a.unlimited {
		return nil
	}
	if !t.keeps && n == t.max/2 {
		a.keepDue.Store(true)
	}
	reached := func(used, limit int64) bool { return used >= limit && (!marker || used-limit >= limit/markerDivisor) }
	used, limit := a.budget.producers.Load(), a.budget.limit(a.topic.producers.Load())
	if marker {
		limit += a.budget.size() / reserveMarkerDivisor
	}
	switch {
	case reached(used, a.budget.size()) && used >= limit,
		reached(a.peerUse.Load(), 100):
		a.budget.refused.Add(1)
		return errNodeProducers
	case reached(int64(n), keptProducersMax):
		a.budget.refused.Add(1)
		return errPartitionProducers
	case !t.keeps && n >= t.max:
		a.keepDue.Store(true)
		return errKeepPending
	}
	a.budget.admitted.Add(1)
	return nil
}

// KeepCommand returns a command that the leader should propose before the next batch, or nil. The command lifts
// Config.ProducersMax. Housekeep returns the command too, but too late for a burst of new producers. KeepCommand does
// not block and is safe for concurrent use.
func (p *Partition) KeepCommand() []byte {
	if due := &p.admission.keepDue; !due.Load() || !due.Swap(false) {
		return nil
	}
	return encodeCommand(kindKeep, uint64(p.Settings().ProducerExpiryMS))
}

const (
	// clockTicksPerExpiry is how many times per producer expiry period the leader replicates its clock through the log.
	// It determines how precisely idle producers expire.
	clockTicksPerExpiry = 24
	// clockJumpMS is the least difference between the leader's clock and the replicated clock that counts as a jump.
	clockJumpMS = 2 * 60 * 60 * 1000
)

// producerCommands returns the commands of Housekeep that make idle producers expire.
func (p *Partition) producerCommands(nowMS int64) (out [][]byte) {
	p.applying.Lock()
	defer p.applying.Unlock()
	t, wanted := &p.producers, p.Settings().ProducerExpiryMS
	if len(t.slots) == 0 {
		return nil
	}
	expiryMS := t.expiryMS
	mayEvictSoon := !t.keeps && len(t.slots) >= t.max/2
	if wanted > 0 && (wanted != expiryMS || mayEvictSoon) {
		out, expiryMS = append(out, encodeCommand(kindKeep, uint64(wanted))), wanted
	}
	switch passed := nowMS - t.clockMS; {
	case nowMS <= 0:
	case wanted > 0 && passed < -clockJumpMS: // no producer would expire until the time has caught up
		out = append(out, encodeCommand(kindSetClock, uint64(nowMS)))
	case wanted > 0 && passed > max(clockJumpMS, expiryMS/2) && t.all[t.oldest].seenMS != unticked:
		// The jump counts as half of the expiry, or producers that wrote a moment ago could expire.
		out = append(out, encodeCommand(kindSetClock, uint64(nowMS-expiryMS/2)), ClockCommand(nowMS))
	case passed >= max(expiryMS/clockTicksPerExpiry, 1):
		out = append(out, ClockCommand(nowMS))
	}
	return out
}
