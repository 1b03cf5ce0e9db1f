package multiraft

import (
	"time"

	"dyno/internal/mutant"
)

// mutantLinger sleeps to let proposals accumulate before the worker takes them from the mailbox.
func (b *mailbox) mutantLinger() {
	b.mu.Lock()
	proposed := len(b.in.props) > 0
	b.mu.Unlock()
	if proposed {
		time.Sleep(time.Duration(mutant.Linger.Size()))
	}
}
