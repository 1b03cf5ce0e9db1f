package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/sleep"
)

// Shard coordinates the consumer groups that are stored in one partition of __consumer_offsets. It is valid only during
// one Raft term in which this node leads that partition.
type Shard struct {
	cfg     Config
	ctx     context.Context
	cancel  context.CancelFunc
	work    sync.WaitGroup // tracks the shard's three goroutines
	results resultQueue
	wake    chan struct{} // capacity 1; signalled when the earliest deadline of any group changes

	topicsKnown atomic.Bool // this node's metadata covers every topic for which the shard has offsets

	mu       sync.Mutex
	state    error // ErrLoading while loading, nil while serving, and ErrLost once stopped
	groups   map[string]*group
	foreign  map[string][]byte                     // records of a newer dyno, by key; compaction keeps them
	stagedIn map[ids.ProducerID]map[stagedKey]bool // the offsets that each producer has staged
	// transactional is set once the log may hold a transaction. The shard then never rewrites its log.
	transactional bool
	due           deadlineHeap
	written       int64 // size of the log in bytes
	liveBytes     int64 // bytes written by the last compaction
	counts        Counts
	// sent counts the batches that the log has accepted, and completed counts the batches whose results were delivered.
	// Whenever the completed count changes, the progress channel is closed and replaced.
	sent, completed uint64
	progress        chan struct{}
}

// Counts holds the numbers of events that a shard has handled since it was opened.
type Counts struct {
	Commits    uint64 // successful OffsetCommit requests
	Rebalances uint64 // generations started
	Expired    uint64 // members removed after a timeout
}

// Open starts loading the log and returns immediately. Requests fail with ErrLoading until the log is loaded.
func Open(cfg Config) *Shard {
	s := &Shard{cfg: cfg, wake: make(chan struct{}, 1), progress: make(chan struct{}),
		state: ErrLoading, groups: map[string]*group{}, foreign: map[string][]byte{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.results.wake = make(chan struct{}, 1)
	s.work.Go(s.run)
	s.work.Go(s.deliver)
	return s
}

// Close stops the shard. Waiting requests fail with NOT_COORDINATOR. Close is idempotent.
func (s *Shard) Close() {
	s.stop()
	s.work.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset()
}

// reset drops the shard's state, and returns its memory to the budgets. mu must be held.
func (s *Shard) reset() {
	s.groups = map[string]*group{}
	s.foreign = map[string][]byte{}
	s.stagedIn = nil
	s.written = 0
	s.cfg.OffsetMemory.Reset()
	s.cfg.MemberMemory.Reset()
}

// task names an operation on the shard's partition, for the report of a problem.
func (s *Shard) task(operation string) string {
	return fmt.Sprintf("%s of %s/%d", operation, Topic, s.cfg.Partition)
}

// State returns ErrLoading while the shard loads, nil while it serves requests, and ErrLost after it has stopped.
func (s *Shard) State() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// stop fails all waiting requests with NOT_COORDINATOR and cancels the shard's goroutines.
func (s *Shard) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopLocked()
}

// stopLocked is like the stop method, but the caller must hold mu.
func (s *Shard) stopLocked() {
	s.state = ErrLost
	for _, g := range s.groups {
		for _, m := range g.members {
			m.answerJoin(joinResult{code: codeNotCoordinator})
			m.answerSync(syncResult{code: codeNotCoordinator})
		}
	}
	s.groups, s.due = map[string]*group{}, nil
	s.cancel()
}

// loadRetryInterval is the delay before a failed load is retried.
const loadRetryInterval = time.Second

// run loads the log and then handles the groups' deadlines.
func (s *Shard) run() {
	task := s.task("load the consumer groups")
	defer problem.Clear(s.cfg.Logger, problem.CoordinatorFailing, task)
	for err := s.read(); err != nil; err = s.read() {
		if s.ctx.Err() != nil || CodeOf(err) == codeNotCoordinator {
			s.stop()
			return
		}
		s.cfg.Logger.Error("failed to load consumer groups; will retry", "err", err)
		problem.Attempt(s.cfg.Logger, problem.CoordinatorFailing, task, err)
		sleep.For(s.ctx, loadRetryInterval)
	}
	problem.Clear(s.cfg.Logger, problem.CoordinatorFailing, task)
	s.work.Go(s.housekeep)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(s.runDeadlines())
		select {
		case <-timer.C:
		case <-s.wake:
		case <-s.ctx.Done():
			return
		}
	}
}

// housekeepInterval is how often the shard checks for expired offsets and for a log that needs compaction.
const housekeepInterval = time.Minute

// housekeep periodically expires offsets and compacts the log.
func (s *Shard) housekeep() {
	tick := time.NewTicker(housekeepInterval)
	defer tick.Stop()
	task := s.task("delete the expired and superseded offsets")
	defer problem.Clear(s.cfg.Logger, problem.TaskFailing, task)
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		err := errors.Join(s.expire(), s.compact())
		if s.ctx.Err() == nil {
			problem.Attempt(s.cfg.Logger, problem.TaskFailing, task, err)
		}
	}
}

// read rebuilds the shard's groups and offsets from the log.
func (s *Shard) read() error {
	if s.cfg.Barrier {
		if err := s.barrier(); err != nil {
			return err
		}
	}
	s.mu.Lock()
	s.reset()
	s.mu.Unlock()
	load := s.loadBatch
	if mutant.Unread.On() {
		load = func([]byte) error { return nil }
	}
	if err := Replay(s.ctx, s.cfg.Log, load); err != nil {
		return err
	}
	return s.begin()
}

