package coordinator

import (
	"container/heap"
	"time"
)

// deadlineHeap is a min-heap of the groups that have a deadline, ordered by each group's earliest deadline.
type deadlineHeap []*group

func (a deadlineHeap) Len() int           { return len(a) }
func (a deadlineHeap) Less(i, j int) bool { return a[i].due.Before(a[j].due) }
func (a deadlineHeap) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].heapIndex, a[j].heapIndex = i, j
}

// Push and Pop implement heap.Interface.
func (a *deadlineHeap) Push(x any) {
	g := x.(*group)
	g.heapIndex = len(*a)
	*a = append(*a, g)
}

func (a *deadlineHeap) Pop() any {
	last := len(*a) - 1
	g := (*a)[last]
	(*a)[last] = nil
	*a, g.heapIndex = (*a)[:last], -1
	return g
}

// Some work visits all members of a group: finding its next deadline, measuring it, and assigning its partitions. For a
// group of more than smallGroupMax members, the shard does such work at most once per reviewInterval instead of for
// each request. A timeout in such a group can therefore take effect up to reviewInterval late.
const (
	smallGroupMax  = 32
	reviewInterval = 250 * time.Millisecond
)

func (g *group) large() bool { return g.headcount() > smallGroupMax }

// schedule reviews a group that has changed, either at once or within reviewInterval. mu must be held. Callers may skip
// schedule after postponing a deadline, because the group is reviewed when the old deadline passes.
func (s *Shard) schedule(g *group) {
	if s.state != nil || !g.large() || g.heapIndex < 0 {
		s.review(g)
	} else if soon := time.Now().Add(reviewInterval); soon.Before(g.due) {
		s.setDeadline(g, soon, true)
	}
}

// review updates a group's size and its deadline, and deletes a group that has no state left. mu must be held.
func (s *Shard) review(g *group) {
	s.prune(g)
	if s.state != nil {
		return
	}
	s.measure(g)
	var session time.Duration
	if len(g.consumers) > 0 {
		session = s.cfg.settings(g.name).ConsumerSession
	}
	due, ok := g.nextDeadline(session)
	if g.large() && time.Until(due) < reviewInterval {
		due = time.Now().Add(reviewInterval)
	}
	s.setDeadline(g, due, ok)
}

// setDeadline updates a group's position in the deadline heap. If ok is false, the group has no deadline.
func (s *Shard) setDeadline(g *group, due time.Time, ok bool) {
	switch {
	case !ok && g.heapIndex >= 0:
		heap.Remove(&s.due, g.heapIndex)
	case !ok:
	case g.heapIndex < 0:
		g.due = due
		heap.Push(&s.due, g)
	default:
		g.due = due
		heap.Fix(&s.due, g.heapIndex)
	}
	if ok && g.heapIndex == 0 {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// idleSleep is how long the deadline loop in Shard.run sleeps if no group has a deadline.
const idleSleep = time.Hour

// runDeadlines handles all expired deadlines and returns the time until the next one.
func (s *Shard) runDeadlines() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.due) > 0 {
		now := time.Now()
		g := s.due[0]
		if wait := g.due.Sub(now); wait > 0 {
			return wait
		}
		s.handleDeadlines(g, now)
		s.review(g)
	}
	return idleSleep
}
