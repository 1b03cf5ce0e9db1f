package backend

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// Each partition of a request gets its own result, although the partitions share a record. The topic requires two
// sites, and the nodes 2 and 3 share a site.
func TestReassign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "a", "b/1", "b/2", "c")
		topic := n.Topic("t", append(slices.Repeat([]nodes{{2, 4}}, 6), nodes{2, 3})...)
		n.Change(&metadata.SetTopicConfigs{ID: topic.ID, Set: map[string]string{metadata.MinSitesKey: "2"}})
		cases := []struct {
			name, topic string
			partition   ids.Partition
			nodes       nodes
			want        error
		}{
			{"an unknown topic", "u", 0, nodes{3, 4}, kafka.ErrUnknownTopic},
			{"a valid move", "t", 0, nodes{3, 4}, nil},
			{"a negative partition", "t", -1, nodes{3, 4}, kafka.ErrUnknownPartition},
			{"an unknown partition", "t", 7, nodes{3, 4}, kafka.ErrUnknownPartition},
			{"no nodes", "t", 1, nodes{}, kafka.ErrInvalidReplicas},
			{"an unknown node", "t", 2, nodes{2, 9}, kafka.ErrInvalidReplicas},
			{"a node is named twice", "t", 3, nodes{2, 4, 4}, kafka.ErrInvalidReplicas},
			{"no move to cancel", "t", 4, nil, kafka.ErrNoReassignment},
			{"a site is given up", "t", 5, nodes{2, 3}, kafka.ErrInvalidReplicas},
			{"too few sites, as before", "t", 6, nodes{3}, nil},
		}
		var list []kafka.Reassignment
		for _, c := range cases {
			list = append(list, kafka.Reassignment{Topic: c.topic, Partition: c.partition, Nodes: c.nodes})
		}
		for i, err := range b.Reassign(t.Context(), list) {
			if !errors.Is(err, cases[i].want) {
				t.Errorf("%s: got %v, want %v", cases[i].name, err, cases[i].want)
			}
		}
		topic, _ = n.Meta.Image().Topic("t")
		want := map[int]nodes{0: {3, 4}, 6: {3}}
		for i, p := range topic.Partitions {
			if !slices.Equal(p.Target, want[i]) {
				t.Errorf("partition %d moves to %v, want %v", i, p.Target, want[i])
			}
		}
	})
}
