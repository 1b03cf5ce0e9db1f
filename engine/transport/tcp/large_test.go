package tcp

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/transport"
)

// A sender without LargeSnapshots stands for an older version.
func TestSnapshotAboveTheFrameLimit(t *testing.T) {
	for large, limit := range map[bool]int{false: frameBytesMaxMax, true: transport.SnapshotBytesMax} {
		b := newBook()
		from := start(t, b, 1, "127.0.0.1:0", func(c *Config) { c.LargeSnapshots = large })
		to := start(t, b, 2, "127.0.0.1:0", func(c *Config) { c.FrameBytesMax, c.LargeSnapshots = 1<<20, true })
		for lane, want := range map[transport.Lane]int{transport.Bulk: 1 << 20, transport.Snapshot: limit} {
			c, err := from.dial(2, lane)
			if err != nil {
				t.Fatal(err)
			}
			if c.close(); c.frameMax != want {
				t.Fatalf("the lane %v carries %d bytes, want %d", lane, c.frameMax, want)
			}
		}
		snapshot := raftpb.Message{Type: raftpb.MsgSnap, Snapshot: &raftpb.Snapshot{Data: make([]byte, 2<<20)}}
		from.Send(2, transport.Snapshot, one(transport.Envelope{Group: 1, Message: snapshot}))
		eventually(t, "the snapshot arrives", func() bool { return to.Stats().ReceivedMessages == 1 })
	}
}
