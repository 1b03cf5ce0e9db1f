package backend

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"dyno/engine/internal/hosting"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/placement"
)

// storesState reports whether a topic belongs to the coordinators. Below the level of transactions, a topic with the
// name txn.Topic holds the records of a user, who has created it with an older dyno.
func (b *Backend) storesState(topic string) bool {
	return hosting.IsInternal(topic) && (topic != txn.Topic || b.Meta.Image().Level() >= metadata.LevelTransactions)
}

// checkDeletion refuses a record that deletes an internal topic, unless the operator has allowed the deletion.
func (b *Backend) checkDeletion(r metadata.Record) error {
	deletion, ok := r.(*metadata.DeleteTopic)
	if !ok || b.Meta.Configs().Broker(metadata.DeleteInternalKey).Bool() {
		return nil
	}
	if t, ok := b.Meta.Image().TopicByID(deletion.ID); ok && b.storesState(t.Name) {
		return fmt.Errorf("%w: deleting %s would lose committed offsets or tear transactions; to discard the topic "+
			"anyway, stop its clients and set the broker config %s=true", kafka.ErrPolicy, t.Name,
			metadata.DeleteInternalKey)
	}
	return nil
}

// checkStaysCompacted refuses a change of configs that turns off the compaction of txn.Topic. Retention does not apply
// to that topic, so it would fill the disk. The topic of the groups ignores its cleanup.policy.
func (b *Backend) checkStaysCompacted(topic string, set map[string]string, deleted []string) error {
	const key = "cleanup.policy"
	if topic != txn.Topic || !b.storesState(topic) {
		return nil
	}
	policy, isSet := set[key]
	changed := isSet || slices.Contains(deleted, key)
	if changed && !strings.Contains(policy, "compact") {
		return fmt.Errorf("%w: %s needs %s=compact; keep that config", kafka.ErrInvalidConfig, topic, key)
	}
	return nil
}

// internalTopic returns the record that creates an internal topic. The topic's settings come from this node's
// configuration, not from the client's request. Fenced nodes get replicas too, because the topic is often created while
// the cluster starts. If the cluster has too few nodes now, the balancer adds replicas after the cluster has grown.
func (b *Backend) internalTopic(name string) (*metadata.CreateTopic, error) {
	view := b.placementView()
	for i := range view.Nodes {
		br, ok := b.Meta.Image().Broker(view.Nodes[i].ID)
		view.Nodes[i].Fenced = !ok || br.Emptied || b.Meta.Image().IsLeaving(br.Node)
	}
	nodes := len(b.Meta.Image().Cluster.Replicas)
	for _, br := range b.Meta.Image().Brokers() {
		if br.Emptied && b.Meta.Image().MetadataOn(br.Node) {
			nodes--
		}
	}
	rf := min(hosting.GroupsReplicas, nodes)
	if len(view.Nodes) < rf {
		return nil, fmt.Errorf("%w: only %d of %d nodes have started so far", kafka.ErrInvalidRF, len(view.Nodes),
			nodes)
	}
	rec := &metadata.CreateTopic{Name: name, Configs: map[string]string{
		"retention.ms": "-1", "retention.bytes": "-1", "compression.type": "producer",
	}}
	countKey := "offsets.topic.num.partitions"
	if name == txn.Topic {
		rec.Configs["cleanup.policy"] = "compact"
		countKey = "transaction.state.log.num.partitions"
	}
	var err error
	count := min(b.Meta.Configs().Broker(countKey).Int(), metadata.PartitionsMax)
	rec.Partitions, err = placement.Assign(view, placement.Request{Partitions: int(count), RF: rf})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kafka.ErrInvalidRF, err)
	}
	_, err = rand.Read(rec.ID[:])
	return rec, err
}
