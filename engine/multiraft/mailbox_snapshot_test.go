package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestBusyMailboxTakesOneLargeSnapshot(t *testing.T) {
	b := mailbox{max: 1000}
	b.message(nil, &raftpb.Message{Type: raftpb.MsgHeartbeat})
	for range 2 {
		b.message(nil, &raftpb.Message{Type: raftpb.MsgSnap, Snapshot: &raftpb.Snapshot{Data: make([]byte, 2000)}})
	}
	if len(b.in.messages) != 2 || b.dropped != 1 {
		t.Errorf("%d messages are queued and %d were dropped, want 2 and 1", len(b.in.messages), b.dropped)
	}
}
