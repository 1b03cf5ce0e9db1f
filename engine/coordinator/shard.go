package coordinator

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// Shard coordinates the groups of one partition, for as long as this node leads it in one term.
type Shard struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup // run, deliver and housekeep
	told   answers
	wake   chan struct{} // capacity 1; sender: whoever has something to be done sooner

	topicsKnown atomic.Bool // see knowsTopics

	mu      sync.Mutex
	state   error // ErrLoading, then nil, in the end ErrLost
	groups  map[string]*group
	foreign map[string][]byte // records of a newer dyno by key: kept for it
	due     agenda
	written int64 // bytes in the log
	alive   int64 // of those, what compact wrote last
	counts  Counts
	// Of the batches that the log took sent were handed over, and heard have been answered; a change of
	// heard closes news, which is then made anew.
	sent, heard uint64
	news        chan struct{}
}

// Counts of a shard since it was opened.
type Counts struct {
	Commits    uint64 // of offsets, requests that were answered without an error
	Rebalances uint64 // generations that came to be
	Expired    uint64 // members that fell silent
}

// Open begins to read the log, and returns at once: requests hear ErrLoading meanwhile.
func Open(cfg Config) *Shard {
	s := &Shard{cfg: cfg, wake: make(chan struct{}, 1), news: make(chan struct{}),
		state: ErrLoading, groups: map[string]*group{}, foreign: map[string][]byte{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.told.wake = make(chan struct{}, 1)
	s.work.Go(s.run)
	s.work.Go(s.deliver)
	return s
}

// Close ends the shard. Who waits is told that it coordinates no more. Idempotent.
func (s *Shard) Close() {
	s.lose()
	s.work.Wait()
}

// State is nil while the shard answers, ErrLoading before, ErrLost after.
func (s *Shard) State() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// lose tells all who wait that the group is coordinated elsewhere, and ends the shard's work.
func (s *Shard) lose() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost()
}

// lost is lose with mu held.
func (s *Shard) lost() {
	s.state = ErrLost
	for _, g := range s.groups {
		for _, m := range g.members {
			m.answerJoin(joined{code: codeNotCoordinator})
			m.answerSync(synced{code: codeNotCoordinator})
		}
	}
	s.groups, s.due = map[string]*group{}, nil
	s.cancel()
}

// loadAgain is how long after a log that could not be read it is tried again.
const loadAgain = time.Second

// run reads the log, and then does what time brings.
func (s *Shard) run() {
	for err := s.read(); err != nil; err = s.read() {
		if s.ctx.Err() != nil || CodeOf(err) == codeNotCoordinator {
			s.lose()
			return
		}
		s.cfg.Logger.Error("consumer groups cannot be read; it will be tried again", "err", err)
		select {
		case <-time.After(loadAgain):
		case <-s.ctx.Done():
		}
	}
	s.work.Go(s.housekeep)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(s.tend())
		select {
		case <-timer.C:
		case <-s.wake:
		case <-s.ctx.Done():
			return
		}
	}
}

// houseEvery is how often offsets are looked at that may have expired, and the log's size.
const houseEvery = time.Minute

// housekeep deletes what is old, and keeps the log small.
func (s *Shard) housekeep() {
	tick := time.NewTicker(houseEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		s.expire()
		if err := s.compact(); err != nil && s.ctx.Err() == nil {
			s.cfg.Logger.Warn("the log of consumer groups could not be made smaller; it will be tried again", "err", err)
		}
	}
}

// read builds the state from the log.
func (s *Shard) read() error {
	if s.cfg.Barrier {
		if err := s.barrier(); err != nil {
			return err
		}
	}
	at, end, err := s.cfg.Log.Bounds(s.ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.groups, s.foreign, s.written = map[string]*group{}, map[string][]byte{}, 0
	s.mu.Unlock()
	for at < end && !forced().has(mutUnread) {
		batches, err := s.cfg.Log.Read(at)
		if err != nil {
			return err
		}
		if len(batches) == 0 {
			return errors.New("the log ends before its end")
		}
		if at, err = s.loadAll(batches, at); err != nil {
			return err
		}
	}
	return s.begin()
}

// barrier waits until a record is committed that says nothing, and so all that was handed to the
// log before it.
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

func (s *Shard) loadAll(batches [][]byte, at ids.Offset) (ids.Offset, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range batches {
		if err := eachRecord(b, s.load); err != nil {
			return at, err
		}
		s.written += int64(len(b))
		_, at = partition.BatchRange(b)
	}
	return at, nil
}

// begin has everybody's time run from now on.
func (s *Shard) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == ErrLost {
		return ErrLost
	}
	s.state = nil
	now := time.Now()
	for name, g := range s.groups {
		if g.blank() {
			delete(s.groups, name)
			continue
		}
		g.start(now)
		s.resume(g)
		if g.phase == stable && g.leader == "" { // The rebalance after a downgrade has not ended.
			s.rebalance(g, now)
		}
		s.schedule(g)
	}
	return nil
}

// group finds or makes a group; mu is held.
func (s *Shard) group(name string) *group {
	g := s.groups[name]
	if g == nil {
		g = &group{name: name, offsets: map[place]*kept{}, members: map[string]*member{}, instances: map[string]string{}, consumers: map[string]*consumer{}, pending: map[string]time.Time{}, place: -1}
		s.groups[name] = g
	}
	return g
}

// append hands a batch to the log; mu is held. done is called with mu held, unless there is an
// error or the shard is lost. A log of which this node is not the leader ends the shard.
func (s *Shard) append(w *batch, done func(base ids.Offset, err error)) error {
	if s.state != nil {
		return s.state
	}
	b := w.bytes()
	s.written += int64(len(b))
	err := s.cfg.Log.Append(b, func(base ids.Offset, err error) { s.told.add(answer{base, err, done}) })
	if s.check(err); err == nil {
		s.sent++
	}
	return err
}

// awaitSent waits until all that was handed to the log is answered; mu is held, but for the waiting.
func (s *Shard) awaitSent(ctx context.Context) error {
	for sent := s.sent; s.heard < sent && s.state == nil; {
		news := s.news
		s.mu.Unlock()
		select {
		case <-news:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return s.state
}

// answers are those of the log that nobody has heard yet. The log's goroutine only leaves them here:
// all partitions of the node would wait for the shard's mutex with it.
type answers struct {
	mu   sync.Mutex
	list []answer
	wake chan struct{} // capacity 1; sender: add
}

type answer struct {
	base ids.Offset
	err  error
	done func(base ids.Offset, err error)
}

func (t *answers) add(a answer) {
	t.mu.Lock()
	t.list = append(t.list, a)
	t.mu.Unlock()
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *answers) take() []answer {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := t.list
	t.list = nil
	return list
}

// deliver tells those who wait what the log has answered, in its order.
func (s *Shard) deliver() {
	for {
		select {
		case <-s.told.wake:
		case <-s.ctx.Done():
			return
		}
		list := s.told.take()
		s.mu.Lock()
		for _, a := range list {
			if s.state == nil {
				s.heard++
				a.done(a.base, a.err)
				s.check(a.err)
			}
		}
		close(s.news)
		s.news = make(chan struct{})
		s.mu.Unlock()
	}
}

// check ends the shard where an error says that another node leads.
func (s *Shard) check(err error) {
	if s.state == nil && CodeOf(err) == codeNotCoordinator {
		s.lost()
	}
}
