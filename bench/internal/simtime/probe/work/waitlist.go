package work

import (
	"slices"
	"strings"

	"dyno/bench/internal/simtime/probe/wire"
)

// List returns one wait for each role, kind of operation and line of the source. It may be called only after the
// simulation.
func (w *Waits) List() []wire.Wait {
	onLock(nil)
	onLateWake(nil)
	list := waitList{known: map[lineOfWait]bool{}, kinds: map[operation]string{}, places: map[stack]call{}}
	for _, d := range w.direct {
		if list.isNew(d.role, &d.operation, &d.stack, false) {
			list.last().Operation = namesOf(d.stack.calls())
		}
	}
	for _, l := range w.locks {
		if len(l.waiters) == 0 {
			continue
		}
		for _, reached := range w.reach(l) {
			for i := range reached.stalls {
				list.addStall(l, &reached.stalls[i])
			}
		}
	}
	return list.waits
}

// reach returns a lock, and all locks for which its holders can wait.
func (w *Waits) reach(first *lock) []*lock {
	reached, known := []*lock{first}, map[int]bool{}
	for i := 0; i < len(reached); i++ {
		for _, number := range reached[i].inner {
			if !known[number] {
				known[number] = true
				reached = append(reached, w.locks[number])
			}
		}
	}
	return reached
}

type waitList struct {
	waits []wire.Wait
	known map[lineOfWait]bool
	// These maps cache the meaning of stacks.
	kinds  map[operation]string
	places map[stack]call
}

type lineOfWait struct {
	wire.Dependency
	line string
}

func (l *waitList) last() *wire.Wait { return &l.waits[len(l.waits)-1] }

// addStall adds the waits of a lock's waiters for an operation of a holder. No goroutine waits for itself.
func (l *waitList) addStall(wanted *lock, s *stall) {
	for i := range wanted.waiters {
		waiter := &wanted.waiters[i]
		if s.by != several && s.by == waiter.by || !l.isNew(waiter.role, &s.operation, &s.takenAt, true) {
			continue
		}
		wait := l.last()
		wait.Operation = namesOf(s.stack.calls())
		wait.Holder = namesOf(s.takenAt.calls())
		wait.Waiter = namesOf(waiter.takenAt.calls())
		wait.WaiterLine = placeOf(waiter.takenAt.calls()).line
	}
}

// isNew adds a wait whose place is in the given stack, unless the wait is known or does not count.
func (l *waitList) isNew(role string, op *operation, at *stack, locked bool) bool {
	kind, cached := l.kinds[*op]
	if !cached {
		kind = op.describe()
		l.kinds[*op] = kind
	}
	if kind == "" {
		return false
	}
	place, cached := l.places[*at]
	if !cached {
		place = placeOf(at.calls())
		l.places[*at] = place
	}
	key := lineOfWait{wire.Dependency{Role: role, Kind: kind, Place: place.name, Locked: locked}, place.line}
	if l.known[key] {
		return false
	}
	l.known[key] = true
	l.waits = append(l.waits, wire.Wait{Dependency: key.Dependency, Line: key.line})
	return true
}

// describe returns the kind of a wait. The result is empty for a goroutine that was parked in the model or at a lock,
// because the model and the locks report these waits themselves.
func (op *operation) describe() string {
	if op.kind != parked {
		return op.kind
	}
	calls := op.stack.calls()
	calls = calls[slices.IndexFunc(calls, func(c call) bool { return c.pkg == "runtime" }):] // skip the hook
	for _, c := range calls {
		switch {
		case c.inProbe(), strings.HasPrefix(c.name, "sleep.Mutex."):
			return ""
		case c.pkg == "dyno/internal/iosched":
			return wire.ForTurn
		case !c.passesOn():
			return wire.ForTimer
		}
	}
	return wire.ForTimer
}
