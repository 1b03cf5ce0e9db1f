package multiraft

import (
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

const (
	flowGroups, flowEntries, flowEntryBytes = 8, 64, 16 << 10 // a burst has 8 MiB
	flowMailbox                             = 2 << 20
)

// onFlowCluster runs a test on a cluster whose first node leads all groups.
func onFlowCluster(t *testing.T, sendBytes, tailBytes int64, test func(*testing.T, *cluster),
	changes ...func(*Config)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, flowGroups)
		defer c.close()
		c.net.SetLinks(transport.Link{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
		c.headBytes, c.change = 8, func(cfg *Config) {
			cfg.Workers, cfg.TailBytes, cfg.MailboxBytesMax, cfg.SendBytesMax = 1, tailBytes, flowMailbox, sendBytes
			cfg.Replica.MessageBytesMax = 4 * flowEntryBytes
			for _, change := range changes {
				change(cfg)
			}
		}
		for _, n := range c.nodes {
			c.crash(n)
		}
		for g := range flowGroups {
			c.nodes[0].m.Group(ids.GroupID(g + 1)).Campaign()
		}
		pause(time.Second)
		test(t, c)
	})
}

// burst proposes entries to all groups except the metadata group, and gives them 200 ms.
func (c *cluster) burst() {
	data := make([]byte, flowEntryBytes)
	for g := ids.MetadataGroup + 1; g <= flowGroups; g++ {
		var list []*replica.Proposal
		for range flowEntries {
			list = append(list, &replica.Proposal{Data: data})
		}
		c.nodes[0].m.Group(g).ProposeAll(list)
	}
	pause(200 * time.Millisecond)
}

func (c *cluster) expectBursts(bursts int, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		for g := ids.MetadataGroup + 1; g <= flowGroups; g++ {
			if got := int(n.m.Group(g).Status().Applied) - 1; got != bursts*flowEntries {
				c.t.Errorf("node %d has applied %d entries of group %d, want %d", n.id, got, g, bursts*flowEntries)
			}
		}
	}
}

func TestSlowFollowerLosesNoMessage(t *testing.T) {
	for _, x := range []struct{ send, tail int64 }{
		{0, 64 << 20}, // without a window, the mailbox overflows
		{flowMailbox / 2, 64 << 20},
		{flowMailbox / 2, 4 << 20}, // the held entries leave the cache
	} {
		onFlowCluster(t, x.send, x.tail, func(t *testing.T, c *cluster) {
			slow, resume := c.nodes[2], make(chan struct{})
			slow.m.workers[0].box.call(func() { <-resume })
			if c.burst(); x.send > 0 {
				c.expectBursts(1, c.nodes[:2]...)
			}
			close(resume)
			pause(5 * time.Second)
			c.expectBursts(1, c.nodes[:]...)
			if s := slow.m.Stats(); (s.Lost+s.Rejected == 0) != (x.send > 0) {
				t.Errorf("%+v: the follower lost %d messages and rejected %d", x, s.Lost, s.Rejected)
			}
		})
	}
}

// The follower loses a whole window of appends each time, and the leader is not told.
func TestFlappingFollowerCatchesUp(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 64<<20, func(_ *testing.T, c *cluster) {
		for bursts := 1; bursts <= 3; bursts++ {
			c.net.SetLink(1, 3, transport.Link{Loss: 1})
			c.burst()
			c.expectBursts(bursts, c.nodes[:2]...)
			c.net.Heal(3)
			pause(time.Second)
			c.expectBursts(bursts, c.nodes[2])
		}
	})
}

