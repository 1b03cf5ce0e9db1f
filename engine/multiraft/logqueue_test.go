package multiraft

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"dyno/engine/transport"
)

// Without a send window, the appends fill the mailboxes of both followers while their disks are busy.
func TestFullMailboxHoldsNoElection(t *testing.T) {
	limitQueue := func(cfg *Config) { cfg.QueueBytesMax, cfg.DrainBytesMax = flowEntryBytes, 4*flowEntryBytes }
	onFlowCluster(t, 0, 64<<20, func(t *testing.T, c *cluster) {
		leader, followers := c.nodes[0].m, c.nodes[1:]
		for _, n := range followers {
			n.log.Hold()
		}
		c.burst()
		for _, n := range followers {
			box, g := &n.m.workers[0].box, n.m.Group(flowGroups)
			for lost := n.m.Stats().Lost; n.m.Stats().Lost == lost; { // empty appends take the last bytes
				box.message(g, &raftpb.Message{Type: raftpb.MsgApp, From: 99})
			}
		}
		pause(1500 * time.Millisecond)
		if abandoned := leader.Stats().Abandoned; abandoned > 0 {
			t.Errorf("the leader has given up %d groups", abandoned)
		}
		for _, n := range followers {
			n.log.Release(-1)
		}
		pause(5 * time.Second)
		c.expectBursts(1, c.nodes[:]...)
	}, limitQueue)
}

// A mailbox drops a control message only if the control messages have used their own room, and it stays bounded.
func TestMailboxKeepsRoomForControlMessages(t *testing.T) {
	const limit, entryMax, room = 4096, 1000, 4096 / essentialShare
	types := []raftpb.MessageType{raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp}
	rapid.Check(t, func(t *rapid.T) {
		b := mailbox{wake: make(chan struct{}, 1), max: limit}
		queued := func() (all, control int64) {
			for i := range b.in.messages {
				size := transport.Size(&b.in.messages[i].m)
				all += size
				if isControl(&b.in.messages[i]) {
					control += size
				}
			}
			return all, control
		}
		t.Repeat(map[string]func(*rapid.T){
			"send": func(t *rapid.T) {
				m := raftpb.Message{Type: rapid.SampledFrom(types).Draw(t, "type")}
				if size := rapid.IntRange(0, entryMax).Draw(t, "size"); m.Type == raftpb.MsgApp && size > 0 {
					m.Entries = []raftpb.Entry{{Data: make([]byte, size)}}
				}
				for range rapid.IntRange(1, 80).Draw(t, "copies") {
					_, control := queued()
					dropped := b.dropped
					b.message(nil, &m)
					hadRoom := m.Type != raftpb.MsgApp && control+transport.Size(&m) <= room
					if hadRoom && b.dropped > dropped {
						t.Fatalf("dropped a %v behind only %d bytes of control messages", m.Type, control)
					}
				}
			},
			"take":             func(t *rapid.T) { b.take(inbox{}, rapid.Bool().Draw(t, "leave")) },
			"take control":     func(*rapid.T) { b.takeControl() },
			"take no messages": func(*rapid.T) { b.takeAllButMessages(inbox{}) },
			"": func(t *rapid.T) {
				all, control := queued()
				if all > limit+room || all != b.in.messageBytes || control != b.in.controlBytes {
					t.Fatalf("%d bytes are queued, %d of them in control messages; the mailbox counts %d and %d",
						all, control, b.in.messageBytes, b.in.controlBytes)
				}
			},
		})
	})
}
