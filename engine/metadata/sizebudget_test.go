package metadata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// budgetStage is a cluster of one node with one topic, whose id is {1}.
type budgetStage struct {
	*stage
	t        testing.TB
	requests int
}

func newBudgetStage(t testing.TB) *budgetStage {
	s := &budgetStage{stage: newStage(), t: t}
	s.want(nil, &ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{Node: 1, ID: 1}}},
		&RegisterBroker{Node: 1, Kafka: "a:1", Raft: "a:2", Admin: "a:3", Incarnation: 7},
		&RaiseLevel{Level: LevelAccess, Nodes: []NodeLevel{{1, 7, LevelAccess}}}, smallTopic(1))
	return s
}

func (s *budgetStage) want(want error, records ...Record) {
	s.t.Helper()
	for _, r := range records {
		s.requests++
		if _, err := s.propose(s.requests, 1, r); !errors.Is(err, want) {
			s.t.Fatalf("%s: got %v, want %v", r.kind(), err, want)
		}
	}
}

func smallTopic(id byte) *CreateTopic {
	return &CreateTopic{Name: fmt.Sprint("t", id), ID: ids.TopicID{id}, Partitions: [][]ids.NodeID{{1}}}
}

func setPassword(password string) Record {
	return &ChangeAccess{access.Change{SetCredentials: access.NewCredentials("ann", password), Decoy: []byte("x")}}
}

// growingRecords returns one record for each kind of metadata that clients create.
func growingRecords() []Record {
	padded := "60000" + strings.Repeat("\v", 500)
	var acls []access.ACL
	for resource := access.Topic; resource <= kmsg.ACLResourceTypeUser; resource++ {
		for op := kmsg.ACLOperationAll; op <= kmsg.ACLOperationDescribeTokens; op++ {
			acls = append(acls, access.ACL{Resource: resource, Name: access.ClusterName, Principal: "User:<", Host: "*",
				Operation: op, Pattern: kmsg.ACLResourcePatternTypePrefixed, Permission: kmsg.ACLPermissionTypeAllow})
		}
	}
	return []Record{smallTopic(2), setPassword("first"), &ChangeAccess{access.Change{AddACLs: acls}},
		&AddPartitions{ID: ids.TopicID{1}, From: 1, Partitions: [][]ids.NodeID{{1}}},
		&SetTopicConfigs{ID: ids.TopicID{1}, Set: map[string]string{"retention.ms": "1", "segment.ms": padded}},
		&SetBrokerConfigs{Set: map[string]string{"log.retention.ms": padded}},
		&SetGroupConfigs{Group: padded, Set: map[string]string{"consumer.session.timeout.ms": padded}},
		&ChangeAccess{access.Change{SetQuotas: []access.Quota{
			{Entity: access.Entity{User: access.Name{Text: padded}}, Key: access.FetchRate, Rate: 5}}}},
	}
}

func TestBudgetCoversEachKind(t *testing.T) {
	s := newBudgetStage(t)
	for _, r := range growingRecords() {
		before := s.state.Image()
		s.state.budget.max = before.Bytes()
		s.want(ErrTooMany, r)
		s.state.budget.max = 1 << 20
		s.want(nil, r)
		old, _ := before.encode(nil)
		b, _ := s.state.Image().encode(nil)
		const listName = 30
		if counted := s.state.Image().Bytes() - before.Bytes(); int64(len(b)-len(old)) > counted+listName {
			t.Errorf("%s adds %d bytes to a snapshot, but counts as %d", r.kind(), len(b)-len(old), counted)
		}
	}
}

func TestMetadataBeyondTheBudget(t *testing.T) {
	s := newBudgetStage(t)
	s.want(nil, growingRecords()...)
	b, err := s.state.Snapshot()
	replayed, restored := New(Config{BytesMax: 1}), New(Config{BytesMax: 1})
	if err = errors.Join(err, replayed.Apply(s.log), restored.Restore(b)); err != nil {
		t.Fatal(err)
	}
	for _, other := range []*State{replayed, restored} {
		if again, _ := other.Snapshot(); !bytes.Equal(again, b) || other.Image().Bytes() != s.state.Image().Bytes() {
			t.Errorf("metadata of %d bytes has opened with %d bytes", s.state.Image().Bytes(), other.Image().Bytes())
		}
	}
	s.state = restored
	s.want(ErrTooMany, smallTopic(3))
	s.want(ErrTopicExists, smallTopic(2))
	s.want(nil, setPassword("second"), &DeleteTopic{ID: ids.TopicID{2}},
		&SetTopicConfigs{ID: ids.TopicID{1}, Set: map[string]string{"retention.ms": "1000000"}})
}

func TestBudgetCountsRecordsInFlight(t *testing.T) {
	s := newBudgetStage(t)
	s.state.budget.max = 2 * s.state.Image().Bytes()
	stamp := func(id byte, internal bool, want error) *Pending {
		t.Helper()
		p, _ := s.state.Prepare(requestID(100+int(id)), 1, smallTopic(id))
		p.Reserve = internal
		if err := s.state.Stamp(1, 1, &p.Proposal); !errors.Is(err, want) {
			t.Fatalf("topic %d: got %v, want %v", id, err, want)
		}
		return p
	}
	first := stamp(2, false, nil)
	stamp(2, false, nil) // a retry
	stamp(3, false, ErrTooMany)
	stamp(4, true, nil)
	first.Proposed(&first.Proposal, errors.New("lost the leadership"))
	stamp(3, false, nil)
}

// Older versions read and write snapshots with package encoding/json.
func TestSnapshotIsPlainJSON(t *testing.T) {
	s := newBudgetStage(t)
	for _, r := range growingRecords() {
		s.want(nil, r)
		var plain snapshot
		b, err := s.state.Snapshot()
		err = errors.Join(err, decodeStrict(b, &plain))
		if want, _ := json.Marshal(plain); err != nil || !bytes.Equal(b, want) {
			t.Fatalf("after %s: %v\n%s\nwant\n%s", r.kind(), err, b, want)
		}
	}
	b, _ := s.state.Snapshot()
	damaged := []string{"", "null", "[]", string(b) + "1", string(b[:len(b)-1])}
	for _, field := range []string{`"topics"`, `"acls"`, `"principal"`} {
		damaged = append(damaged, strings.Replace(string(b), field, `"unknown"`, 1))
	}
	for i, text := range damaged {
		if err := New(Config{}).Restore([]byte(text)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("damaged snapshot %d: %v", i, err)
		}
	}
}

// BenchmarkCreateACLs measures all work of the controller's state machine for ACLs that are created one by one.
func BenchmarkCreateACLs(b *testing.B) {
	for _, n := range []int{access.EntriesMax / 10, access.EntriesMax} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s := newBudgetStage(b)
				s.state.budget.max, s.state.onChange = 96<<20, nil
				for i := range n {
					name := fmt.Sprint(i%256, "-", i)
					s.log = s.log[:0]
					s.want(nil, &ChangeAccess{access.Change{AddACLs: []access.ACL{{
						Resource: access.Topic, Name: name, Pattern: kmsg.ACLResourcePatternTypeLiteral, Host: "*",
						Principal: "User:" + name, Operation: access.Read, Permission: kmsg.ACLPermissionTypeAllow}}}})
				}
			}
		})
	}
}
