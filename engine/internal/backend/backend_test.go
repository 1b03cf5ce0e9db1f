package backend

import (
	"errors"
	"fmt"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/kafka"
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
