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

// schedule updates a group's position in the deadline heap, and deletes a group that has no state left. mu must be
// held. Callers may skip schedule after postponing a deadline, because the group is rescheduled when the old deadline
// passes.
func (s *Shard) schedule(g *group) {
	if s.state != nil {
		return
	}
	due, ok := g.nextDeadline(s.cfg.settings(g.name).ConsumerSession)
	if !ok && g.blank() && s.groups[g.name] == g { // the name may now belong to a newer group
		delete(s.groups, g.name)
	}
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
		s.schedule(g)
	}
	return idleSleep
}
