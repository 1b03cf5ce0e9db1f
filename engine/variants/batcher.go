package variants

import (
	"sync"
	"time"

	"dyno/engine/replica"
)

// batcher buffers the Raft proposals of one partition until the batch is full or the oldest proposal has waited for
// WindowWait. The Kafka server's limit on requests in flight bounds the size of the buffer.
type batcher struct {
	limit int // number of proposals in a full batch; if it is 0, only the timer flushes a batch
	to    Group

	mu     sync.Mutex // guards the fields below
	list   []*replica.Proposal
	timer  *time.Timer
	closed bool

	byTime, byNumber uint64 // numbers of batches flushed by the timer and flushed when full
}

func newBatcher(kind Batch, to Group) *batcher {
	switch kind {
	case BatchTimer:
		return &batcher{to: to, limit: TimerEntries}
	case BatchWindow:
		return &batcher{to: to}
	}
	return nil
}

// add buffers the Raft proposal p. It fails with ErrStopped once the batcher is closed.
func (g *batcher) add(p *replica.Proposal) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return replica.ErrStopped
	}
	g.list = append(g.list, p)
	switch {
	case len(g.list) == g.limit:
		g.byNumber++
		g.timer.Stop()
		g.flush()
	case len(g.list) > 1:
	case g.timer == nil:
		g.timer = time.AfterFunc(WindowWait, g.onTimeout)
	default:
		g.timer.Reset(WindowWait)
	}
	return nil
}

// onTimeout flushes the batch when the timer fires. If the timer fires while a full batch is being flushed, onTimeout
// may flush the next batch early. This is rare, and no batch is ever flushed late.
func (g *batcher) onTimeout() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.list) > 0 {
		g.byTime++
		g.flush()
	}
}

// flush passes the buffered proposals to the Raft group. It runs with mu held so that batches keep their order. Holding
// mu is safe because ProposeAll only queues the proposals and does not block.
func (g *batcher) flush() {
	g.to.ProposeAll(g.list)
	clear(g.list)
	g.list = g.list[:0]
}

// close flushes the buffered proposals and rejects later ones.
func (g *batcher) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	if g.timer != nil {
		g.timer.Stop()
	}
	if len(g.list) > 0 {
		g.flush()
	}
}

func (g *batcher) counts() (byTime, byNumber uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.byTime, g.byNumber
}
