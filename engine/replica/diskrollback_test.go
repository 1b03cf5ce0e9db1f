package replica_test

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/wal"
)

// restored returns replica 1 of 3 in term 2. It has the entries 1 to 4 of that term, of which 3 are committed.
func restored(t *testing.T, floor replica.LogEnd) *replica.Replica {
	log := replica.NewMemoryLog()
	for i := range uint64(4) {
		log.Save([]wal.Record{{Kind: wal.KindEntry, Index: i + 1, Term: 2, Data: []byte("ours")}})
	}
	log.Save([]wal.Record{{Kind: wal.KindState, Term: 2, Index: 3}})
	r, err := replica.New(replica.Config{Group: 1, ID: 1, Voters: []ids.ReplicaID{1, 2, 3}, Floor: floor},
		log.Reopen(), replicatest.NewMachine())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// answersTo passes a message of replica 2 to r, and returns the messages that r sends.
func answersTo(r *replica.Replica, m raftpb.Message) []raftpb.Message {
	var out replica.Output
	m.From, m.To = 2, 1
	r.Step(&m)
	for i := 0; r.Process(0, &out) == nil && i < len(out.Stored); i++ {
		r.Stored(&out.Stored[i], &out)
	}
	return out.Messages
}

func TestConflictWithCommittedEntries(t *testing.T) {
	app := func(prev, prevTerm, term uint64, data string) raftpb.Message {
		return raftpb.Message{Type: raftpb.MsgApp, Term: term, Index: prev, LogTerm: prevTerm,
			Entries: []raftpb.Entry{{Index: prev + 1, Term: term, Data: []byte(data)}}}
	}
	snap := func(index, term uint64) raftpb.Message {
		return raftpb.Message{Type: raftpb.MsgSnap, Term: 3,
			Snapshot: &raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{Index: index, Term: term}}}
	}
	for name, c := range map[string]struct {
		m        raftpb.Message
		conflict bool
	}{
		"a committed entry is replaced":     {app(2, 2, 3, "theirs"), true},
		"the previous entry differs":        {app(3, 3, 3, "theirs"), true},
		"one term had two leaders":          {app(2, 2, 2, "theirs"), true},
		"a snapshot of other entries":       {snap(3, 3), true},
		"a later snapshot of an older term": {snap(9, 1), true},
		"an uncommitted entry is replaced":  {app(3, 2, 3, "theirs"), false},
		"an entry is sent again":            {app(2, 2, 2, "ours"), false},
		"a delayed append of an old leader": {app(1, 1, 1, "theirs"), false},
		"a delayed snapshot":                {snap(2, 2), false},
	} {
		r := restored(t, replica.LogEnd{})
		sent := answersTo(r, c.m)
		if errors.Is(r.Err(), replica.ErrConflict) != c.conflict || c.conflict && sent != nil {
			t.Errorf("%s: error %v, sent %v", name, r.Err(), sent)
		}
	}
}

func TestHeartbeatShowsForgottenEntries(t *testing.T) {
	for _, m := range []raftpb.Message{{Term: 2, Commit: 9}, {Term: 3, Commit: 4, Context: []byte("quiet")}} {
		m.Type = raftpb.MsgHeartbeat
		r := restored(t, replica.LogEnd{})
		if sent := answersTo(r, m); len(sent) != 1 || sent[0].Term != m.Term+1 || r.Stats().Rollbacks != 1 {
			t.Errorf("%v: sent %v, want an answer that deposes the leader", m, sent)
		}
		if sent := answersTo(r, raftpb.Message{Type: raftpb.MsgVote, Term: 5, LogTerm: 2, Index: 4}); sent != nil {
			t.Errorf("%v: a candidate that also lacks the entries got %v", m, sent)
		}
	}
	r := restored(t, replica.LogEnd{})
	if answersTo(r, raftpb.Message{Type: raftpb.MsgHeartbeat, Term: 3, Commit: 4}); r.Commit() != 3 {
		t.Error("the replica has committed entry 4 without comparing it with the new leader's entry")
	}
}

func TestFloorLimitsElections(t *testing.T) {
	r := restored(t, replica.LogEnd{Term: 2, Index: 6})
	for range 100 {
		r.Tick()
	}
	answersTo(r, raftpb.Message{Type: raftpb.MsgPreVoteResp, Term: 3})
	answersTo(r, raftpb.Message{Type: raftpb.MsgHeartbeat, Term: 2})
	if answersTo(r, raftpb.Message{Type: raftpb.MsgTimeoutNow, Term: 2}); r.Role().Term != 2 {
		t.Errorf("a replica below its floor has campaigned: %+v", r.Role())
	}
	for last, want := range map[uint64]bool{5: false, 6: true} {
		r := restored(t, replica.LogEnd{Term: 2, Index: 6})
		sent := answersTo(r, raftpb.Message{Type: raftpb.MsgVote, Term: 3, LogTerm: 2, Index: last})
		if got := slices.ContainsFunc(sent, func(m raftpb.Message) bool { return !m.Reject }); got != want {
			t.Errorf("a candidate with %d entries got %v", last, sent)
		}
	}
}

func TestLeaderIgnoresAcknowledgementBeyondItsLog(t *testing.T) {
	r := restored(t, replica.LogEnd{})
	answersTo(r, raftpb.Message{Type: raftpb.MsgHeartbeat, Term: 2})
	answersTo(r, raftpb.Message{Type: raftpb.MsgTimeoutNow, Term: 2})
	answersTo(r, raftpb.Message{Type: raftpb.MsgVoteResp, Term: 3})
	answersTo(r, raftpb.Message{Type: raftpb.MsgAppResp, Term: 3, Index: 9})
	if r.Role().State != replica.Leader || r.Commit() != 3 {
		t.Errorf("role %+v, commit index %d; want a leader that has committed nothing new", r.Role(), r.Commit())
	}
}

func TestRestartedReplicaAsksForItsLastCommittedEntry(t *testing.T) {
	sent := answersTo(restored(t, replica.LogEnd{}), raftpb.Message{Type: raftpb.MsgApp, Term: 3, Index: 9, LogTerm: 2})
	if len(sent) != 1 || !sent[0].Reject || sent[0].RejectHint != 2 {
		t.Errorf("sent %v, want a request for the entries after entry 2", sent)
	}
}
