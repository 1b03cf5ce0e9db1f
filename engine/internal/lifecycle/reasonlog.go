package lifecycle

import (
	"sync"
	"time"
)

const (
	// reasonPause is the least time between two lines, because a reason may contain a count that keeps changing.
	reasonPause = 5 * time.Second
	// reasonRepeat is how often a reason that stays is logged again.
	reasonRepeat = time.Minute
)

// ReasonLog decides when the reason for a wait or a refusal is logged. It is safe for concurrent use.
type ReasonLog struct {
	mu     sync.Mutex
	reason string
	at     time.Time
}

// Due reports whether the caller should log the reason now. The value "" ends the wait, and is due if a reason was
// logged.
func (l *ReasonLog) Due(reason string) (due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case reason == "" || l.reason == "":
		due = reason != l.reason
	case reason == l.reason:
		due = time.Since(l.at) >= reasonRepeat
	default:
		due = time.Since(l.at) >= reasonPause
	}
	if due {
		l.reason, l.at = reason, time.Now()
	}
	return due
}
