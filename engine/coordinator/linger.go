package coordinator

import (
	"sync"
	"sync/atomic"
	"time"
)

// Linger delays and batches the log writes of a node's coordinator shards while many writes are outstanding. Each shard
// has its own log. Without batching, the offset commits of many groups would reach every node one by one, and each
// commit would cost a disk sync. While few writes are outstanding, Linger delays nothing, because a delay would slow
// down a client that waits for each response. Linger is safe for concurrent use.
//
// Differs from Kafka: Kafka delays every write by group.coordinator.append.linger.ms (5 ms in 4.0).
type Linger struct {
	unanswered atomic.Int64

	mu       sync.Mutex // guards the fields below
	waiting  []func()
	lastBusy time.Time      // when the number of outstanding writes last exceeded lingerThreshold
	timer    *time.Timer    // runs the delayed writes; nil until a write is first delayed
	work     sync.WaitGroup // tracks the scheduled flush
	closed   bool
}

const (
	lingerDelay = 10 * time.Millisecond
	// lingerThreshold is the number of outstanding writes above which writes are delayed.
	lingerThreshold = 32
	// lingerHold is how long batching stays on after the number of outstanding writes has dropped to lingerThreshold.
	// Batching stays on because the clients that were just answered will soon write again.
	lingerHold = 5 * lingerDelay
)

// Do calls the write function, either immediately or within lingerDelay. That function must submit a batch to a log
// without blocking. Writes keep their order. The caller must call Answered once for each write.
func (l *Linger) Do(write func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.unanswered.Add(1) > lingerThreshold {
		l.lastBusy = now
	}
	if l.closed || len(l.waiting) == 0 && now.Sub(l.lastBusy) >= lingerHold {
		write()
		return
	}
	l.waiting = append(l.waiting, write)
	if len(l.waiting) == 1 {
		l.work.Add(1)
		l.timer = time.AfterFunc(lingerDelay, func() {
			defer l.work.Done()
			l.flush()
		})
	}
}

// Answered records that a write has completed. It never blocks.
func (l *Linger) Answered() { l.unanswered.Add(-1) }

func (l *Linger) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.write()
}

// write runs the delayed writes. mu must be held.
func (l *Linger) write() {
	for _, write := range l.waiting {
		write()
	}
	clear(l.waiting)
	l.waiting = l.waiting[:0]
}

// Close runs the delayed writes. Later calls of Do are not delayed. Close is idempotent.
func (l *Linger) Close() {
	l.mu.Lock()
	l.closed = true
	if l.timer != nil && l.timer.Stop() {
		l.work.Done()
	}
	l.write()
	l.mu.Unlock()
	l.work.Wait()
}
