package process

import (
	"context"
	"sync"
)

// interleaver passes a turn round-robin among concurrent child processes, so that only one child works at a time. Each
// child has an index, called its place. The rotation starts at place 0 and skips children that have left. The speed of
// a shared machine drifts over seconds. If the children ran one after another, the drift would look like a difference
// between them.
//
// An interleaver is safe for concurrent use. A nil interleaver lets all children work at once.
type interleaver struct {
	turns []chan struct{} // one per child, capacity 1; the token in a channel grants the turn

	mu     sync.Mutex
	holder int    // index of the child that has the turn, or -1
	gone   []bool // whether each child has left the rotation
}

func newInterleaver(places int) *interleaver {
	r := &interleaver{turns: make([]chan struct{}, places), holder: -1, gone: make([]bool, places)}
	for i := range r.turns {
		r.turns[i] = make(chan struct{}, 1)
	}
	r.turns[0] <- struct{}{}
	return r
}

// next blocks until the given child gets the turn. If that child already has the turn, the turn first goes to the
// following child. The only possible error is ctx.Err().
func (r *interleaver) next(ctx context.Context, place int) error {
	if r == nil {
		return nil
	}
	r.pass(place)
	select {
	case <-r.turns[place]:
	case <-ctx.Done():
		return ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holder = place
	return nil
}

func (r *interleaver) pass(place int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holder != place {
		return
	}
	r.holder = -1
	for i := range r.turns {
		if next := (place + 1 + i) % len(r.turns); !r.gone[next] {
			r.turns[next] <- struct{}{}
			return
		}
	}
}

// leave removes a child from the rotation. If the child has the turn or is about to get it, the turn is passed on.
func (r *interleaver) leave(place int) {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.gone[place] = true
	select {
	case <-r.turns[place]:
		r.holder = place
	default:
	}
	r.mu.Unlock()
	r.pass(place)
}
