package variants

import (
	"context"
	"sync"
	"sync/atomic"

	"dyno/engine/partition"
	"dyno/engine/replica"
)

// Group is the Raft group to which a partition's batches are proposed; see multiraft.Group.
type Group interface {
	Propose(p *replica.Proposal) error
	ProposeAll(list []*replica.Proposal)
}

// Produce is one node's experimental variant of the produce path. It can add locking, batching, and a nested commit (an
// extra commit in the metadata Raft group) to each request. It is safe for concurrent use.
type Produce struct {
	cfg    Config
	lock   lock
	commit func(context.Context) error

	requests atomic.Uint64
	nested   atomic.Uint64

	mu           sync.Mutex     // guards interceptors and closed
	interceptors []*Interceptor // the interceptors that buffer requests, which Close must flush
	closed       bool
	work         sync.WaitGroup // one goroutine per commit for Config.Nested, so at most one per request in flight
	ctx          context.Context
	cancel       context.CancelFunc // cancels pending commits in the metadata group; called by Close
}

// New returns the variant that cfg selects, or nil if cfg does not change the path from the Kafka front end to a Raft
// group. The commit callback must commit one entry in the metadata group, and return once the entry is committed or the
// context has ended. The caller must Close the result.
func New(cfg Config, commit func(context.Context) error) *Produce {
	gathers := cfg.Batch == BatchTimer || cfg.Batch == BatchWindow
	if cfg.Lock == LockNone && !cfg.Nested && !gathers {
		return nil
	}
	p := &Produce{cfg: cfg, lock: newLock(cfg.Lock), commit: commit}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Close proposes the buffered requests to Raft, cancels pending commits in the metadata group, and waits for all
// goroutines. It is idempotent.
func (p *Produce) Close() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	was, interceptors := p.closed, p.interceptors
	p.closed = true
	p.mu.Unlock()
	if was {
		return nil
	}
	for _, s := range interceptors {
		s.batcher.close()
	}
	p.cancel()
	p.work.Wait()
	p.lock.close()
	return nil
}

// Interceptor applies the configured locking and batching to a partition's batches before they reach its Raft group.
type Interceptor struct {
	p       *Produce
	group   Group
	batcher *batcher   // nil if each request is proposed immediately
	mu      sync.Mutex // for LockPartition; held while a batch is in flight
}

// Interceptor returns a new interceptor for one partition, or nil if p is nil.
func (p *Produce) Interceptor(group Group) *Interceptor {
	if p == nil {
		return nil
	}
	s := &Interceptor{p: p, group: group, batcher: newBatcher(p.cfg.Batch, group)}
	if s.batcher != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.interceptors = append(p.interceptors, s)
	}
	return s
}

// Append proposes a batch to the partition's Raft group, after applying the configured locking and batching. It blocks
// while other requests hold the lock.
func (s *Interceptor) Append(a *partition.Append) error {
	s.p.requests.Add(1)
	s.p.lock.enter(s)
	own := a.Reply
	a.Reply = &replyWrapper{interceptor: s, own: own}
	var err error
	if s.batcher != nil {
		err = s.batcher.add(a.Bind())
	} else {
		err = s.group.Propose(a.Bind())
	}
	s.p.lock.proposed(s)
	if err != nil {
		a.Reply = own
		s.p.lock.answered(s)
	}
	return err
}

// replyWrapper intercepts the result of an append before passing it on to the caller's Reply.
type replyWrapper struct {
	interceptor *Interceptor
	own         partition.Reply
}

// Appended implements partition.Reply.
func (r *replyWrapper) Appended(a *partition.Append) {
	p := r.interceptor.p
	if !p.cfg.Nested || a.Err != nil || !p.addWork() {
		r.finish(a)
		return
	}
	go func() {
		defer p.work.Done()
		if err := p.commit(p.ctx); err != nil {
			a.Err = err
		} else {
			p.nested.Add(1)
		}
		r.finish(a)
	}()
}

// addWork registers one more goroutine with the wait group p.work. It returns false if Close has already been called.
func (p *Produce) addWork() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.work.Add(1)
	return true
}

func (r *replyWrapper) finish(a *partition.Append) {
	a.Reply = r.own
	r.interceptor.p.lock.answered(r.interceptor)
	if r.own != nil {
		r.own.Appended(a)
	}
}

// Stats holds counters that show whether the experimental produce path behaved as configured.
type Stats struct {
	Requests uint64 // batches that took the experimental produce path
	Nested   uint64 // extra commits completed in the metadata group (Config.Nested)
	Writes   uint64 // times that LockReadWriter's goroutine took the write lock
	ByTime   uint64 // buffered batches flushed by the timer
	ByNumber uint64 // buffered batches flushed because they were full
}

// Stats returns the counters. They are all zero if p is nil.
func (p *Produce) Stats() Stats {
	if p == nil {
		return Stats{}
	}
	s := Stats{Requests: p.requests.Load(), Nested: p.nested.Load()}
	if l, ok := p.lock.(*readWriterLock); ok {
		s.Writes = l.writes.Load()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, interceptor := range p.interceptors {
		byTime, byNumber := interceptor.batcher.counts()
		s.ByTime, s.ByNumber = s.ByTime+byTime, s.ByNumber+byNumber
	}
	return s
}
