package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDescribeLogDirs(t *testing.T) {
	_, n, addr := start(t)
	n.add("a", 2)
	n.add("b", 1)
	c := dial(t, addr)
	sizes := func(topics []kmsg.DescribeLogDirsRequestTopic) (out []int64) {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Version, req.Topics = 4, topics
		resp := c.ask(req).(*kmsg.DescribeLogDirsResponse)
		if len(resp.Dirs) != 1 || resp.Dirs[0].Dir != "d" || resp.Dirs[0].UsableBytes != 5 {
			t.Fatalf("%+v", resp)
		}
		for _, rt := range resp.Dirs[0].Topics {
			for _, p := range rt.Partitions {
				out = append(out, p.Size)
			}
		}
		return out
	}
	if got := sizes(nil); !slices.Equal(got, []int64{7, 7, 7}) {
		t.Errorf("all: %v", got)
	}
	some := []kmsg.DescribeLogDirsRequestTopic{
		{Topic: "a", Partitions: []int32{1, 9}}, {Topic: "c", Partitions: []int32{0}},
	}
	if got := sizes(some); !slices.Equal(got, []int64{7}) {
		t.Errorf("one: %v", got)
	}
}

// TestDescribeTopicPartitions reads all topics, two partitions at a time.
func TestDescribeTopicPartitions(t *testing.T) {
	_, n, addr := start(t)
	n.add("b", 1)
	n.add("a", 5)
	c := dial(t, addr)
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 2
	var got []string
	for turn := range 5 {
		resp := c.ask(req).(*kmsg.DescribeTopicPartitionsResponse)
		for _, rt := range resp.Topics {
			for _, p := range rt.Partitions {
				if p.EligibleLeaderReplicas == nil || p.LastKnownELR == nil {
					t.Error("got a null list, on which the Java client fails")
				}
				got = append(got, *rt.Topic+string(rune('0'+p.Partition)))
			}
		}
		if resp.NextCursor == nil {
			break
		}
		if turn == 4 {
			t.Fatal("pagination does not terminate")
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic,
			Partition: resp.NextCursor.Partition}
	}
	if want := []string{"a0", "a1", "a2", "a3", "a4", "b0"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
