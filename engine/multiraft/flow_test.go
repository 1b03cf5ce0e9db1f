package multiraft

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

const (
	flowGroups, flowEntries, flowEntryBytes = 8, 64, 16 << 10 // a burst has 8 MiB
	flowMailbox                             = 2 << 20
)

// onFlowCluster runs a test on a cluster whose first node leads all groups.
func onFlowCluster(t *testing.T, sendBytes, tailBytes int64, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, flowGroups)
		defer c.close()
		c.net.SetLinks(transport.Link{DelayMin: time.Millisecond, DelayMax: time.Millisecond})
		c.headBytes, c.change = 8, func(cfg *Config) {
			cfg.Workers, cfg.TailBytes, cfg.MailboxBytesMax, cfg.SendBytesMax = 1, tailBytes, flowMailbox, sendBytes
			cfg.Replica.MessageBytesMax = 4 * flowEntryBytes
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

// A follower that is slower than the producers falls behind the cache, so its groups keep switching to the disk.
func TestSwitchToDiskCausesNoRejection(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 4<<20, func(t *testing.T, c *cluster) {
		const bursts = 4
		slow, data := c.nodes[2], make([]byte, flowEntryBytes)
		slow.log.Hold()
		for i := range bursts * flowEntries {
			for g := ids.MetadataGroup + 1; g <= flowGroups; g++ {
				c.nodes[0].m.Group(g).ProposeAll([]*replica.Proposal{{Data: data}})
			}
			if i%40 == 0 {
				slow.log.Release(-1)
				slow.log.Hold()
			}
			pause(time.Millisecond)
		}
		slow.log.Release(-1)
		pause(5 * time.Second)
		c.expectBursts(bursts, slow)
		if s := slow.m.Stats(); s.Lost+s.Rejected > 0 {
			t.Errorf("the follower lost %d messages and rejected %d", s.Lost, s.Rejected)
		}
	})
}
