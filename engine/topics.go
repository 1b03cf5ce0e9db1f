package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/placement"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// CreateTopics implements kafka.Backend. When it returns, this node hosts its replicas of the new topics, and the
// partitions have leaders unless their election is slow.
func (b backend) CreateTopics(ctx context.Context, topics []kafka.NewTopic, validate bool) []kafka.TopicResult {
	out := make([]kafka.TopicResult, len(topics))
	for i, t := range topics {
		if err := context.Cause(ctx); err != nil {
			out[i] = kafka.TopicResult{Name: t.Name, Err: fmt.Errorf("%w: %w", replica.ErrTimeout, err)}
			continue
		}
		out[i] = b.createTopic(ctx, t, validate)
	}
	for i, at := 0, b.meta.Applied(); i < len(out) && !validate; i++ { // after all of them: nodes open replicas of many topics at once
		if out[i].Err == nil {
			out[i].Err = b.reconciler.awaitImage(ctx, at, out[i].ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionTimeout)
	defer cancel()
	for _, res := range out {
		if res.Err == nil && !validate {
			b.awaitLeaders(ctx, res.ID, 0)
		}
	}
	return out
}

const (
	// firstElectionTimeout bounds the wait for the leaders of new partitions. The partitions exist in any case.
	firstElectionTimeout = time.Second
	firstElectionPoll    = 2 * time.Millisecond
)

// awaitLeaders waits until a topic's partitions from a number on have elected leaders, or until ctx ends. A client's
// first request to a new partition then succeeds without a retry.
func (b backend) awaitLeaders(ctx context.Context, topic ids.TopicID, from int) {
	tick := time.NewTicker(firstElectionPoll)
	defer tick.Stop()
	for {
		t, ok := b.meta.Image().TopicByID(topic)
		for ; ok && from < len(t.Partitions); from++ {
			if leader, _ := b.electedLeader(t, from); leader == 0 {
				break
			}
		}
		if !ok || from >= len(t.Partitions) {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (b backend) createTopic(ctx context.Context, t kafka.NewTopic, validate bool) kafka.TopicResult {
	res := kafka.TopicResult{Name: t.Name}
	if res.Err = mapMeta(b.meta.Image().CheckNewTopic(t.Name)); res.Err != nil {
		return res
	}
	rec, err := b.newTopic(t)
	if err != nil {
		res.Err = err
		return res
	}
	res.Partitions, res.RF = int32(len(rec.Partitions)), int16(len(rec.Partitions[0]))
	made := metadata.Topic{Configs: rec.Configs, Partitions: []metadata.Partition{{Replicas: make([]metadata.Replica, res.RF)}}}
	res.Configs = entries(b.configView(), b.configView().TopicConfigs(&made), &made)
	if !validate {
		if _, err := b.change(ctx, rec); err != nil {
			res.Err = refusedThere(err)
			return res
		}
	}
	res.ID = rec.ID
	return res
}

// newTopic places the partitions of a topic and checks all that can be checked
// before the record is proposed.
func (b backend) newTopic(t kafka.NewTopic) (*metadata.CreateTopic, error) {
	if hosting.KeepsGroups(t.Name) {
		rec, err := b.groupsTopic()
		if err == nil {
			_, err = rand.Read(rec.ID[:])
		}
		return rec, err
	}
	rec := &metadata.CreateTopic{Name: t.Name, Partitions: t.Assignment, Configs: map[string]string{}}
	if err := metadata.CheckTopicName(t.Name); err != nil {
		return nil, mapMeta(err)
	}
	var ops []kafka.ConfigOp
	for _, k := range slices.Sorted(maps.Keys(t.Configs)) {
		if t.Configs[k] == nil {
			return nil, fmt.Errorf("%w: %q has no value", kafka.ErrInvalidConfig, k)
		}
		rec.Configs[k], ops = *t.Configs[k], append(ops, kafka.ConfigOp{Name: k, Value: t.Configs[k]})
	}
	if _, _, err := b.resolve(metadata.TopicKeys(), nil, ops); err != nil {
		return nil, err
	}
	if _, err := rand.Read(rec.ID[:]); err != nil {
		return nil, fmt.Errorf("draw a topic id: %w", err)
	}
	view := b.configView()
	count, rf := t.Partitions, int32(t.RF)
	if count == -1 {
		count = int32(view.Broker("num.partitions").Int())
	}
	if rf == -1 {
		rf = int32(view.Broker("default.replication.factor").Int())
	}
	if len(t.Assignment) == 0 {
		parts, err := b.place(count, rf)
		if err != nil {
			return nil, err
		}
		rec.Partitions = parts
	} else if err := b.checkNodes(t.Assignment); err != nil {
		return nil, err
	}
	if _, err := b.meta.Prepare(metadata.RequestID{1}, 0, rec); err != nil { // the form, before anything is proposed
		return rec, mapMeta(err)
	}
	made := &metadata.Topic{Name: rec.Name, Configs: rec.Configs, Partitions: []metadata.Partition{{Replicas: make([]metadata.Replica, len(rec.Partitions[0]))}}}
	return rec, spanAll(view, made, rec.Partitions)
}

// checkNodes refuses an assignment that names nodes that are unknown or have never started, or for a partition
// none that takes replicas now.
func (b backend) checkNodes(assignment [][]ids.NodeID) error {
	img := b.meta.Image()
	for p, nodes := range assignment {
		taking := false
		for _, n := range nodes {
			br, ok := img.Broker(n)
			if !ok {
				return fmt.Errorf("%w: partition %d names node %d, which is not in the cluster", kafka.ErrInvalidReplicas, p, n)
			}
			if br.Awaited() {
				return fmt.Errorf("%w: partition %d names node %d, which has not started yet", kafka.ErrInvalidReplicas, p, n)
			}
			taking = taking || br.Taking()
		}
		if !taking {
			return fmt.Errorf("%w: partition %d: all of %v are fenced, leaving or emptied", kafka.ErrInvalidReplicas, p, nodes)
		}
	}
	return nil
}

// place assigns count new partitions to the live brokers.
func (b backend) place(count, rf int32) ([][]ids.NodeID, error) {
	if count < 1 || count > metadata.PartitionsMax {
		return nil, fmt.Errorf("%w: %d, want 1 to %d", kafka.ErrInvalidCount, count, metadata.PartitionsMax)
	}
	parts, err := placement.Assign(b.placementView(), placement.Request{Partitions: int(count), RF: int(rf)})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kafka.ErrInvalidRF, err)
	}
	return parts, nil
}

// DeleteTopic implements kafka.Backend; the topic is named by name or by id.
func (b backend) DeleteTopic(ctx context.Context, name string, id ids.TopicID) kafka.TopicResult {
	img := b.meta.Image()
	t, ok := img.Topic(name)
	if name == "" {
		t, ok = img.TopicByID(id)
	}
	if !ok {
		return kafka.TopicResult{Name: name, ID: id, Err: kafka.ErrUnknownTopic}
	}
	res := kafka.TopicResult{Name: t.Name, ID: t.ID}
	if _, err := b.change(ctx, &metadata.DeleteTopic{ID: t.ID}); err != nil {
		res.Err = err
		return res
	}
	res.Err = b.reconciler.awaitImage(ctx, b.meta.Applied(), t.ID)
	return res
}

// CreatePartitions implements kafka.Backend: count is the new total.
func (b backend) CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]ids.NodeID, validate bool) error {
	if hosting.KeepsGroups(topic) { // their number says where a group is
		return fmt.Errorf("%w: the partitions of %s stay as many as they are", kafka.ErrInvalidCount, topic)
	}
	t, ok := b.meta.Image().Topic(topic)
	if !ok {
		return kafka.ErrUnknownTopic
	}
	have := int32(len(t.Partitions))
	if count <= have {
		return fmt.Errorf("%w: topic %q has %d partitions already, %d asked for", kafka.ErrInvalidCount, topic, have, count)
	}
	if count > metadata.PartitionsMax {
		return fmt.Errorf("%w: %d, the limit is %d", kafka.ErrInvalidCount, count, metadata.PartitionsMax)
	}
	rec := &metadata.AddPartitions{ID: t.ID, From: ids.Partition(have), Partitions: assignment}
	err := b.placeMore(rec, t, int(count-have))
	if err == nil {
		err = spanAll(b.configView(), t, rec.Partitions)
	}
	if err != nil || validate {
		return err
	}
	if _, err := b.change(ctx, rec); err != nil {
		return err
	}
	if err := b.reconciler.awaitImage(ctx, b.meta.Applied(), t.ID); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionTimeout)
	defer cancel()
	b.awaitLeaders(ctx, t.ID, int(have))
	return nil
}

