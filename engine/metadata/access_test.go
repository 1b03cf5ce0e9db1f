package metadata

import (
	"bytes"
	"errors"
	"testing"

	"dyno/internal/access"
)

// Users, quotas and listeners need level 7, survive a new registration, and are part of the snapshot. A snapshot of
// level 6 opens, and contains nothing of them.
func TestAccessNeedsItsLevel(t *testing.T) {
	s, n := newStage(), 0
	propose := func(r Record, want error) {
		t.Helper()
		n++
		if _, err := s.propose(n, 1, r); !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", r.kind(), err, want)
		}
	}
	restored := func() (*Image, []byte) {
		t.Helper()
		b, err := s.state.Snapshot()
		copied := New(Config{})
		if err = errors.Join(err, copied.Restore(b)); err != nil {
			t.Fatal(err)
		}
		if again, _ := copied.Snapshot(); !bytes.Equal(again, b) {
			t.Fatalf("the snapshot\n%s\nbecame\n%s", b, again)
		}
		return copied.Image(), b
	}
	register := &RegisterBroker{Node: 1, Kafka: "a:1", Raft: "a:2", Admin: "a:3", Incarnation: 7}
	listeners := &SetListeners{Node: 1, Listeners: "a://a:1,b://[::1]:4"}
	quota := access.Quota{Entity: access.Entity{User: access.Name{Default: true}}, Key: access.FetchRate, Rate: 5}
	change := &ChangeAccess{access.Change{
		SetCredentials: access.NewCredentials("ann", "secret"), Decoy: []byte("x"), SetQuotas: []access.Quota{quota}}}
	propose(&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{Node: 1, ID: 1}}}, nil)
	propose(register, nil)
	propose(&RaiseLevel{Level: LevelMixed, Nodes: []NodeLevel{{1, 7, LevelMixed}}}, nil)
	propose(change, ErrLevel)
	propose(listeners, ErrLevel)
	if _, b := restored(); bytes.Contains(b, []byte("access")) || bytes.Contains(b, []byte("listeners")) {
		t.Errorf("a snapshot of level 6 has a field of level 7: %s", b)
	}
	propose(&RaiseLevel{Level: LevelAccess, Nodes: []NodeLevel{{1, 7, LevelAccess}}}, nil)
	propose(change, nil)
	propose(listeners, nil)
	propose(register, nil)
	propose(&SetListeners{Node: 2}, ErrUnknownBroker)
	propose(&SetListeners{Node: 1, Listeners: "a://a"}, ErrInvalidRecord)
	propose(&ChangeAccess{access.Change{AddACLs: []access.ACL{{}}}}, ErrInvalidRecord)
	m, _ := restored()
	if b, _ := m.Broker(1); b.Listeners != listeners.Listeners || len(m.Access().Credentials) != 2 ||
		len(m.Access().Quotas) != 1 || !m.Access().HadUsers() {
		t.Errorf("restored %+v and %+v", b, m.Access())
	}
	// Other modules may use these methods, although the type is internal.
	p := m.Access()
	k, _ := p.Credential("ann", p.Credentials[0].Mechanism)
	q, _ := p.QuotaOf(access.FetchRate, "ann", "app")
	next, err := p.Apply(&access.Change{RemoveQuotas: p.Quotas})
	if err != nil || p.Check() != nil || k.Serial != p.Created || q != quota || len(next.Quotas)+len(next.ACLs) != 0 {
		t.Errorf("credential %v, quota %v, after the quota's removal %v, %v", k, q, next, err)
	}
}
