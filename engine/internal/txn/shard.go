package txn

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/mutant"
)

// Config configures a Shard. All fields are required, except the shares.
type Config struct {
	Log       coordinator.Log
	Epoch     ids.LeaderEpoch // of the log's partition
	Partition ids.Partition
	// IDMemory limits the transactional ids, and OpenMemory limits the partitions of open transactions.
	IDMemory, OpenMemory coordinator.Share
	// Barrier makes the shard wait for the appends of an earlier Shard of the same epoch before it loads the log.
	Barrier       bool
	Settings      func() Settings
	NewProducerID func(context.Context) (ids.ProducerID, error)
	// Mark makes one attempt to write a marker to partitions. It returns the partitions that may still lack it.
	Mark  func(context.Context, partition.Marker, []Partitions) []Partitions
	Sites Sites
	// NowMS returns the time for records and markers. PastMS returns a lower bound on the time, or 0 if none is known.
	NowMS, PastMS func() int64
	Counters      *Counters
	Logger        *slog.Logger
}

// Settings holds the broker configs that apply to transactions.
type Settings struct {
	TimeoutMax time.Duration // transaction.max.timeout.ms
	Expiry     time.Duration // transactional.id.expiration.ms
}

// Counters counts the decisions of all shards of a node.
type Counters struct {
	Committed, Aborted atomic.Int64
	Forced             atomic.Int64 // aborted after a timeout, or because a new producer has taken over the id
}

func (c *Counters) count(d decision) {
	switch {
	case d.commit:
		c.Committed.Add(1)
	case d.forced:
		c.Forced.Add(1)
	default:
		c.Aborted.Add(1)
	}
}

// Shard coordinates the transactional ids of one partition of Topic, during one term of this node's leadership.
type Shard struct {
	cfg    Config
	ctx    context.Context // done once the shard has stopped
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and the fields of each entry
	loaded  bool
	entries map[string]*entry
	open    map[string]*entry // the entries with an open transaction
	spare   ids.ProducerID    // an unused producer id, or ids.NoProducer
}

// entry is a transactional id in memory.
type entry struct {
	State
	saved    chan struct{} // closed when the last record is committed; nil if the state was loaded
	ended    chan struct{} // closed when the markers of the last decision are applied, and nil afterwards
	deadline time.Time     // when the ongoing transaction times out, or when the transaction began to end
}

// state returns nil if e is nil.
func (e *entry) state() *State {
	if e == nil {
		return nil
	}
	return &e.State
}

// Open starts loading the log and returns immediately. Requests fail with Loading until the log is loaded.
func Open(cfg Config) *Shard {
	s := &Shard{cfg: cfg, open: map[string]*entry{}, spare: ids.NoProducer}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.work.Go(s.run)
	return s
}

// Close stops the shard. Waiting requests fail with NotCoordinator. Close is idempotent.
func (s *Shard) Close() {
	s.mu.Lock() // no request starts a goroutine afterwards
	s.cancel()
	s.mu.Unlock()
	s.work.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.IDMemory.Reset()
	s.cfg.OpenMemory.Reset()
}

// Stopped reports whether the shard has lost its log and must be replaced.
func (s *Shard) Stopped() bool { return s.ctx.Err() != nil }

// status returns OK if the shard serves requests. The caller holds s.mu.
func (s *Shard) status() Code {
	switch {
	case s.Stopped():
		return NotCoordinator
	case !s.loaded:
		return Loading
	}
	return OK
}

// endingWait is how long a request waits for the markers of the previous transaction before it fails with Concurrent.
// The client would otherwise have to back off before nearly every transaction.
const endingWait = 2 * time.Second

// change calls the step callback with s.mu held, and returns its code once the id's state is durable. The entry is nil
// if the id is unknown. If the step returns Concurrent or needsProducerID, change removes the obstacle and calls the
// step again. If confirm is false, a successful step that saves nothing needs no confirmation of the leadership.
func (s *Shard) change(ctx context.Context, id string, confirm bool, step func(*entry) Code) Code {
	for {
		code, after, wrote := s.attempt(id, step)
		switch code {
		case Loading, NotCoordinator:
			return code
		case needsProducerID:
			spare, err := s.cfg.NewProducerID(ctx)
			if err != nil {
				return Loading // Kafka's answer while it cannot allocate an id
			}
			s.mu.Lock()
			s.spare = spare
			s.mu.Unlock()
			continue
		case Concurrent:
			limited, cancel := context.WithTimeout(ctx, endingWait)
			code = s.await(limited, after.ended)
			cancel()
			if code == NotAvailable {
				return Concurrent
			}
			continue
		}
		if failed := s.await(ctx, after.saved); failed != OK && !mutant.EarlyAnswer.On() {
			return failed
		}
		if !wrote && (confirm || code != OK) {
			if _, _, err := s.cfg.Log.Bounds(ctx); err != nil {
				return NotCoordinator
			}
		}
		return code
	}
}

// attempt runs a step once. It returns a copy of the entry, and whether the step has saved a record.
func (s *Shard) attempt(id string, step func(*entry) Code) (code Code, after entry, wrote bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if code := s.status(); code != OK {
		return code, after, false
	}
	var before chan struct{}
	e := s.entries[id]
	if e != nil {
		before = e.saved
	}
	code = step(e)
	if e = s.entries[id]; e != nil {
		after = *e
	}
	return code, after, after.saved != before
}

// await waits until a channel is closed. It returns at once if the channel is nil.
func (s *Shard) await(ctx context.Context, done <-chan struct{}) Code {
	if done == nil {
		return OK
	}
	select {
	case <-done:
		return OK
	case <-s.ctx.Done():
		return NotCoordinator
	case <-ctx.Done():
		return NotAvailable
	}
}

// save changes the state of an id, and appends its record. The caller holds s.mu.
func (s *Shard) save(id string, next State) {
	e := s.entries[id]
	if e == nil {
		e = new(entry)
		s.entries[id] = e
		s.cfg.IDMemory.Charge(idBytes + len(id))
	}
	s.cfg.OpenMemory.Charge(topicsSize(next.Topics) - topicsSize(e.Topics))
	if next.Phase == Ongoing && e.Phase != Ongoing {
		e.deadline = time.Now().Add(time.Duration(next.TimeoutMS) * time.Millisecond)
	}
	next.UpdateMS = max(next.UpdateMS, next.StartMS, s.cfg.NowMS())
	value, err := json.Marshal(&next)
	if err != nil {
		panic("BUG: encode the state of a transaction: " + err.Error())
	}
	e.State, e.saved = next, s.append(id, value)
	delete(s.open, id)
	if e.Open() || mutant.KeepEnded.On() {
		s.open[id] = e
	}
}

// append submits a record, which is a tombstone if the value is nil. The returned channel is closed when the record is
// committed. If the append fails, the shard stops instead, because its memory is then ahead of its log.
func (s *Shard) append(id string, value []byte) chan struct{} {
	saved := make(chan struct{})
	done := func(_ ids.Offset, err error) {
		if err != nil {
			s.cancel()
		} else {
			close(saved)
		}
	}
	if err := s.cfg.Log.Append(coordinator.Batch(s.cfg.NowMS(), []byte(id), value), done); err != nil {
		done(0, err)
	}
	return saved
}

// task names an operation on the shard's partition, for the report of a problem.
func (s *Shard) task(operation string) string {
	return fmt.Sprintf("%s of %s/%d", operation, Topic, s.cfg.Partition)
}

// Len returns the number of transactional ids.
func (s *Shard) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries)
}