// placeMore places count more partitions of t, or checks where they are asked to lie.
func (b backend) placeMore(rec *metadata.AddPartitions, t *metadata.Topic, count int) (err error) {
	want := min(t.RF(), len(b.meta.Image().Brokers())) // nodes may be lost for ever
	if rec.Partitions == nil {
		rec.Partitions, err = b.place(int32(count), int32(want))
		return err
	}
	if len(rec.Partitions) != count {
		return fmt.Errorf("%w: %d new partitions, and replicas for %d", kafka.ErrInvalidReplicas, count, len(rec.Partitions))
	}
	if rf := len(rec.Partitions[0]); rf != want {
		return fmt.Errorf("%w: %d replicas, the topic has %d of each partition", kafka.ErrInvalidReplicas, rf, want)
	}
	if err := b.checkNodes(rec.Partitions); err != nil {
		return err
	}
	_, err = b.meta.Prepare(metadata.RequestID{1}, 0, rec) // the form
	return mapMeta(err)
}

// AutoCreate implements kafka.Backend.
func (b backend) AutoCreate() (on bool, partitions int32, rf int16) {
	v := b.configView()
	return v.Broker("auto.create.topics.enable").Bool(),
		int32(v.Broker("num.partitions").Int()), int16(v.Broker("default.replication.factor").Int())
}