func TestSlowMajorityHoldsBackProposals(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 64<<20, func(t *testing.T, c *cluster) {
		c.nodes[1].log.Hold()
		c.nodes[2].log.Hold()
		c.burst()
		if bytes := c.nodes[0].m.Stats().Proposed * flowEntryBytes; bytes > 3*uncommittedBytesMin {
			t.Errorf("the leader has appended %d bytes without a majority", bytes)
		}
		if last := c.nodes[0].m.Group(flowGroups).Status().Last; last < flowEntries/flowGroups {
			t.Errorf("the last group got room for only %d entries", last-1)
		}
		c.nodes[1].log.Release(-1)
		pause(200 * time.Millisecond)
		c.expectBursts(1, c.nodes[:2]...)
	})
}

// Entries from the disk respect a window too.
func TestCatchUpLosesNoMessage(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 4<<20, func(t *testing.T, c *cluster) {
		const bursts = 3
		c.net.SetLink(1, 3, transport.Link{Loss: 1})
		for range bursts {
			c.burst()
		}
		c.net.Heal(3)
		slow := c.nodes[2]
		for range 40 {
			pause(5 * time.Millisecond)
			resume := make(chan struct{})
			slow.m.workers[0].box.call(func() { <-resume })
			pause(50 * time.Millisecond)
			close(resume)
		}
		pause(5 * time.Second)
		c.expectBursts(bursts, slow)
		if lost := slow.m.Stats().Lost; lost > 0 {
			t.Errorf("the follower lost %d messages", lost)
		}
	})
}

// sentTo returns the bytes that the leader has sent to a node, and the unacknowledged bytes from the disk.
func (c *cluster) sentTo(n *node) (sent, inFlight int64) {
	w, done := c.nodes[0].m.workers[0], make(chan struct{})
	w.box.call(func() {
		p := w.peers[n.id]
		sent, inFlight = p.sent.cache+p.sent.disk, p.sent.disk-p.acked.disk
		close(done)
	})
	<-done
	return sent, inFlight
}

// A follower that is slower than the producers falls behind the cache, so its groups switch to the disk.
func TestSwitchToDiskSendsEachEntryOnce(t *testing.T) {
	const bursts = 4
	for _, syncMS := range []int{40, 250} { // the longer sync causes probes
		onFlowCluster(t, flowMailbox/2, 4<<20, func(t *testing.T, c *cluster) {
			slow, data := c.nodes[2], make([]byte, flowEntryBytes)
			for ms := range bursts * flowEntries {
				if ms%syncMS == 0 {
					slow.log.Release(-1)
					slow.log.Hold()
				}
				for g := ids.MetadataGroup + 1; g <= flowGroups; g++ {
					c.nodes[0].m.Group(g).ProposeAll([]*replica.Proposal{{Data: data}})
				}
				pause(time.Millisecond)
			}
			slow.log.Release(-1)
			pause(5 * time.Second)
			c.expectBursts(bursts, slow)
			sent, _ := c.sentTo(slow)
			copies := sent/flowEntryBytes - bursts*flowEntries*(flowGroups-1)
			if s := slow.m.Stats(); s.Lost+s.Rejected > 0 || copies > flowEntries/4 { // headers count too
				t.Errorf("syncs of %d ms: %d messages were lost and %d rejected, and %d entries were sent twice",
					syncMS, s.Lost, s.Rejected, copies)
			}
		})
	}
}

// A follower whose disk stalls during its catch-up gets only probes, and its full windows fit into its mailbox.
func TestStalledCatchUpKeepsItsWindow(t *testing.T) {
	const bursts, probes, sendBytes = 3, 15, flowMailbox * 3 / 4 // as on a WAN
	onFlowCluster(t, sendBytes, 4<<20, func(t *testing.T, c *cluster) {
		slow := c.nodes[2]
		c.net.SetLink(1, 3, transport.Link{Loss: 1})
		for range bursts {
			c.burst()
		}
		c.net.Heal(3)
		for slow.m.Group(ids.MetadataGroup+1).Status().Last < flowEntries/8 { // most groups still lag
			pause(time.Millisecond)
		}
		slow.log.Hold()
		pause((silentTicks - probeTicks) * TickDefault) // no append counts as lost yet
		const message = 4*flowEntryBytes + 1024
		_, window := c.sentTo(slow)
		if most := int64(flowMailbox-sendBytes)/2 + message; window == 0 || window > most {
			t.Errorf("%d bytes from the disk are in flight, want between 1 and %d", window, most)
		}
		pause(probes * probeTicks * TickDefault)
		if _, inFlight := c.sentTo(slow); inFlight > window+probes*message {
			t.Errorf("the bytes in flight grew from %d to %d", window, inFlight)
		}
		slow.log.Release(-1)
		pause(5 * time.Second)
		c.expectBursts(bursts, slow)
	})
}

