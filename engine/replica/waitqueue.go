package replica

import (
	"dyno/engine/ids"
	"dyno/internal/shrink"
)

// waitQueue is a FIFO queue of proposals.
type waitQueue struct {
	list []*Proposal
	head int // number of proposals at the front of list that are already popped
}

func (l *waitQueue) len() int { return len(l.list) - l.head }

func (l *waitQueue) front() *Proposal { return l.list[l.head] }

func (l *waitQueue) push(p *Proposal) {
	if l.head > 0 && len(l.list) == cap(l.list) {
		// Shift the elements to the front instead of growing the slice. The cost is amortised, because this happens
		// only when at least half of the elements have been popped.
		if n := l.len(); n <= len(l.list)/2 {
			copy(l.list, l.list[l.head:])
			clear(l.list[n:])
			l.list, l.head = l.list[:n], 0
		}
	}
	l.list = append(l.list, p)
}

func (l *waitQueue) pop() *Proposal {
	p := l.list[l.head]
	l.list[l.head] = nil
	l.head++
	if l.head == len(l.list) {
		l.list, l.head = shrink.Empty(l.list[:0]), 0
	}
	return p
}

// answerTo reports success to all waiters with Index <= index. The queue is in ascending index order, and all of its
// proposals are from one term because it is emptied when the leadership ends. So comparing the index alone is enough to
// identify an entry.
func (l *waitQueue) answerTo(index ids.LogIndex) {
	for l.len() > 0 && l.front().Index <= index {
		p := l.pop()
		p.Waiter.Proposed(p, nil)
	}
}

func (l *waitQueue) failAll(err error) {
	list := l.list[l.head:]
	l.list, l.head = nil, 0
	for _, p := range list {
		p.Refuse(err)
	}
}

// Refuse rejects the proposal by passing err to its waiter, if there is one. It is exported so that callers can reject
// a proposal that never reached a replica.
func (p *Proposal) Refuse(err error) {
	if p.Waiter != nil && p.Wait != WaitNone {
		p.Waiter.Proposed(p, err)
	}
}
