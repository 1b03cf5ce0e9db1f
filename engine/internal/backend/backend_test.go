package backend

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/replica"
)

func newBackend(n *metatest.Node) *Backend {
	return New(Config{Dir: n.Dir, WAL: n.Storage.WAL, Meta: n.Meta, Replicas: n.Manager,
		Elector: &leadership.Elector{Health: health.New(health.Config{Node: 1, Image: n.Meta.Image})}})
}

func TestPartitionLookup(t *testing.T) {
	n := metatest.Start(t, "", "")
	local := n.HostPartition(n.Topic("t", []ids.NodeID{1}, []ids.NodeID{2}), 0)
	b, name := newBackend(n), []byte("t")
	if allocs := testing.AllocsPerRun(100, func() {
		if p, err := b.Partition(name, 0); p != local || err != nil {
			t.Fatalf("got %v, %v", p, err)
		}
	}); allocs > 0 {
		t.Errorf("a lookup allocates %v times", allocs)
	}
	for _, c := range []struct {
		topic     string
		partition ids.Partition
		want      error
	}{{"t", 1, replica.ErrNotLeader}, {"t", 2, kafka.ErrUnknownPartition}, {"u", 0, kafka.ErrUnknownTopic}} {
		if _, err := b.Partition([]byte(c.topic), c.partition); !errors.Is(err, c.want) {
			t.Errorf("%s-%d: got %v, want %v", c.topic, c.partition, err, c.want)
		}
	}
}

// A second Backend stands for the node after a restart.
func TestProducerIDsAreUnique(t *testing.T) {
	n, seen := metatest.Start(t, ""), map[ids.ProducerID]bool{}
	for range 2 {
		b := newBackend(n)
		for range producerBlock + 1 {
			id, err := b.NewProducerID(t.Context())
			if err != nil || seen[id] {
				t.Fatalf("id %d was returned before: %v; error %v", id, seen[id], err)
			}
			seen[id] = true
		}
	}
}

// An older leader of the metadata refuses an unknown config only with a text. The client must not get a server error.
func TestRefusalOfAnOlderLeader(t *testing.T) {
	for _, kind := range []admin.Kind{admin.Failed, admin.DiskFull} {
		refusal := fmt.Errorf("change: %w", &admin.Error{Kind: kind, Text: "unknown key"})
		got := explainRemoteRefusal(refusal)
		if errors.Is(got, kafka.ErrInvalidConfig) != (kind == admin.Failed) || !errors.Is(got, refusal) {
			t.Errorf("%s: %v", kind, got)
		}
	}
}

// The partition has replicas on the nodes 2, 3 and 4. Node 1 knows only what the metadata says.
func TestViewOfAPartition(t *testing.T) {
	for name, tt := range map[string]struct {
		elected, forClients bool
		fenced              nodes
		leader              ids.NodeID
		isr                 nodes
	}{
		"the first election, for clients":   {forClients: true, leader: 2, isr: nodes{2, 3, 4}},
		"the first election, for operators": {},
		"a minority is fenced":              {forClients: true, fenced: nodes{4}, leader: 2, isr: nodes{2, 3, 4}},
		"a majority is fenced":              {forClients: true, fenced: nodes{3, 4}},
		"the preferred leader is fenced":    {forClients: true, fenced: nodes{2}},
		"a leader is elected":               {forClients: true, elected: true, leader: 3, isr: nodes{3, 4}},
	} {
		simulate(t, name, func(t *testing.T) {
			n := metatest.Start(t, "", "", "", "")
			id := n.Topic("t", nodes{2, 3, 4}).ID
			if tt.elected {
				n.Change(&metadata.SetISR{Node: 3,
					Partitions: []metadata.PartitionISR{{Topic: id, Term: 1, ISR: nodes{3, 4}}}})
			}
			for _, node := range tt.fenced {
				n.Fence(node)
			}
			topic, _ := n.Meta.Image().TopicByID(id)
			got := newBackend(n).View(topic, tt.forClients).Partitions[0]
			if got.Leader != tt.leader || !slices.Equal(got.ISR, tt.isr) || !slices.Equal(got.Offline, tt.fenced) {
				t.Errorf("got %+v, want leader %d with the ISR %v", got, tt.leader, tt.isr)
			}
		})
	}
}

func TestLeaderOfTheLaterTermIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "", "")
		topic := n.Topic("t", nodes{1})
		term := n.HostPartition(topic, 0).Group.Status().Term
		for stored, want := range map[ids.Term]ids.NodeID{term - 1: 1, term: 1, term + 1: 2} {
			known := metadata.Topic{ID: topic.ID, Partitions: []metadata.Partition{{Leader: 2, Term: stored}}}
			leader, epoch := newBackend(n).electedLeader(&known, 0)
			if leader != want || epoch != max(term, stored).Epoch() {
				t.Errorf("stored term %d: got leader %d in epoch %d, want leader %d", stored, leader, epoch, want)
			}
		}
	})
}