// Entries can leave the cache before any follower has received them. The limit on catching up must not stop commits.
func TestCatchUpLimitDelaysNoCommit(t *testing.T) {
	onFlowCluster(t, flowMailbox/8, flowMailbox/8, func(_ *testing.T, c *cluster) {
		c.burst()
		pause(windowIdleTicks * TickDefault / 2) // a commit must not wait until a read-ahead buffer expires
		c.expectBursts(1, c.nodes[0])
	}, func(cfg *Config) { cfg.CatchUpBytesPerSecond = 1 })
}

// Raft can go back behind a lost append. The follower then accepts each empty probe, which refunds nothing.
func TestLostAppendAboveTheProbe(t *testing.T) {
	for fromDisk, ticks := range map[bool]time.Duration{false: silentTicks / 2, true: 2 * silentTicks} {
		onFlowCluster(t, 2*flowEntryBytes, 64<<20, func(t *testing.T, c *cluster) { // one entry fills a window
			const id, follower = ids.MetadataGroup + 1, 30
			g := c.nodes[0].m.Group(id)
			c.net.SetLink(1, 3, transport.Link{Loss: 1})
			g.ProposeAll([]*replica.Proposal{{Data: make([]byte, flowEntryBytes)}})
			pause(10 * time.Millisecond)
			stuck := false
			err := g.Call(t.Context(), func() { // one call, so that no probe intervenes
				g.rep.Unreachable(follower)
				g.rep.Step(&raftpb.Message{Type: raftpb.MsgAppResp, From: follower, To: uint64(g.Replica()),
					Term: uint64(g.rep.Role().Term), Index: 1}) // Raft sends entry 2 again
				g.w.touch(g)
				g.w.processTouched(g.m.cfg.NowMS())
				g.log.evict(g.log.seq)
				l := g.linkTo(follower)
				if stuck = l.held != nil && l.held.Index == 1 && l.inFlight() && g.fromDisk(l.held); stuck && fromDisk {
					l.peer.sent.disk += flowEntryBytes
					l.held, l.marks[0].sent = nil, l.peer.sent
					g.rep.Unreachable(follower)
				}
			})
			if err != nil || !stuck {
				t.Fatalf("the link holds no evicted entry below its mark (%v)", err)
			}
			c.net.Heal(3)
			pause(ticks * TickDefault)
			if got := c.nodes[2].m.Group(id).Status().Applied; got != 2 {
				t.Errorf("lost append from the disk (%v): the follower has applied entry %d, want 2", fromDisk, got)
			}
		})
	}
}

// The link to a learner or to a removed replica cannot help a group to commit.
func TestIdleMajorityCountsOnlyVoters(t *testing.T) {
	const learner, removed = 4, 5
	for idle, want := range map[uint64]bool{2: true, learner: false, removed: false} {
		g := new(Group)
		g.conf.Store(&replica.Members{Voters: []ids.ReplicaID{1, 2, 3}, Learners: []ids.ReplicaID{learner}})
		for to := uint64(2); to <= removed; to++ {
			g.links = append(g.links, &link{peer: new(peer), to: to, lagging: to != idle})
		}
		if got := g.hasIdleMajority(1); got != want {
			t.Errorf("only replica %d is idle: got %t, want %t", idle, got, want)
		}
	}
}
