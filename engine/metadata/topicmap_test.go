package metadata

import (
	"fmt"
	"maps"
	"testing"

	"dyno/engine/ids"
)

// Successive images share all topics but those of the changed shards, and ChangedTopics finds exactly the changes.
func TestImagesShareTopics(t *testing.T) {
	const count = 2000
	topic := func(i int) *Topic { return &Topic{Name: fmt.Sprint("t", i), ID: ids.TopicID{byte(i), byte(i >> 8)}} }
	first := newDraft(emptyImage())
	for i := range count {
		first.putTopic(topic(i))
	}
	old := first.Image
	deleted, replaced := old.names.get("t1"), old.names.get("t2")
	replacement, created := topic(2), topic(count)
	d := newDraft(old)
	d.setTopic(deleted.ID, deleted.Name, nil)
	d.putTopic(replacement)
	d.putTopic(created)

	want := map[*Topic]*Topic{deleted: nil, replaced: replacement, nil: created}
	if got := maps.Collect(d.ChangedTopics(old)); !maps.Equal(got, want) {
		t.Errorf("got the changes %v, want %v", got, want)
	}
	if len(old.Topics()) != count || old.topics.get(deleted.ID) != deleted || old.names.get("t2") != replaced {
		t.Error("the old image has changed")
	}
	copied := 0
	for i := range topicShards {
		if d.topics[i] != old.topics[i] {
			copied += len(d.topics.shard(i))
		}
	}
	if copied > count/10 {
		t.Errorf("three changes have copied %d of %d topics", copied, count)
	}
}
