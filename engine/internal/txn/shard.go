package txn

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/sleep"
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
			if cancel(); code == NotAvailable {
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

// takeProducer assigns the spare producer id to p. It returns false if there is none. The caller holds s.mu.
func (s *Shard) takeProducer(p *Producer) bool {
	if s.spare == ids.NoProducer {
		return false
	}
	*p, s.spare = Producer{s.spare, firstEpoch}, ids.NoProducer
	return true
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
	if delete(s.open, id); e.Open() {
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

// The pauses between the attempts to write markers double from markPauseMin to markPauseMax.
const (
	markPauseMin = 10 * time.Millisecond
	markPauseMax = 500 * time.Millisecond
)

// retry repeats an attempt until it succeeds. It returns false if the shard stops first.
func (s *Shard) retry(attempt func() bool) bool {
	for pause := markPauseMin; !attempt(); pause = min(2*pause, markPauseMax) {
		if !sleep.For(s.ctx, pause) {
			return false
		}
	}
	return true
}

// writeMarkers writes the markers of a committed decision. It returns false if the shard stops first.
func (s *Shard) writeMarkers(marker partition.Marker, topics []Partitions) bool {
	left := topics
	mark := func() bool {
		left = s.cfg.Mark(s.ctx, marker, left)
		return len(left) == 0
	}
	return s.retry(func() bool { return s.cfg.Sites.AwaitState(s.ctx, topics) }) && s.retry(mark) &&
		s.retry(func() bool { return s.cfg.Sites.AwaitOffsets(s.ctx, topics) })
}

// startEnding starts the goroutine that writes the markers of a decision. The caller holds s.mu.
func (s *Shard) startEnding(id string, e *entry) {
	e.ended, e.deadline = make(chan struct{}), time.Now()
	saved, marker, topics := e.saved, *e.Marker, e.Topics
	s.work.Go(func() {
		if !mutant.EarlyMarkers.On() && s.await(s.ctx, saved) != OK {
			return
		}
		if len(topics) > 0 && !s.writeMarkers(marker, topics) {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		next := e.State
		if next.Phase, next.Topics = CompleteAbort, nil; marker.Commit {
			next.Phase = CompleteCommit
		}
		if !s.Stopped() {
			s.save(id, next)
			close(e.ended)
			e.ended = nil
		}
	})
}

const (
	// timeoutInterval is how often the shard looks for transactions that have timed out, and retries a failed load.
	timeoutInterval = time.Second
	// expiryInterval is how often the shard looks for unused transactional ids. appendsMax limits the pending
	// appends of the timeouts and of the expiry.
	expiryInterval = time.Minute
	appendsMax     = 128
)

// run loads the log, and then enforces the timeouts.
func (s *Shard) run() {
	if !s.loadUntilDone() {
		return
	}
	s.work.Go(func() { s.every(expiryInterval, s.expire) })
	s.every(timeoutInterval, s.abortOverdue)
	problem.Clear(s.cfg.Logger, problem.TaskFailing, s.task(endTask))
}

// every calls a function periodically until the shard stops.
func (s *Shard) every(interval time.Duration, do func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			do()
		case <-s.ctx.Done():
			return
		}
	}
}

const endTask = "end the transactions"

// task names an operation on the shard's partition, for the report of a problem.
func (s *Shard) task(operation string) string {
	return fmt.Sprintf("%s of %s/%d", operation, Topic, s.cfg.Partition)
}

// loadUntilDone retries the load until it succeeds. It returns false if the shard stops first.
func (s *Shard) loadUntilDone() bool {
	task := s.task("load the transactions")
	defer problem.Clear(s.cfg.Logger, problem.CoordinatorFailing, task)
	for err := s.load(); err != nil; err = s.load() {
		if s.Stopped() || coordinator.CodeOf(err) == int16(NotCoordinator) {
			s.cancel()
			return false
		}
		s.cfg.Logger.Error("failed to load transactions; will retry", "err", err)
		problem.Attempt(s.cfg.Logger, problem.CoordinatorFailing, task, err)
		if !sleep.For(s.ctx, timeoutInterval) {
			return false
		}
	}
	return true
}

// load reads the states from the log, and resumes the open transactions.
func (s *Shard) load() error {
	if s.cfg.Barrier && s.await(s.ctx, s.append("", nil)) != OK { // no client can use the empty id
		return coordinator.ErrLost
	}
	values := map[string][]byte{}
	err := coordinator.Replay(s.ctx, s.cfg.Log, func(b []byte) error {
		if _, isMarker := partition.ParseMarker(b); isMarker {
			return nil
		}
		return partition.EachRecord(b, func(r *partition.Record) {
			if r.Value == nil {
				delete(values, string(r.Key))
			} else {
				values[string(r.Key)] = slices.Clone(r.Value)
			}
		})
	})
	if err != nil {
		return err
	}
	entries := make(map[string]*entry, len(values))
	for id, value := range values {
		e := new(entry)
		if json.Unmarshal(value, &e.State) != nil || e.Phase == "" || e.ending() && e.Marker == nil {
			return fmt.Errorf("the record with the key %.100q is not the state of a transaction; if the topic holds "+
				"your own data, copy the topic and delete it", id)
		}
		entries[id], values[id] = e, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries, s.loaded = entries, true
	for id, e := range entries {
		s.cfg.IDMemory.Charge(idBytes + len(id))
		s.cfg.OpenMemory.Charge(topicsSize(e.Topics))
		if !e.Open() || s.Stopped() {
			continue
		}
		if e.ending() && mutant.ForgetMarkers.On() {
			e.Topics = nil
		}
		s.open[id] = e
		if e.ending() {
			s.startEnding(id, e)
			continue
		}
		left := min(e.StartMS+int64(e.TimeoutMS)-s.cfg.NowMS(), int64(e.TimeoutMS))
		e.deadline = time.Now().Add(time.Duration(left) * time.Millisecond)
	}
	s.cfg.IDMemory.Activate()
	s.cfg.OpenMemory.Activate()
	return nil
}

// abortOverdue aborts the transactions that have timed out, and fences their producers. It reports a transaction
// that does not end as a problem.
func (s *Shard) abortOverdue() {
	overdue := func(e *entry) bool { return e != nil && e.Phase == Ongoing && time.Now().After(e.deadline) }
	var due []string
	var stuck error
	s.mu.Lock()
	for id, e := range s.open {
		if overdue(e) && !mutant.NoTimeout.On() {
			due = append(due, id)
		}
		if time.Since(e.deadline) > problem.Lasting {
			stuck = fmt.Errorf("the transaction %.100q stays in the state %s; check that its partitions accept writes",
				id, e.Phase)
		}
	}
	s.mu.Unlock()
	problem.Attempt(s.cfg.Logger, problem.TaskFailing, s.task(endTask), stuck)
	for step := range slices.Chunk(due, appendsMax) {
		ctx, cancel := context.WithTimeout(s.ctx, endingWait)
		var aborts sync.WaitGroup
		for _, id := range step {
			aborts.Go(func() {
				s.change(ctx, id, false, func(e *entry) Code { // after a failure, the next round tries again
					if !overdue(e) {
						return OK
					}
					return s.decide(id, e, decision{bump: true, forced: true, previous: new(e.Producer)})
				})
			})
		}
		aborts.Wait()
		cancel()
	}
}

// expire deletes the transactional ids that have been unused for Settings.Expiry.
func (s *Shard) expire() {
	before := s.cfg.PastMS() - s.cfg.Settings().Expiry.Milliseconds()
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.entries))
	s.mu.Unlock()
	for step := range slices.Chunk(all, appendsMax) {
		var saved chan struct{}
		s.mu.Lock()
		for _, id := range step {
			if e := s.entries[id]; !e.Open() && e.UpdateMS <= before && !s.Stopped() {
				delete(s.entries, id)
				s.cfg.IDMemory.Charge(-idBytes - len(id))
				saved = s.append(id, nil)
			}
		}
		s.mu.Unlock()
		if s.await(s.ctx, saved) != OK {
			return
		}
	}
}

// Len returns the number of transactional ids.
func (s *Shard) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries)
}