// DiskFull implements kafka.Backend.
func (b backend) DiskFull() bool { return b.log.Full() }

// TopicConfigs implements kafka.Backend.
func (b backend) TopicConfigs(topic string) ([]kafka.ConfigEntry, error) {
	t, ok := b.meta.Image().Topic(topic)
	if !ok {
		return nil, kafka.ErrUnknownTopic
	}
	v := b.configView()
	return entries(v, v.TopicConfigs(t), t), nil
}

// BrokerConfigs implements kafka.Backend. Node 0 stands for all nodes: it has
// only what was set for all of them.
func (b backend) BrokerConfigs(node ids.NodeID) ([]kafka.ConfigEntry, error) {
	if err := b.isSelf(node); err != nil {
		return nil, err
	}
	v := b.configView()
	if node != 0 {
		return entries(v, v.BrokerConfigs(), nil), nil
	}
	v.Node, v.Static = 0, nil
	out := entries(v, slices.DeleteFunc(v.BrokerConfigs(), func(c metadata.Value) bool { return c.Source == metadata.SourceDefault }), nil)
	for i := range out {
		out[i].Synonyms = out[i].Synonyms[:1] // what lies below is each node's own
	}
	return out, nil
}

// isSelf refuses broker configs of another node: each node answers for itself.
// Those of all nodes (0) any node can change.
func (b backend) isSelf(node ids.NodeID) error {
	if node == b.identity.NodeID || node == 0 {
		return nil
	}
	return fmt.Errorf("%w: this is broker %d, not %d; ask that one itself", kafka.ErrInvalidRequest, b.identity.NodeID, node)
}

// AlterTopicConfigs implements kafka.Backend.
func (b backend) AlterTopicConfigs(ctx context.Context, topic string, ops []kafka.ConfigOp, validate bool) error {
	t, ok := b.meta.Image().Topic(topic)
	if !ok { // Kafka reports an invalid config first.
		_, _, err := b.resolve(metadata.TopicKeys(), nil, ops)
		return cmp.Or(err, kafka.ErrUnknownTopic)
	}
	set, del, err := b.resolve(metadata.TopicKeys(), t.Configs, ops)
	if s, ok := set[metadata.RestoreKey]; ok && err == nil && s != t.Configs[metadata.RestoreKey] {
		err = fmt.Errorf("%w: only dyno restore sets %s, when it makes a topic", kafka.ErrInvalidConfig, metadata.RestoreKey)
	}
	if _, sites := set[metadata.MinSitesKey]; sites && err == nil {
		next, now := *t, [][]ids.NodeID{}
		next.Configs = set
		for i := range t.Partitions {
			now = append(now, nodesOf(&t.Partitions[i]))
		}
		err = spanAll(b.configView(), &next, now)
	}
	if err != nil || validate || len(set)+len(del) == 0 {
		return err
	}
	if _, err := b.change(ctx, &metadata.SetTopicConfigs{ID: t.ID, Set: set, Delete: del}); err != nil {
		return refusedThere(err)
	}
	return b.reconciler.awaitImage(ctx, b.meta.Applied(), t.ID)
}

