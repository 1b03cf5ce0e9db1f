package multiraft

import (
	"context"
	"runtime/pprof"
	"sync/atomic"
	"time"
)

// ticker sends ticks to the workers while any group needs them, and to the node monitor while there are other nodes.
// Otherwise it sleeps without a timer.
type ticker struct {
	every         time.Duration
	workers       []*worker
	monitor       *nodeMonitor
	tickingGroups atomic.Int64  // number of groups that need ticks, over all workers
	wake          chan struct{} // capacity 1; signalled by the kick method; never closed
	stop          chan struct{} // closed to make the ticker's goroutine exit
	done          chan struct{} // closed when the ticker's goroutine has exited
}

func newTicker(every time.Duration) *ticker {
	return &ticker{every: every, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
}

// add adds n to the number of groups that need ticks. The workers call it.
func (t *ticker) add(n int) {
	if n == 0 {
		return
	}
	if now := t.tickingGroups.Add(int64(n)); n > 0 && now == int64(n) {
		t.kick()
	}
}

func (t *ticker) kick() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *ticker) run() {
	defer close(t.done)
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("raft-ticker", t.every.String())))
	clock := time.NewTimer(time.Hour)
	defer clock.Stop()
	passed := time.Now() // time up to which ticks have been delivered
	for {
		ticks := t.next()
		if ticks == 0 {
			clock.Stop()
		} else {
			clock.Reset(time.Duration(ticks) * t.every)
		}
		select {
		case <-t.stop:
			return
		case <-t.wake: // a group or the node monitor has started to need ticks
			if ticks = min(ticks, int(time.Since(passed)/t.every)); ticks == 0 {
				continue
			}
			passed = passed.Add(time.Duration(ticks) * t.every)
		case <-clock.C:
			passed = time.Now()
		}
		lost := t.monitor.tick(ticks)
		if len(lost) == 0 && t.tickingGroups.Load() == 0 {
			continue
		}
		for _, w := range t.workers {
			w.box.tick(w.nodeDownCalls(lost)...)
		}
	}
}

// next returns how many ticks the ticker sleeps before it next fires. The result is 1 while any group needs ticks. It
// is one heartbeat interval while only the node monitor needs ticks, and 0 if no timer is needed.
func (t *ticker) next() int {
	switch {
	case t.tickingGroups.Load() > 0:
		return 1
	case t.monitor.watching.Load():
		return t.monitor.m.cfg.heartbeatTicks()
	}
	return 0
}

// Tick sends one tick to the groups that need ticks, in addition to the ticks from the manager's own ticker. It is for
// simulations that control time. Such a simulation sets Config.Tick to a duration longer than its whole run. Tick does
// not block. If several ticks arrive before a worker next empties its mailbox, they count as one tick.
func (m *Manager) Tick() {
	lost := m.monitor.tick(1)
	for _, w := range m.workers {
		w.box.tick(w.nodeDownCalls(lost)...)
	}
}

func (t *ticker) close() {
	close(t.stop)
	<-t.done
}

// tickVisitsMax is about how many replicas a worker visits in one tick. A visit costs several cache misses, so
// thousands of groups that elect their leaders together would otherwise take most of the worker's time from these
// elections. With more ticking groups, a replica is visited less often and receives several ticks at once. A timeout
// may then be off by less than one heartbeat interval. Leases use the clock and are not affected.
const tickVisitsMax = 2000

// tickStrideMax is the most ticks that a replica receives at once. It is the default of replica.Config.HeartbeatTicks.
const tickStrideMax = 5

// unelectedMax is how many new groups may wait for their first leader with the normal election timeout. Beyond that,
// such a group receives only one tick in each visit. So many elections can take longer than the normal timeout, and
// starting them again would only delay them further. A group that has lost its leader always keeps the normal timeout.
const unelectedMax = 1000

// tick sends a tick to each group that needs one, and removes the other groups from w.ticking.
func (w *worker) tick() {
	w.expireWindows()
	w.tickPeers()
	keep, stride := w.ticking[:0], min(1+len(w.ticking)/tickVisitsMax, tickStrideMax)
	congested := w.unelected > unelectedMax
	w.unelected = 0
	for _, g := range w.ticking {
		if g.unelected {
			w.unelected++
		}
		g.ticksDue++
		if g.ticksDue < stride {
			keep = append(keep, g)
			continue
		}
		if !g.rep.NeedsTick() {
			g.ticking, g.ticksDue = false, 0
			w.dropWindows(g)
			continue
		}
		if g.unelected = g.rep.Role().Leader == 0 && g.rep.Commit() == 0; g.unelected && congested {
			g.ticksDue = 1
		}
		for ; g.ticksDue > 0; g.ticksDue-- {
			if g.rep.Tick() {
				w.touch(g)
			}
		}
		keep = append(keep, g)
	}
	clear(w.ticking[len(keep):])
	w.m.ticker.add(len(keep) - len(w.ticking))
	w.ticking = keep
}
