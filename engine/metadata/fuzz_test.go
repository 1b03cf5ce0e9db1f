package metadata

import (
	"bytes"
	"errors"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/access"
)

// FuzzDecode checks that any log entry is either rejected with an expected error, or survives a round trip and applies
// without a panic. The resulting snapshot must restore to the same bytes.
func FuzzDecode(f *testing.F) {
	records := []Record{
		&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{1, 1}}},
		&RegisterBroker{Node: 1, Kafka: "k:1", Raft: "r:2", Admin: "a:3", Rack: "r", Incarnation: 1},
		&FenceBroker{Node: 1, Incarnation: 1},
		&CreateTopic{Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1}},
			Configs: map[string]string{"retention.ms": "1"}},
		&DeleteTopic{ID: ids.TopicID{1}},
		&AddPartitions{ID: ids.TopicID{2}, From: 1, Partitions: [][]ids.NodeID{{1}}},
		&SetTopicConfigs{ID: ids.TopicID{2}, Set: map[string]string{"a": "b"}, Delete: []string{"c"}},
		&SetBrokerConfigs{Node: 0, Set: map[string]string{"a": "b"}},
		&AllocateProducerIDs{Node: 1, Count: 1},
		&SetISR{Node: 1, Partitions: []PartitionISR{{Topic: ids.TopicID{1}, Term: 1, ISR: []ids.NodeID{1, 2}}}},
		&Reassign{Partitions: []PartitionNodes{{Topic: ids.TopicID{1}, Nodes: []ids.NodeID{1}}}},
		&ReassignedMany{Partitions: []Reassigned{{Move: 1,
			PartitionNodes: PartitionNodes{Topic: ids.TopicID{1}, Nodes: []ids.NodeID{1}}}}},
		&Reassigned{Move: 1, PartitionNodes: PartitionNodes{Topic: ids.TopicID{1}, Nodes: []ids.NodeID{1}}},
		&Readmit{Node: 1, Directory: "d", Old: "c"},
		&RaiseLevel{Level: 2, Nodes: []NodeLevel{{Node: 1, Incarnation: 1, Level: 2}}},
		&AddNode{Node: 4},
		&RemoveNode{Node: 4},
		&NodeRemoved{Node: 4},
		&Rebalanced{Nodes: []ids.NodeID{4}},
		&Empty{Nodes: []ids.NodeID{4}},
		&SetGroupConfigs{Group: "g", Set: map[string]string{"a": "b"}, Delete: []string{"c"}},
		&SetListeners{Node: 1, Listeners: "a://h:1,b://[::1]:2"},
		&ChangeAccess{access.Change{
			AddACLs: []access.ACL{{Resource: access.Topic, Name: "t", Pattern: 3, Principal: "User:a", Host: "*",
				Operation: access.Read, Permission: 3}},
			SetCredentials: access.NewCredentials("a", "b"), Decoy: []byte("x"),
			SetQuotas: []access.Quota{
				{Entity: access.Entity{User: access.Name{Text: "a"}}, Key: access.FetchRate, Rate: 1}},
		}},
	}
	for i, r := range records {
		b, err := Encode(requestID(i+1), 1, r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		id, atMS, r, err := Decode(b)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNewer) && !errors.Is(err, ErrTooLarge) {
				t.Fatalf("refused with %v", err)
			}
			return
		}
		again, err := Encode(id, atMS, r)
		if err != nil && !errors.Is(err, ErrTooLarge) { // escaping may make the encoding longer
			t.Fatal(err)
		}
		if err == nil {
			_, _, r2, err := Decode(again)
			if err != nil {
				t.Fatalf("%s does not read back: %v", again, err)
			}
			if third, err := Encode(id, atMS, r2); err != nil || !bytes.Equal(third, again) {
				t.Fatalf("%s became %s: %v", again, third, err)
			}
		}
		applyFuzzed(t, b)
	})
}

func applyFuzzed(t *testing.T, b []byte) {
	s := newStage()
	for i, r := range []Record{
		&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{1, 1}}},
		&RegisterBroker{Node: 1, Kafka: "k:1", Raft: "r:2", Admin: "a:3", Incarnation: 1},
		&CreateTopic{Name: "u", ID: ids.TopicID{2}, Partitions: [][]ids.NodeID{{1}}},
	} {
		if _, err := s.propose(1000+i, 1, r); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.state.Apply([]replica.Entry{{Index: 4, Data: b}}); err != nil {
		t.Fatalf("decoded, but not applied: %v", err)
	}
	want := snapshotOf(t, s.state)
	restored := New(Config{})
	if err := restored.Restore(want); err != nil {
		t.Fatalf("restore %s: %v", want, err)
	}
	if got := snapshotOf(t, restored); !bytes.Equal(got, want) {
		t.Fatalf("%s became %s", want, got)
	}
}

// FuzzRestore checks that a corrupt snapshot is either rejected or yields a state that can be snapshotted again.
func FuzzRestore(f *testing.F) {
	s := newStage()
	for i, r := range []Record{
		&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{1, 1}}},
		&RegisterBroker{Node: 1, Kafka: "k:1", Raft: "r:2", Admin: "a:3", Incarnation: 1},
		&CreateTopic{Name: "u", ID: ids.TopicID{2}, Partitions: [][]ids.NodeID{{1}}},
		&SetBrokerConfigs{Node: 0, Set: map[string]string{"num.partitions": "2"}},
	} {
		if _, err := s.propose(i+1, 1, r); err != nil {
			f.Fatal(err)
		}
	}
	b, err := s.state.Snapshot()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add(bytes.Replace(b, []byte(`"v":1`), []byte(`"v":99`), 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := New(Config{})
		if err := s.Restore(b); err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNewer) {
				t.Fatalf("refused with %v", err)
			}
			if s.Applied() != 0 {
				t.Fatal("a refused snapshot changed the state")
			}
			return
		}
		for _, topic := range s.Image().Topics() {
			View{Image: s.Image(), Node: 1}.TopicSettings(topic)
		}
		if err := New(Config{}).Restore(snapshotOf(t, s)); err != nil {
			t.Fatalf("cannot restore the new snapshot: %v", err)
		}
	})
}
