package work

// Waits records what each goroutine with a role can wait for. It needs no contention. For each lock, it notes who takes
// the lock, which other locks its holders take, and which operations its holders wait for. List joins these facts.
//
// Its methods run on the goroutine that causes the event. Its maps are created before the simulation, have no pointers
// as keys and never shrink, so they consume none of the seed's random numbers.
type Waits struct {
	goroutines map[uint64]*goroutine
	all        []*goroutine
	current    *goroutine // of the last event
	// collections counts the garbage collections, after which another lock can have the address of a freed lock.
	collections *int
	numbers     map[lockAddress]int // indexes of locks
	locks       []*lock
	nested      map[[2]int]bool
	seen        map[directWait]bool
	direct      []directWait // the keys of seen, in the order of their addition
}

type goroutine struct {
	id   uint64
	role string // empty if the goroutine's waits are not judged
	held []hold
}

type hold struct {
	address uintptr
	takenAt stack
}

type lockAddress struct {
	address     uintptr
	collections int
}

// operation is something that takes time.
type operation struct {
	kind  string // one of wire's kinds of waits, or parked
	stack stack
}

// parked is the kind of a wait in Go's scheduler. Its stack says what the goroutine has waited for.
const parked = ""

type directWait struct {
	role string
	operation
}

// lock is one mutex, and not all mutexes of a field.
type lock struct {
	waiters []waiter // one for each role
	stalls  []stall
	inner   []int // the locks that its holders take
}

type waiter struct {
	role    string
	takenAt stack
	by      goroutines
}

// stall is an operation of a lock's holder.
type stall struct {
	operation
	takenAt stack
	by      goroutines
}

// goroutines is the id of a single goroutine, or several.
type goroutines uint64

const several goroutines = 0

func (g *goroutines) add(id uint64) {
	if *g != goroutines(id) {
		*g = several
	}
}

// The patched runtime reports these events of package sync.
const lockTaken, lockTried, lockReleased = 0, 1, 2

// NewWaits begins to record. Call it before the simulation.
func NewWaits(m *Meter) *Waits {
	w := &Waits{collections: &m.collections, current: &goroutine{}, goroutines: map[uint64]*goroutine{0: nil},
		numbers: map[lockAddress]int{{}: -1}, nested: map[[2]int]bool{{}: true}, seen: map[directWait]bool{{}: true}}
	onLock(func(address uintptr, event int) {
		if event == lockReleased {
			w.Unlocked(address)
		} else {
			w.Locked(address, event == lockTaken)
		}
	})
	onLateWake(func() { w.Waited(parked) })
	return w
}

// caller returns nil outside of the simulation.
func (w *Waits) caller() *goroutine {
	id := goroutineID()
	if id == 0 {
		return nil
	}
	if w.current.id != id {
		if w.goroutines[id] == nil {
			w.goroutines[id] = &goroutine{id: id}
			w.all = append(w.all, w.goroutines[id])
		}
		w.current = w.goroutines[id]
	}
	return w.current
}

// TookRole makes the goroutine's waits count for the role.
func (w *Waits) TookRole(role string) {
	if g := w.caller(); g != nil {
		g.role = role
	}
}

// Role returns the role of the calling goroutine.
func (w *Waits) Role() string {
	if g := w.caller(); g != nil {
		return g.role
	}
	return ""
}

func (w *Waits) numberOf(address uintptr) int {
	key := lockAddress{address, *w.collections}
	number, known := w.numbers[key]
	if !known {
		number = len(w.locks)
		w.numbers[key] = number
		w.locks = append(w.locks, &lock{})
	}
	return number
}

// Locked notes that the goroutine has taken a lock. It would not have waited if it has only tried the lock.
func (w *Waits) Locked(address uintptr, wouldWait bool) {
	g := w.caller()
	if g == nil {
		return
	}
	g.held = append(g.held, hold{address: address})
	outer, taken := g.held[:len(g.held)-1], &g.held[len(g.held)-1]
	callers(taken.takenAt[:])
	if !wouldWait || g.role == "" && len(outer) == 0 {
		return
	}
	number := w.numberOf(address)
	for i := range outer {
		if pair := [2]int{w.numberOf(outer[i].address), number}; !w.nested[pair] {
			w.nested[pair] = true
			w.locks[pair[0]].inner = append(w.locks[pair[0]].inner, number)
		}
	}
	if g.role != "" {
		w.locks[number].addWaiter(g, taken)
	}
}

func (l *lock) addWaiter(g *goroutine, h *hold) {
	for i := range l.waiters {
		if l.waiters[i].role == g.role {
			l.waiters[i].by.add(g.id)
			return
		}
	}
	l.waiters = append(l.waiters, waiter{g.role, h.takenAt, goroutines(g.id)})
}

// Unlocked notes that a lock was released, which need not happen on the goroutine that took it.
func (w *Waits) Unlocked(address uintptr) {
	if g := w.caller(); g == nil || g.release(address) {
		return
	}
	for _, holder := range w.all {
		if holder.release(address) {
			return
		}
	}
}

func (g *goroutine) release(address uintptr) bool {
	for i := len(g.held) - 1; i >= 0; i-- {
		if g.held[i].address == address {
			g.held = append(g.held[:i], g.held[i+1:]...)
			return true
		}
	}
	return false
}

// Waited notes an operation that can take time, even if it takes none in this run.
func (w *Waits) Waited(kind string) {
	g := w.caller()
	if g == nil || g.role == "" && len(g.held) == 0 {
		return
	}
	op := operation{kind: kind}
	callers(op.stack[:])
	if wait := (directWait{g.role, op}); g.role != "" && !w.seen[wait] {
		w.seen[wait] = true
		w.direct = append(w.direct, wait)
	}
	for i := range g.held {
		w.locks[w.numberOf(g.held[i].address)].addStall(g, &g.held[i], &op)
	}
}

func (l *lock) addStall(g *goroutine, h *hold, op *operation) {
	for i := range l.stalls {
		if s := &l.stalls[i]; s.operation == *op && s.takenAt == h.takenAt {
			s.by.add(g.id)
			return
		}
	}
	l.stalls = append(l.stalls, stall{*op, h.takenAt, goroutines(g.id)})
}
