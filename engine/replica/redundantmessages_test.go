package replica_test

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/replica"
)

// TestRepeatedAcknowledgement checks that a follower does not acknowledge a new commit index. It must repeat a lost
// acknowledgement when the leader probes after a heartbeat or resends the entries.
func TestRepeatedAcknowledgement(t *testing.T) {
	s := newSim(t, 3, 3)
	s.settle(60)
	leader := s.leader()
	follower, term := s.nodes[leader.id%3], uint64(leader.rep.Role().Term)
	last := uint64(follower.log.Last())
	message := func(kind raftpb.MessageType, index, commit uint64, entries ...raftpb.Entry) raftpb.Message {
		return raftpb.Message{Type: kind, From: uint64(leader.id), To: uint64(follower.id), Term: term, LogTerm: term,
			Index: index, Commit: commit, Entries: entries}
	}
	entry := message(raftpb.MsgApp, last, last, raftpb.Entry{Term: term, Index: last + 1, Data: []byte("a")})
	commit := message(raftpb.MsgApp, last+1, last+1)
	for _, step := range []struct {
		name string
		m    raftpb.Message
		acks int
	}{
		{"an entry", entry, 1},
		{"its commit", commit, 0},
		{"a heartbeat", message(raftpb.MsgHeartbeat, 0, last), 0},
		{"an empty append after the heartbeat", commit, 1},
		{"the entry again", entry, 1},
	} {
		var out replica.Output
		follower.rep.Step(&step.m)
		if err := follower.rep.Process(0, &out); err != nil {
			t.Fatal(err)
		}
		for i := range out.Stored {
			follower.rep.Stored(&out.Stored[i], &out)
		}
		acks := 0
		for _, m := range out.Messages {
			if m.Type == raftpb.MsgAppResp && !m.Reject && m.Index == last+1 {
				acks++
			}
		}
		if acks != step.acks {
			t.Errorf("%s: %d acknowledgements, want %d", step.name, acks, step.acks)
		}
	}
}
