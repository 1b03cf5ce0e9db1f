package multiraft

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// idleLog is a log that is never stalled.
type idleLog struct{ Log }

func (idleLog) Stalled() time.Duration { return 0 }

func clockManager(wall func() int64, monotonic func() time.Duration) *Manager {
	m := &Manager{cfg: Config{NowMS: wall, Clock: monotonic, Tick: TickDefault, Log: idleLog{}}}
	m.monitor.m = m
	return m
}

// A node that was paused for a minute must not take its old readings of the other clocks for skew, but must still
// detect real skew afterwards.
func TestClockAfterAPause(t *testing.T) {
	now := time.Hour
	m := clockManager(func() int64 { return now.Milliseconds() }, func() time.Duration { return now })
	m.monitor.nodes = []*neighbor{{id: 2}, {id: 3}}
	hear := func(at time.Duration) {
		m.monitor.tick(1)
		for _, n := range m.monitor.nodes {
			m.monitor.onHeartbeat(n.id, &raftpb.Message{Index: uint64(at.Milliseconds())})
		}
	}
	check := func(when string, off time.Duration, sure bool) {
		t.Helper()
		if c := m.Clock(); c.Off != off || c.Now != (now-off).Milliseconds() || c.Sure != sure {
			t.Errorf("%s: %+v, want off %v and sure %v", when, c, off, sure)
		}
	}
	hear(now)
	now += time.Minute
	check("before the first tick", 0, false)
	hear(now - time.Minute)
	check("after an old heartbeat", 0, false)
	hear(now)
	check("after a new heartbeat", 0, true)
	now += pauseSettle
	hear(now - time.Minute)
	check("with real skew", time.Minute, true)
}

// If one of two clocks is wrong, the true time may be as late as the later clock.
func TestClockDoubt(t *testing.T) {
	doubts := map[time.Duration]time.Duration{-time.Minute: 0, time.Second: 0, time.Minute: time.Minute}
	for other, want := range doubts {
		m := clockManager(time.Hour.Milliseconds, func() time.Duration { return time.Hour })
		m.monitor.nodes = []*neighbor{{id: 2}, {id: 3}}
		m.monitor.onHeartbeat(2, &raftpb.Message{Index: uint64((time.Hour + other).Milliseconds())})
		if c := m.Clock(); c.Doubt != want {
			t.Errorf("the other clock is %v ahead: %+v", other, c)
		}
	}
}

// TestClock compares a node's clock, set to 100 hours, with the clocks of other nodes, given in hours. The value -1
// means a node without a recent heartbeat.
func TestClock(t *testing.T) {
	const hour = int64(time.Hour / time.Millisecond)
	for _, c := range []struct {
		others    []int64
		now, past int64
		sure      bool
	}{
		{nil, 100, 100, true},
		{[]int64{100, 100}, 100, 100, true},
		{[]int64{3, 3}, 3, 3, true},         // this node is ahead
		{[]int64{300, 300}, 300, 300, true}, // this node is behind
		{[]int64{100, 3}, 100, 100, true},
		{[]int64{100, 300}, 100, 100, true},
		{[]int64{100, -1}, 100, 100, true},
		{[]int64{3, -1}, 100, 3, true}, // one of two clocks is wrong, but it is unknown which
		{[]int64{300, -1}, 100, 100, true},
		{[]int64{-1, -1}, 100, 100, false},
		{[]int64{100}, 100, 100, true},
		{[]int64{-1}, 100, 100, false},
		{[]int64{3, 3, 300, 300}, 100, 100, true},
		{[]int64{3, 3, 3, 300}, 3, 3, true},
		{[]int64{3, 3, -1, -1}, 3, 3, true},
		{[]int64{100, 3, -1, -1}, 100, 3, true}, // two of five clocks may be ahead
		{[]int64{100, 3, -1}, 100, 3, true},
		{[]int64{3, -1, -1, -1}, 100, 3, false},
		{[]int64{3, 3, 100}, 100, 3, true},
	} {
		m := clockManager(func() int64 { return 100 * hour }, func() time.Duration { return 0 })
		m.monitor.now.Store(1000)
		for i, h := range c.others {
			n := &neighbor{id: ids.NodeID(i + 2)}
			switch {
			case h == -1 && i%2 == 0: // never heard
			case h == -1:
				n.clock.Store(&clockAt{ms: 7 * hour, tick: 1000 - downTicks})
			default: // two ticks ago
				n.clock.Store(&clockAt{ms: h*hour - 2*TickDefault.Milliseconds(), tick: 998})
			}
			m.monitor.nodes = append(m.monitor.nodes, n)
		}
		got := m.Clock()
		if got.Now != c.now*hour || got.Past != c.past*hour || got.Sure != c.sure ||
			got.Off != time.Duration(got.Off/time.Hour)*time.Hour {
			t.Errorf("others at %v: now %v, past %v, sure %v, off %v; want %d, %d, %v", c.others,
				float64(got.Now)/float64(hour), float64(got.Past)/float64(hour), got.Sure, got.Off, c.now, c.past,
				c.sure)
		}
	}
}

// A clock that is off by no more than ClockSlack is used unchanged.
func TestClockSlack(t *testing.T) {
	for _, off := range []time.Duration{-ClockSlack - 1e6, -ClockSlack, 0, ClockSlack, ClockSlack + 1e6} {
		m := clockManager(func() int64 { return 1e12 + off.Milliseconds() }, func() time.Duration { return 0 })
		for id := range ids.NodeID(2) {
			n := &neighbor{id: id + 2}
			n.clock.Store(&clockAt{ms: 1e12})
			m.monitor.nodes = append(m.monitor.nodes, n)
		}
		want := int64(1e12)
		if off.Abs() <= ClockSlack {
			want += off.Milliseconds()
		}
		if got := m.Clock(); got.Now != want || got.Off != off || got.Past != min(want, 1e12) {
			t.Errorf("a clock off by %v: %+v, want now %d", off, got, want)
		}
	}
}