// AlterBrokerConfigs implements kafka.Backend. As in Kafka (ConfigAdminManager.
// validateBrokerConfigChange) what a broker cannot be told is a bad request.
func (b backend) AlterBrokerConfigs(ctx context.Context, node ids.NodeID, ops []kafka.ConfigOp, validate bool) error {
	if err := b.isSelf(node); err != nil {
		return err
	}
	set, del, err := b.resolve(metadata.BrokerKeys(), b.meta.Image().BrokerConfigs(node), ops)
	if errors.Is(err, kafka.ErrInvalidConfig) {
		return &remoteError{err.Error(), kafka.ErrInvalidRequest}
	}
	if err != nil || validate || len(set)+len(del) == 0 {
		return err
	}
	if _, err := b.change(ctx, &metadata.SetBrokerConfigs{Node: node, Set: set, Delete: del}); err != nil {
		return refusedThere(err)
	}
	return b.reconciler.awaitImage(ctx, b.meta.Applied(), ids.TopicID{})
}

// resolve says what a change sets and deletes, given what is set now.
func (b backend) resolve(table []metadata.Key, now map[string]string, ops []kafka.ConfigOp) (set map[string]string, del []string, err error) {
	list := make([]metadata.Op, len(ops))
	for i, op := range ops {
		list[i] = metadata.Op{Name: op.Name, Kind: metadata.OpKind(op.Op), Value: op.Value}
	}
	if set, del, err = metadata.ResolveOps(table, now, list); err == nil {
		err = b.configView().CheckSizes(table, set)
	}
	return set, del, mapMeta(err)
}

// configView is whose eyes this node sees configs with.
func (n *Node) configView() metadata.View {
	return metadata.View{Image: n.meta.Image(), Node: n.identity.NodeID, Static: n.static, BatchBytesMax: n.batchBytesMax()}
}

// sources are Kafka's codes for where a config value comes from.
var sources = map[metadata.Source]kafka.ConfigSource{
	metadata.SourceTopic:   kafka.SourceTopic,
	metadata.SourceNode:    kafka.SourceBroker,
	metadata.SourceCluster: kafka.SourceAllBrokers,
	metadata.SourceStatic:  kafka.SourceStatic,
	metadata.SourceDefault: kafka.SourceDefault,
	metadata.SourceGroup:   kafka.SourceGroup,
}

// entry shows one value, without those that lie below it.
func entry(c metadata.Value) kafka.ConfigEntry {
	return kafka.ConfigEntry{
		Name: c.Key.Name, Value: strings.TrimSpace(c.Value), Source: sources[c.Source],
		ReadOnly: c.Key.ReadOnly, Type: int8(c.Key.Type), Doc: c.Key.Doc,
	}
}

func synonym(l metadata.Value) kafka.ConfigSynonym {
	return kafka.ConfigSynonym{Name: l.Key.Name, Value: l.Value, Source: sources[l.Source]}
}

// entries shows values of t, or of a node where t is nil, with all that lies below
// each in v.
func entries(v metadata.View, values []metadata.Value, t *metadata.Topic) []kafka.ConfigEntry {
	out := make([]kafka.ConfigEntry, len(values))
	for i, c := range values {
		out[i] = entry(c)
		for _, l := range v.Layers(c.Key, t) {
			if t != nil && l.Key == c.Key && l.Source == metadata.SourceDefault {
				continue // no broker config gives it: Kafka names none either
			}
			out[i].Synonyms = append(out[i].Synonyms, synonym(l))
		}
	}
	return out
}

// placementView counts what each broker holds.
func (n *Node) placementView() placement.View {
	img := n.meta.Image()
	index := map[ids.NodeID]int{}
	var v placement.View
	for _, b := range img.Brokers() {
		index[b.Node] = len(v.Nodes)
		v.Nodes = append(v.Nodes, placement.Node{ID: b.Node, Rack: b.Rack, Fenced: !b.Taking()})
	}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			for j, r := range t.Partitions[i].Replicas {
				at, ok := index[r.Node]
				if !ok {
					continue
				}
				v.Nodes[at].Replicas++
				if j == 0 {
					v.Nodes[at].Leaders++
				}
			}
		}
	}
	return v
}
