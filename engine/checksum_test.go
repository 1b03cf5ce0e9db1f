package engine

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
)

// TestClusterCompare checks that replicas with the same bytes compare equal, whether the bytes are in files, in the WAL
// or in memory. A replica that is down or has different data is reported.
func TestClusterCompare(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallLog)
		c.topic("t", 3, 3)
		c.topic("other", 1, 2)
		var records []*kgo.Record // other partitioners would skip a partition during its election
		for i, value := range numbered(3000, 1) {
			records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % 3), Value: []byte(value)})
		}
		producer := c.newProducer(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err := producer.ProduceSync(c.ctx(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes { // a follower learns of a commit later, and empty ranges compare equal
			for p := range ids.Partition(3) {
				until(t, "the replica has committed its records", func() bool {
					return n.replicas.Directory.ByName("t", p).Offsets().HighWatermark == 1000
				})
			}
		}
		client := httpClient(t)
		compare := func(topic string) []Compared {
			t.Helper()
			list, err := CompareReplicas(c.ctx(), client, c.nodes[0].AdminAddr(), topic, nil)
			if err != nil {
				t.Fatal(err)
			}
			return list
		}
		all := compare("")
		bytes := int64(0)
		for _, p := range all {
			if want := map[string]int{"t": 3, "other": 2}[p.Topic]; !p.Same || len(p.Replicas) != want {
				t.Errorf("%+v", p)
			}
			for _, r := range p.Replicas[:min(1, len(p.Replicas))] {
				bytes += r.Bytes
			}
		}
		if len(all) != 4 || bytes < 3000 {
			t.Errorf("%d partitions, %d bytes", len(all), bytes)
		}
		if one := compare("other"); len(one) != 1 {
			t.Errorf("one topic: %+v", one)
		}
		if _, err := CompareReplicas(c.ctx(), client, c.nodes[0].AdminAddr(), "none", nil); err == nil {
			t.Error("comparing an unknown topic succeeded")
		}

		// Swap two replicas on one node. Only their content reveals the difference.
		topic, _ := c.nodes[1].meta.Image().Topic("t")
		a, b := c.nodes[1].replicas.Directory.ByID(topic.ID, 0), c.nodes[1].replicas.Directory.ByID(topic.ID, 1)
		c.nodes[1].replicas.Directory.Put(topic.ID, "t", 0, b)
		c.nodes[1].replicas.Directory.Put(topic.ID, "t", 1, a)
		for _, p := range compare("t")[:2] {
			if p.Same {
				t.Errorf("different replicas compare equal: %+v", p)
			}
		}
		gone := ids.NodeID(3)
		c.stop(gone)
		if i := slices.IndexFunc(compare("t"), func(p Compared) bool { return p.Same }); i >= 0 {
			t.Error("partition with an offline replica compares equal")
		}
	})
}
