package partition

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Config configures New. A zero value selects the default that the field's comment gives.
type Config struct {
	Settings Settings
	// Cold is the partition's cold tier. It may be nil if entries are never moved out of the log.
	Cold Cold
	// State is the result of Partition.State that was stored with Cold's last checkpoint, or nil.
	State []byte
	// ProducersMax bounds the number of idempotent producers that are tracked until the log lifts that bound; see
	// KeepCommand. Default: 16384.
	ProducersMax int
	// ProducerExpiryMS is the idle time after which a producer's state expires, until the log has replicated
	// Settings.ProducerExpiryMS. Default: 86,400,000 (one day).
	ProducerExpiryMS int64
	// ParkedMax limits how many duplicate batches may wait for their original batch to commit. Default: 1024.
	ParkedMax int
	// ParkedFull counts the duplicate batches that were rejected with ErrOverloaded because ParkedMax was reached.
	// Several partitions may share the counter, and it may outlive them. It may be nil.
	ParkedFull *atomic.Uint64
	// AbortedPerList is the number of aborted transactions that AbortedList moves into one log entry. Default: 2048.
	AbortedPerList int
	// Budget is shared by the partitions of a node; see ReleaseBudget. Default: no limit.
	Budget *ProducerBudget
	// Topic identifies the partitions whose producers count together in the Budget.
	Topic ids.TopicID
	// AdmitAll makes the partition refuse no producer. It is for a log whose coordinator limits the producers.
	AdmitAll bool
}

func (c *Config) setDefaults() {
	c.ProducersMax = cmp.Or(c.ProducersMax, 16384)
	c.ProducerExpiryMS = cmp.Or(c.ProducerExpiryMS, 24*60*60*1000)
	c.ParkedMax = cmp.Or(c.ParkedMax, 1024)
	c.AbortedPerList = cmp.Or(c.AbortedPerList, abortedPerList)
	if c.Budget == nil {
		c.Budget = NewProducerBudget(math.MaxInt64)
	}
	if c.ParkedFull == nil {
		c.ParkedFull = new(atomic.Uint64)
	}
}

func (c *Config) validate() error {
	if min(c.ProducersMax, c.ParkedMax, c.AbortedPerList) < 0 || c.ProducerExpiryMS < 0 {
		return fmt.Errorf("partition: limits must not be negative in config %+v", *c)
	}
	return nil
}

// Partition is the Kafka view of one replicated log, and the state machine that the replica drives. The package
// documentation lists which goroutines may call each method.
type Partition struct {
	settings   atomic.Pointer[Settings]
	parkedMax  int
	parkedFull *atomic.Uint64
	cold       coldTier
	watch      watchers
	refused    refusals
	admission  admission

	abortedPerList int
	firstExpiryMS  int64 // Config.ProducerExpiryMS

	// Only the Raft group's worker goroutine accesses these fields.
	leading bool
	term    ids.Term
	next    ids.Offset // the offset that Stamp assigns next
	pending pending
	freed   []stamped // applied batches whose waiting duplicates still need a reply from Apply
	// transactional is false as long as no producer can have a transaction. The checks for transactions are then
	// skipped.
	transactional bool

	// logEnd is a copy of p.next that other goroutines can read.
	logEnd atomic.Int64
	// bytesOut is the part of Traffic that readers count.
	bytesOut atomic.Int64

	// The applying mutex guards the three fields below, which other goroutines read only rarely. The worker holds it
	// during Apply. If both mutexes are needed, lock p.applying before p.mu.
	applying  sync.Mutex
	producers producers
	applied   ids.LogIndex
	seen      ids.LogIndex // index of the last entry that the restored checkpoint includes; see checkpoint.go

	// mu guards the state that readers use. It is held for one lookup or one chunk of entries, never during I/O.
	mu         sync.Mutex
	hot        hotTier
	index      hotIndex // index.end is the offset after the last applied batch
	visibility visibility
	epochs     epochs
	arrivals   arrivals

	observations []observation // the log's end offset at past times, oldest first; see dateUntimed
	start        ids.Offset
	moved        ids.LogIndex

	recordsIn, bytesIn int64 // see TakeTraffic

	extension
}

