package multiraft

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/wal"
)

// Each entry in the WAL may cost a disk operation, so one read takes few of them.
func TestReadFromTheWALIsShort(t *testing.T) {
	g := open(t, single(t, NewMemoryLog(), func(*Config) {}), 1, replicatest.NewMachine())
	err := g.ask(func() error {
		if hi := (*catchUp)(g).Clip(1000, 2000); hi != 1000+scatteredMax {
			t.Errorf("a read from the index 1000 ends at %d", hi)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestReadAheadGrowsWhileThePeerConsumes(t *testing.T) {
	g := open(t, single(t, NewMemoryLog(), func(*Config) {}), 1, replicatest.NewMachine())
	err := g.ask(func() error {
		win := g.w.windowAt(g, 1000)
		win.entries = make([]raftpb.Entry, 10)
		for lo := range ids.LogIndex(4) {
			_, _ = (*catchUp)(g).buffered(1000+lo, 1010, 1)
		}
		if win.depth != 8 {
			t.Errorf("after three steps of the peer, the buffer holds %d reads, want 8", win.depth)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestCatchUpLimiter checks that unused budget accumulates up to the burst, that a message is charged in full, and that
// a debt is paid before the next read.
func TestCatchUpLimiter(t *testing.T) {
	now := time.Duration(0)
	p := newCatchUpLimiter(1000, func() time.Duration { return now })
	pass := func(d, pause time.Duration, snapshots bool) {
		t.Helper()
		if now += d; p.Reserve(0).Round(time.Millisecond) != pause || p.Allow() != snapshots {
			t.Errorf("at %v: reads wait %v, snapshots are allowed: %v", now, p.Reserve(0), p.Allow())
		}
	}
	pass(time.Hour, 0, true) // the bucket is capped at 50 bytes
	first, second := p.Reserve(150), p.Reserve(150)
	if first > 0 || second.Round(time.Millisecond) != 100*time.Millisecond {
		t.Errorf("two reads at once wait %v and %v", first, second)
	}
	p.Settle(150, 48)
	pass(0, 0, true)
	p.Sent(302)
	pass(0, 300*time.Millisecond, false)
	pass(250*time.Millisecond, 50*time.Millisecond, true)
	pass(52*time.Millisecond, 0, true)
	p.Sent(5002)
	pass(0, pauseMax, false)
	now += time.Second // the wait is counted until the next request, even if that comes late
	m := &Manager{catchUpLimiter: p}
	if c := m.CatchUp(); c.Bytes != 5352 || c.Waits != 3 || c.Waited != 1302*time.Millisecond {
		t.Errorf("counted %+v", c)
	}
	free := newCatchUpLimiter(0, func() time.Duration { return now })
	if free.Sent(1 << 40); !free.Allow() {
		t.Error("a limiter with rate 0 throttled a request")
	}
}

const (
	paceGroups = 3
	paceRate   = 1 << 20
	paceCount  = 200 // entries per group, of paceEntry bytes each
	paceEntry  = 10 << 10
)

// lagging returns a cluster whose nodes have a catch-up limit of paceRate. The third node is down and far behind in
// every group.
func lagging(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, 21, paceGroups)
	c.change = func(cfg *Config) { cfg.CatchUpBytesPerSecond = paceRate }
	for _, n := range c.nodes {
		c.crash(n)
	}
	c.kill(c.nodes[2])
	for g := 1; g <= paceGroups; g++ {
		for propose(t, c.leader(g, c.nodes[:2]...), "first", replica.WaitCommit).Err() != nil {
			pause(10 * time.Millisecond) // the old leader had not stepped down yet
		}
		for range paceCount {
			want(t, propose(t, c.leader(g, c.nodes[:2]...), strings.Repeat("x", paceEntry), replica.WaitCommit), nil)
		}
	}
	return c
}

// caughtUp returns the combined catch-up statistics of the first two nodes.
func (c *cluster) caughtUp() (all CatchUp) {
	for _, n := range c.nodes[:2] {
		s := n.m.CatchUp()
		all.Bytes, all.Waits, all.Waited = all.Bytes+s.Bytes, all.Waits+s.Waits, all.Waited+s.Waited
	}
	return all
}

// behind reports whether a node is missing any committed entry.
func (c *cluster) behind(n *node) bool {
	for g := 1; g <= paceGroups; g++ {
		c.mu.Lock()
		committed := len(c.committed[g])
		c.mu.Unlock() // Apply takes c.mu while it holds the state machine's lock
		if int(n.sms[g].Applied()) < committed {
			return true
		}
	}
	return false
}

// TestCatchUpPaused checks that a restarted node catches up at the configured rate, summed over all groups, while live
// traffic continues at full speed.
func TestCatchUpPaused(t *testing.T) {
	const lacks = paceGroups * paceCount * paceEntry
	cryptotest.SetGlobalRandom(t, 21)
	synctest.Test(t, func(t *testing.T) {
		c := lagging(t)
		defer c.close()
		before, start := c.caughtUp(), time.Now()
		for c.start(c.nodes[2]); c.behind(c.nodes[2]); pause(10 * time.Millisecond) {
			// Each of the two nodes has its own limit, and may exceed it by one message.
			most := 2 * (paceRate*burstSeconds + 256<<10 + paceRate*time.Since(start).Seconds())
			if n := c.caughtUp().Bytes - before.Bytes; float64(n) > most {
				t.Fatalf("%d bytes after %v", n, time.Since(start))
			}
			asked := time.Now()
			want(t, propose(t, c.leader(1, c.nodes[:2]...), "live", replica.WaitCommit), nil)
			if took := time.Since(asked); took > 20*time.Millisecond {
				t.Errorf("live traffic waited %v", took)
			}
		}
		all, took := c.caughtUp(), time.Since(start)
		t.Logf("%d bytes in %v, %d waits of %v in all", all.Bytes-before.Bytes, took, all.Waits, all.Waited)
		if least := lacks / (2 * paceRate) * time.Second; took < least || all.Waits == 0 || all.Waited < least/2 {
			t.Errorf("caught up after %v, want %v or more; %+v", took, least, all)
		}
		if took > 10*time.Second || all.Bytes-before.Bytes > 2*lacks {
			t.Errorf("%d bytes in %v for %d", all.Bytes-before.Bytes, took, lacks)
		}
	})
}

// TestCatchUpAppliesAll checks that an exhausted limit blocks the entries sent to peers, but not the entries that a
// node reads in order to apply them.
func TestCatchUpAppliesAll(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 22)
	synctest.Test(t, func(t *testing.T) {
		c := lagging(t)
		defer c.close()
		c.change = func(cfg *Config) { cfg.CatchUpBytesPerSecond = 1 }
		for _, n := range c.nodes[:2] {
			c.crash(n)
		}
		c.start(c.nodes[2])
		for g := 1; g <= paceGroups; g++ {
			c.leader(g, c.nodes[:2]...)
		}
		pause(2 * time.Second)
		for _, n := range c.nodes {
			if lags := n == c.nodes[2]; c.behind(n) != lags {
				t.Errorf("node %d is behind: %v", n.id, !lags)
			}
		}
	})
}

// slowLog is a Log whose reads take time, or fail.
type slowLog struct {
	Log
	delay *atomic.Int64
	err   *atomic.Pointer[error]
}

func (l slowLog) Read(id, lo, hi uint64, maxBytes int64) ([]wal.Record, error) {
	pause(time.Duration(l.delay.Load()))
	if err := l.err.Load(); err != nil {
		return nil, *err
	}
	return l.Log.Read(id, lo, hi, maxBytes)
}

// laggingBehindSlowDisks is like lagging, but uses slow logs and no rate limit. It also returns a handle that controls
// the logs.
func laggingBehindSlowDisks(t *testing.T) (*cluster, slowLog) {
	c, disk := lagging(t), slowLog{delay: &atomic.Int64{}, err: &atomic.Pointer[error]{}}
	c.change = func(cfg *Config) { cfg.Log = slowLog{cfg.Log, disk.delay, disk.err} }
	for _, n := range c.nodes[:2] {
		c.crash(n)
	}
	for g := 1; g <= paceGroups; g++ {
		want(t, propose(t, c.leader(g, c.nodes[:2]...), "settled", replica.WaitCommit), nil)
	}
	pause(time.Second) // the followers apply their logs, too
	c.change = nil
	return c, disk
}

// TestCatchUpReadsInBackground checks that proposals do not wait for the reads for a peer that is catching up.
func TestCatchUpReadsInBackground(t *testing.T) {
	const delay = 30 * time.Millisecond
	cryptotest.SetGlobalRandom(t, 23)
	synctest.Test(t, func(t *testing.T) {
		c, disk := laggingBehindSlowDisks(t)
		defer c.close()
		disk.delay.Store(int64(delay))
		c.start(c.nodes[2])
		for range 40 {
			pause(7 * time.Millisecond)
			asked := time.Now()
			want(t, propose(t, c.leader(1, c.nodes[:2]...), "live", replica.WaitCommit), nil)
			if took := time.Since(asked); took >= delay/2 {
				t.Fatalf("a proposal waited %v", took)
			}
		}
		if c.caughtUp().Bytes == 0 {
			t.Error("nothing was read for the peer")
		}
		disk.delay.Store(0)
	})
}

// TestCatchUpResumesAtOnce: a peer gets entries as soon as they are read, not after the next regular heartbeat.
func TestCatchUpResumesAtOnce(t *testing.T) {
	const delay = 10 * time.Millisecond
	cryptotest.SetGlobalRandom(t, 26)
	synctest.Test(t, func(t *testing.T) {
		c, disk := laggingBehindSlowDisks(t)
		defer c.close()
		c.start(c.nodes[2])
		disk.delay.Store(int64(delay))
		var longest time.Duration
		for last, at := ids.LogIndex(0), time.Now(); c.behind(c.nodes[2]); pause(time.Millisecond) {
			if now := c.nodes[2].sms[1].Applied(); now != last {
				if last > 0 {
					longest = max(longest, time.Since(at))
				}
				last, at = now, time.Now()
			}
		}
		if longest == 0 || longest > (paceGroups+2)*delay {
			t.Errorf("the peer waited up to %v for its next entries", longest)
		}
	})
}

// TestCatchUpReadFails: a leader that cannot read for a peer stops as damaged, also if the read ran in the background.
func TestCatchUpReadFails(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 24)
	synctest.Test(t, func(t *testing.T) {
		c, disk := laggingBehindSlowDisks(t)
		defer c.close()
		leader := c.leader(1, c.nodes[:2]...)
		disk.err.Store(&wal.ErrCorrupt)
		c.start(c.nodes[2])
		pause(400 * time.Millisecond)
		if err := leader.Status().Damage; !errors.Is(err, wal.ErrCorrupt) {
			t.Errorf("the leader's damage is %v", err)
		}
	})
}

// TestWindowsExpire checks that entries read ahead for a peer are freed after the peer goes down.
func TestWindowsExpire(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 25)
	synctest.Test(t, func(t *testing.T) {
		c := lagging(t)
		defer c.close()
		windows := func() (n int, bytes int64) {
			for _, node := range c.nodes[:2] {
				for _, w := range node.m.workers {
					done := make(chan struct{})
					w.box.call(func() { n, bytes = n+len(w.ahead.windows), bytes+w.ahead.bytes; close(done) })
					<-done
				}
			}
			return n, bytes
		}
		c.start(c.nodes[2])
		pause(time.Second)
		c.kill(c.nodes[2])
		before, _ := windows()
		pause(5 * time.Second)
		if n, bytes := windows(); before == 0 || n > 0 || bytes > 0 {
			t.Errorf("%d windows before; %d windows of %d bytes are left", before, n, bytes)
		}
		c.start(c.nodes[2])
	})
}

// Producers wait for uncommitted entries, so a follower that needs them again must not wait for the rate limit.
func TestUncommittedEntriesAreResentAtOnce(t *testing.T) {
	m := &Manager{catchUpLimiter: newCatchUpLimiter(1, func() time.Duration { return 0 })}
	m.catchUpLimiter.Sent(1 << 30)
	g := &Group{m: m, w: &worker{}, log: &groupLog{last: 1}, rep: &replica.Replica{}}
	win := g.w.windowAt(g, 1)
	win.entries, win.exempt = []raftpb.Entry{{Index: 1, Data: make([]byte, 100)}}, true
	for send := range sendsMax {
		if got, err := (*catchUp)(g).Prefetched(1, 2, 1<<20); len(got) != 1 || err != nil {
			t.Errorf("send %d: got %d entries and %v", send, len(got), err)
		}
	}
}

// TestProbeIsReadOnce checks that entries are not read again when Raft requests them repeatedly while it probes a peer.
// The resends count against the limit, and a peer that never accepts the entries holds no memory.
func TestProbeIsReadOnce(t *testing.T) {
	m := &Manager{catchUpLimiter: newCatchUpLimiter(0, func() time.Duration { return 0 })}
	g := &Group{m: m, w: &worker{}, log: &groupLog{last: 2}, rep: &replica.Replica{}}
	win := g.w.windowAt(g, 1)
	win.entries = []raftpb.Entry{{Index: 1, Data: make([]byte, 100)}, {Index: 2}}
	for _, want := range []int{2, 2, 2, 0, 0} {
		got, err := (*catchUp)(g).Prefetched(1, 3, 1<<20)
		if len(got) != want || err != nil || len(g.w.ahead.queue) > 0 {
			t.Errorf("got %d entries and %v, want %d; %d reads are queued", len(got), err, want, len(g.w.ahead.queue))
		}
	}
	if sent := m.CatchUp().Bytes; sent != 200 || len(win.entries) > 0 {
		t.Errorf("%d bytes were counted and %d entries are kept, want 200 and 0", sent, len(win.entries))
	}
	for range windowIdleTicks + 1 {
		(*catchUp)(g).Prefetched(1, 3, 1<<20)
		g.w.expireWindows()
	}
	if !win.dropped {
		t.Error("the window does not expire, so the peer never gets the entries")
	}
}
