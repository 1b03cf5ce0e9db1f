package replica_test

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/wal"
)

// TestNoChangeBeforeTheCommitOfTheLast checks that no prefix of a follower's records contains a membership change
// without the commit index of the previous change. That must hold however the leader splits the entries, and also while
// the entries are hidden.
func TestNoChangeBeforeTheCommitOfTheLast(t *testing.T) {
	joint := raftpb.ConfChangeV2{Changes: []raftpb.ConfChangeSingle{
		{Type: raftpb.ConfChangeAddNode, NodeID: 4}, {Type: raftpb.ConfChangeRemoveNode, NodeID: 3},
	}}
	data, err := joint.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	entries := []raftpb.Entry{
		{Index: 1, Term: 1, Data: []byte("a")},
		{Index: 2, Term: 1, Type: raftpb.EntryConfChangeV2, Data: data},
		{Index: 3, Term: 1, Data: []byte("b")},
		{Index: 4, Term: 1, Type: raftpb.EntryConfChangeV2},
		{Index: 5, Term: 1, Data: []byte("c")},
	}
	for name, visibleHint := range map[string]uint64{"visible": 0, "hidden": 1} {
		for split := range uint64(4) {
			for firstCommit := range split + 1 {
				t.Run(fmt.Sprintf("%s, %d of %d committed first", name, firstCommit, split), func(t *testing.T) {
					first := raftpb.Message{
						Type: raftpb.MsgApp, From: 1, To: 2, Term: 1, RejectHint: visibleHint,
						Entries: entries[:split], Commit: firstCommit,
					}
					second := first
					second.Index, second.LogTerm = split, min(split, 1)
					second.Entries, second.Commit = entries[split:], 4
					checkChangeOrder(t, followerRecords(t, &first, &second))
				})
			}
		}
	}
}

// followerRecords returns the records that a new follower writes for the messages. Each append becomes durable before
// the next message arrives.
func followerRecords(t *testing.T, messages ...*raftpb.Message) []wal.Record {
	rep, err := replica.New(replica.Config{Group: 1, ID: 2, Voters: []ids.ReplicaID{1, 2, 3}}, replica.NewMemoryLog(),
		replicatest.NewMachine())
	if err != nil {
		t.Fatal(err)
	}
	var out replica.Output
	process := func() {
		if err := rep.Process(1, &out); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range messages {
		rep.Step(m)
		process()
		stored := slices.Clone(out.Stored)
		out.ResetMessages()
		for i := range stored {
			rep.Stored(&stored[i], &out)
		}
		process()
	}
	return out.Records
}

func checkChangeOrder(t *testing.T, records []wal.Record) {
	var end, last, commit uint64 // last entry, last membership change and commit index in the prefix
	changes := 0
	for _, r := range records {
		switch {
		case r.Kind == wal.KindState:
			if commit = r.Index; commit > end {
				t.Errorf("the commit index %d is written before its entry", commit)
			}
			continue
		case r.Type != uint8(raftpb.EntryNormal):
			if commit < last {
				t.Errorf("the change at %d is written before commit index %d", r.Index, last)
			}
			last = r.Index
			changes++
		}
		end = r.Index
	}
	if changes != 2 || commit != 4 {
		t.Errorf("%d changes, commit index %d: want 2 and 4", changes, commit)
	}
}