// extension is the replicated state of transactions and log compaction. It is guarded by Partition.mu.
type extension struct {
	extended bool                          // a transactional batch, a sparse batch or a carrier was applied
	unstable []unstable                    // ordered by first offset
	openAt   map[ids.ProducerID]ids.Offset // the first offset of each open transaction
	aborted  abortedIndex

	published  ids.LogIndex // the last entry that this state includes
	stepped    bool         // a command of a step was applied
	generation *generation
	unfinished []piece      // the pieces of a pass that is not committed
	parts      []part       // the parts of a step that is not committed
	carriers   []carrierRun // the carriers that may lie between batches that are still needed
	dirtyBytes int64        // an estimate of the size of the batches above the horizon; 0 if there is no horizon
}

// uncleaned is the generation of a partition that was never cleaned.
var uncleaned = new(generation)

// New returns a partition that starts at the end of the cold tier. The caller must apply all later entries again, and
// must call Attach before the first Read. Errors: ErrCheckpoint.
func New(c Config) (*Partition, error) {
	c.setDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	p := &Partition{parkedMax: c.ParkedMax, parkedFull: c.ParkedFull, cold: adaptCold(c.Cold), pending: newPending(),
		visibility: visibility{upTo: replica.ShowAll, inherited: notLeading},
		producers:  newProducers(c.ProducersMax, c.ProducerExpiryMS)}
	p.generation = uncleaned
	p.abortedPerList = c.AbortedPerList
	p.arrivals = newArrivals()
	p.producers.onForget = p.refused.expire
	p.firstExpiryMS = c.ProducerExpiryMS
	p.admission.budget = c.Budget
	p.admission.share.total = &c.Budget.producers
	p.admission.unlimited = c.AdmitAll
	p.refused.share.total = &c.Budget.refusals
	p.refused.totalMax = c.Budget.max / refusalDivisor
	p.SetSettings(c.Settings)
	if c.Cold != nil {
		p.applied, p.index.end = c.Cold.End()
		p.moved = p.applied
	}
	if err := p.restore(c.State); err != nil {
		return nil, err
	}
	p.published = max(p.applied, p.seen)
	if c.Cold != nil && c.Cold.Start() > p.generation.firstOriginal(p.start) {
		// Retention may have deleted files after the state was saved. The command that advanced the log start will be
		// applied again, but reads of the deleted offsets must fail even before then. Compaction saves the state
		// before it deletes files.
		p.setStart(c.Cold.Start())
	}
	p.setNext(p.index.end)
	p.admission.joinTopic(c.Topic)
	p.chargeBudget()
	return p, nil
}

// Attach sets the reader for the entries that are not in the cold tier.
func (p *Partition) Attach(h Hot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hot = adaptHot(h)
}

// Settings returns the topic's current configs, which are shared and must not be modified. SetSettings replaces them.
// Both are safe for concurrent use and do not block.
func (p *Partition) Settings() *Settings { return p.settings.Load() }

func (p *Partition) SetSettings(s Settings)  { p.settings.Store(&s) }
func (p *Partition) setNext(next ids.Offset) { p.next = next; p.logEnd.Store(int64(next)) }

// Offsets returns the partition's current start and end offsets. On a leader, LogEnd includes batches that have offsets
// but are not yet committed. On a follower it is the end of the applied batches. Offsets is safe for concurrent use.
func (p *Partition) Offsets() Offsets {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.offsets()
}

// offsets implements Offsets. The caller holds p.mu. After a restart, the restored log start can be ahead of the
// entries replayed so far, so the log start is capped at the high watermark.
func (p *Partition) offsets() Offsets {
	hw := p.highWatermark()
	return Offsets{LogStart: min(p.start, hw), LastStable: p.lastStable(hw), HighWatermark: hw,
		LogEnd: max(hw, ids.Offset(p.logEnd.Load()))}
}

// EpochEnd implements OffsetForLeaderEpoch. It returns the largest epoch at or below the requested one, and its
// exclusive end offset. The latest epoch ends at the log end. EpochEnd is safe for concurrent use. Source: KIP-101,
// KIP-320.
func (p *Partition) EpochEnd(epoch ids.LeaderEpoch) EpochEnd {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epochs.end(epoch, p.offsets().LogEnd)
}

var _ replica.StateMachine = (*Partition)(nil)