// Replay confirms that this node leads a log, and calls the callback for each committed batch.
//
// If log compaction passes the position meanwhile, Replay fails. Compaction may have removed a tombstone or a marker
// that belongs to a record that the callback has already seen.
func Replay(ctx context.Context, log Log, each func(batch []byte) error) error {
	at, end, err := log.Bounds(ctx)
	horizon := func() ids.Offset { return 0 }
	if compacted, ok := log.(CompactedLog); ok {
		horizon = compacted.Horizon
	}
	revision := func() ids.LogIndex { return ids.LogIndex(horizon()) }
	if revised, ok := log.(RevisedLog); ok {
		revision = revised.Revision
		defer revised.PauseCompaction()()
	}
	for before := revision(); err == nil && at < end; {
		var batches [][]byte
		if batches, err = log.Read(at); err == nil && len(batches) == 0 {
			err = fmt.Errorf("no batch at offset %d, although the log ends at %d", at, end)
		} else if err == nil && revision() != before && horizon() > at {
			err = errors.New("the log was compacted while it was being loaded")
		}
		for i := 0; i < len(batches) && err == nil; i++ {
			err = each(batches[i])
			_, at = partition.BatchRange(batches[i])
		}
	}
	return err
}

// barrier appends a no-op record and waits for its commit, which implies that all earlier appends have completed.
func (s *Shard) barrier() error {
	w, done := newBatch(s.cfg.NowMS()), make(chan error, 1)
	w.add(groupKey(""), nil)
	if err := s.cfg.Log.Append(w.bytes(), func(_ ids.Offset, err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// begin marks the shard as loaded and starts the session timeouts of all group members.
func (s *Shard) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == ErrLost {
		return ErrLost
	}
	s.state = nil
	now := time.Now()
	for _, g := range s.groups {
		g.ahead = len(g.dropped) > 0
		g.start(now)
		s.resume(g)
		if g.phase == stable && g.leader == "" { // The group's switch to the classic protocol still needs a rebalance.
			s.rebalance(g, now)
		}
		s.review(g)
	}
	s.cfg.OffsetMemory.Activate()
	s.cfg.MemberMemory.Activate()
	return nil
}

// group returns the named group, and creates it if necessary. mu must be held.
func (s *Shard) group(name string) *group {
	g := s.groups[name]
	if g == nil {
		g = &group{name: name, heapIndex: -1}
		s.groups[name] = g
		s.cfg.OffsetMemory.Charge(groupBytes + len(name))
	}
	return g
}

// prune deletes a group from memory if it has no state left. mu must be held.
func (s *Shard) prune(g *group) {
	if g.blank() && s.groups[g.name] == g { // the name may now belong to a newer group
		delete(s.groups, g.name)
		s.cfg.OffsetMemory.Charge(-groupBytes - len(g.name))
		g.kind = ""
		s.measure(g)
	}
}

// append submits a batch to the log. mu must be held. The done callback is later called with mu held, unless append
// returns an error or the shard stops first. The shard stops if the log reports that this node is not the leader.
func (s *Shard) append(w *batch, done func(base ids.Offset, err error)) error {
	return s.submit(w.bytes(), w.verifiedMS, done)
}

// submit is like append, for an encoded batch.
func (s *Shard) submit(b []byte, verifiedMS int64, done func(base ids.Offset, err error)) (err error) {
	if s.state != nil {
		return s.state
	}
	s.written += int64(len(b))
	report := func(base ids.Offset, err error) { s.results.add(appendResult{base, err, done}) }
	if b[posAttributes+1]&attrTransactional == 0 {
		err = s.cfg.Log.Append(b, report)
	} else if log, ok := s.cfg.Log.(TransactionalLog); ok {
		err = log.AppendVerified(b, verifiedMS, report)
	} else {
		err = errNoTransactions
	}
	s.check(err)
	if err == nil {
		s.sent++
	}
	return err
}

// awaitSent waits until all appends submitted so far have completed. mu must be held, and is released during the wait.
func (s *Shard) awaitSent(ctx context.Context) error {
	for sent := s.sent; s.completed < sent && s.state == nil; {
		progress := s.progress
		s.mu.Unlock()
		select {
		case <-progress:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return s.state
}

// resultQueue passes the results of appends from the log's goroutine to the shard. The log's goroutine must not deliver
// results itself, because waiting for the shard's mutex would stall all partitions of the node.
type resultQueue struct {
	mu   sync.Mutex
	list []appendResult
	wake chan struct{} // capacity 1; signalled when a result is added
}

type appendResult struct {
	base ids.Offset
	err  error
	done func(base ids.Offset, err error)
}

func (t *resultQueue) add(a appendResult) {
	t.mu.Lock()
	t.list = append(t.list, a)
	t.mu.Unlock()
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *resultQueue) take() []appendResult {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := t.list
	t.list = nil
	return list
}

// deliver runs the callbacks of completed appends, in log order.
func (s *Shard) deliver() {
	for {
		select {
		case <-s.results.wake:
		case <-s.ctx.Done():
			return
		}
		list := s.results.take()
		s.mu.Lock()
		for _, a := range list {
			if s.state == nil {
				s.completed++
				a.done(a.base, a.err)
				s.check(a.err)
			}
		}
		close(s.progress)
		s.progress = make(chan struct{})
		s.mu.Unlock()
	}
}

// check stops the shard if err means that another node leads the shard's partition.
func (s *Shard) check(err error) {
	if s.state == nil && CodeOf(err) == codeNotCoordinator {
		s.stopLocked()
	}
}
