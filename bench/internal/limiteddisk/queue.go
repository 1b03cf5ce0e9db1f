package limiteddisk

import (
	"sync"
	"time"
)

const (
	operationBytesMax = 256 << 10
	// burst is the time for which an idle queue saves up its limits. The bytes and the operations of a busy queue may
	// also be this far apart, so that a mix of small and large operations can reach both limits.
	burst = 10 * time.Millisecond
)

// queue decides when the operations of a queue disk complete. Operations use the limits in their order of arrival.
// Their latencies overlap, as on a network volume. A queue is safe for concurrent use.
type queue struct {
	mu     sync.Mutex
	limits Limits
	// The earlier operations have used the bandwidth and the operation rate up to these times.
	bytesUntil, opsUntil time.Duration
}

// set changes the limits. Operations that have already arrived keep their times, but delay no later operation.
func (q *queue) set(l Limits) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limits = l
	q.bytesUntil = 0
	q.opsUntil = 0
}

// admit returns how long an operation of the given size takes if it arrives at the time now.
func (q *queue) admit(now time.Duration, bytes int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	earliest := max(q.bytesUntil, q.opsUntil, now) - burst
	q.bytesUntil = max(q.bytesUntil, earliest) + timeFor(bytes, q.limits.BytesPerSecond)
	q.opsUntil = max(q.opsUntil, earliest) + timeFor(1, q.limits.IOPS)
	return max(q.bytesUntil, q.opsUntil, now) - now + q.limits.Latency
}

func timeFor(amount int, perSecond int64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(amount) * time.Second / time.Duration(perSecond)
}
