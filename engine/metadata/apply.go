package metadata

import (
	"fmt"
	"maps"
	"slices"

	"dyno/engine/ids"
)

// These limits apply to the whole cluster. Apply enforces them, so changing them requires a new record version.
const (
	ClusterPartitionsMax = 100_000
	BrokersMax           = 1_000
)

// ChangeKind identifies which part of the metadata an applied record has changed.
type ChangeKind uint8

// The kinds of change. Each comment names the fields of Change that are set.
const (
	ClusterMade      ChangeKind = iota + 1
	BrokerChanged               // Node, Broker: a broker registered or changed its state
	BrokerConfigsSet            // Node, which is 0 if the configs apply to all nodes
	TopicMade                   // Topic
	TopicGone                   // Topic, as it was before the deletion
	PartitionsAdded             // Topic, From: the first new partition
	TopicConfigsSet             // Topic
	ImageRestored               // a snapshot replaced the whole state
	ISRSet                      // Topic: the leaders or ISRs of its partitions changed
	ReplicasSet                 // Topic: a reassignment of its partitions started or finished
	MetaReplicasSet             // Node: the node that caused a change in the metadata group's members or voters
	LevelRaised                 // the cluster level was raised
	GroupConfigsSet             // the configs of a consumer group changed
	AccessSet                   // users, ACLs or quotas changed
)

var changeNames = [...]string{
	"", "cluster made", "broker changed", "broker configs set", "topic made", "topic gone", "partitions added",
	"topic configs set", "image restored", "isr set", "replicas set", "metadata replicas set", "level raised",
	"group configs set", "access set",
}

func (k ChangeKind) String() string { return changeNames[k] }

// Change describes one effect of an applied record. Topic and Broker belong to an Image and must not be modified.
type Change struct {
	Kind   ChangeKind
	Index  ids.LogIndex
	Topic  *Topic
	From   ids.Partition
	Node   ids.NodeID
	Broker *Broker
}

// outcome is the result of applying one record.
type outcome struct {
	code  Code
	first ids.ProducerID
	// detail is added to the proposer's error text. It is not replicated, so its wording may differ between builds.
	detail string
}

func refuse(err error, format string, args ...any) outcome {
	return outcome{code: codeOf(err), detail: fmt.Sprintf(format, args...)}
}

// draft is the next metadata image, to which log entries are being applied. It starts as a shallow copy of the previous
// image. Each map is copied before its first change, so a batch of entries copies a map at most once.
type draft struct {
	*Image
	base                   *Image // the previous image
	ownBrokers, ownConfigs bool
	changes                []Change
}

func newDraft(m *Image) *draft {
	next := *m
	return &draft{Image: &next, base: m}
}

func copyOnWrite[K comparable, V any](m *map[K]V, owned *bool) {
	if *owned {
		return
	}
	*owned = true
	c := make(map[K]V, len(*m)+1)
	maps.Copy(c, *m)
	*m = c
}

func (d *draft) emit(c Change) {
	c.Index = d.Index
	d.changes = append(d.changes, c)
}

func (d *draft) putTopic(t *Topic) { d.setTopic(t.ID, t.Name, t) }

// setTopic stores a topic under its id and its name, or deletes the topic if t is nil.
func (d *draft) setTopic(id ids.TopicID, name string, t *Topic) {
	d.bytes += t.storedBytes() - d.topics.get(id).storedBytes()
	d.topics.set(&d.base.topics, id, t)
	d.names.set(&d.base.names, collisionKey(name), t)
}

func (d *draft) putBroker(b *Broker) {
	copyOnWrite(&d.brokers, &d.ownBrokers)
	d.brokers[b.Node] = b
	d.emit(Change{Kind: BrokerChanged, Node: b.Node, Broker: b})
}

func (r *ClusterCreated) apply(d *draft, atMS int64) outcome {
	if d.Cluster.ID == r.ClusterID {
		return outcome{}
	}
	if d.Cluster.ID != "" {
		return refuse(ErrForeignCluster, "log has cluster id %q, record has %q", d.Cluster.ID, r.ClusterID)
	}
	d.Cluster = Cluster{ID: r.ClusterID, Format: r.Format, CreatedMS: atMS, Replicas: slices.Clone(r.Replicas)}
	for _, p := range r.Replicas {
		d.nextReplica = max(d.nextReplica, p.ID+1)
	}
	d.emit(Change{Kind: ClusterMade})
	return outcome{}
}

func (r *RegisterBroker) apply(d *draft, atMS int64) outcome {
	if d.brokers[r.Node] == nil && len(d.brokers) >= BrokersMax {
		return refuse(ErrTooMany, "at most %d brokers", BrokersMax)
	}
	if d.Stranger(r.Node) {
		return refuse(ErrUnknownBroker, "node %d was removed, or never added", r.Node)
	}
	old := d.brokers[r.Node]
	if old != nil && old.Awaited() && d.Level() >= LevelNodes { // an added node must be admitted by Readmit first
		return refuse(ErrOtherDirectory, "node %d was newly added and must start with an empty directory", r.Node)
	}
	if old != nil && old.Directory != "" && old.Directory != r.Directory {
		return refuse(ErrOtherDirectory, "node %d was registered with directory %s, not %s", r.Node, old.Directory,
			r.Directory)
	}
	joins, leaves := old != nil && !old.hasRegistered(), d.IsLeaving(r.Node)
	b := &Broker{
		Node: r.Node, Kafka: r.Kafka, Raft: r.Raft, Admin: r.Admin, Rack: r.Rack,
		Incarnation: r.Incarnation, Directory: r.Directory, RegisteredMS: atMS,
		New: joins || old != nil && old.New, Emptied: old != nil && old.Emptied,
		Fenced: leaves, Draining: leaves,
	}
	if old != nil {
		b.Listeners = old.Listeners
	}
	d.putBroker(b)
	wasFenced := old != nil && old.Fenced
	if joins || wasFenced && d.mayChooseVoters() {
		d.Cluster.Voters = d.chooseVoters(d.Cluster.Replicas)
		d.emit(Change{Kind: MetaReplicasSet, Node: r.Node})
	}
	return outcome{}
}

func (r *FenceBroker) apply(d *draft, _ int64) outcome {
	old := d.brokers[r.Node]
	switch {
	case old == nil:
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	case old.Incarnation != r.Incarnation:
		return refuse(ErrStaleBroker, "node %d", r.Node)
	case old.Fenced, r.Drain && old.Draining:
		return outcome{}
	}
	b := *old
	b.Fenced, b.Draining = !r.Drain, true
	d.putBroker(&b)
	return outcome{}
}

// newPartitions creates partitions and allocates their group and replica ids in order. If it refuses the assignment, it
// leaves the draft unchanged.
func (d *draft) newPartitions(assignment [][]ids.NodeID) ([]Partition, outcome) {
	if d.partitions+len(assignment) > ClusterPartitionsMax {
		return nil, refuse(ErrTooMany, "at most %d partitions", ClusterPartitionsMax)
	}
	for p, nodes := range assignment {
		for _, n := range nodes {
			if !d.mayHoldReplicas(n) {
				return nil, refuse(ErrUnknownBroker, "partition %d: node %d", p, n)
			}
		}
	}
	parts := make([]Partition, len(assignment))
	for p, nodes := range assignment {
		parts[p].Group = d.nextGroup
		d.nextGroup++
		for _, n := range nodes {
			parts[p].Replicas = append(parts[p].Replicas, Replica{Node: n, ID: d.nextReplica})
			d.nextReplica++
		}
	}
	d.partitions += len(parts)
	return parts, outcome{}
}

func (r *CreateTopic) apply(d *draft, atMS int64) outcome {
	if old := d.names.get(collisionKey(r.Name)); old != nil && old.Name == r.Name {
		return refuse(ErrTopicExists, "%q", r.Name)
	} else if old != nil {
		return refuse(ErrNameCollision, "%q and %q", r.Name, old.Name)
	}
	if d.topics.get(r.ID) != nil {
		return refuse(ErrIDTaken, "%s", r.ID)
	}
	parts, out := d.newPartitions(r.Partitions)
	if out.code != 0 {
		return out
	}
	t := &Topic{Name: r.Name, ID: r.ID, CreatedMS: atMS, Partitions: parts, Configs: r.Configs}
	d.putTopic(t)
	d.emit(Change{Kind: TopicMade, Topic: t})
	return outcome{}
}

func (r *DeleteTopic) apply(d *draft, _ int64) outcome {
	t := d.topics.get(r.ID)
	if t == nil {
		return refuse(ErrUnknownTopic, "%s", r.ID)
	}
	d.setTopic(t.ID, t.Name, nil)
	d.partitions -= len(t.Partitions)
	d.emit(Change{Kind: TopicGone, Topic: t})
	return outcome{}
}

func (r *AddPartitions) apply(d *draft, _ int64) outcome {
	old := d.topics.get(r.ID)
	if old == nil {
		return refuse(ErrUnknownTopic, "%s", r.ID)
	}
	if len(old.Partitions) != int(r.From) {
		return refuse(ErrStalePartitions, "%q has %d partitions, expected %d", old.Name, len(old.Partitions), r.From)
	}
	parts, out := d.newPartitions(r.Partitions)
	if out.code != 0 {
		return out
	}
	t := *old
	t.Partitions = append(slices.Clip(slices.Clone(old.Partitions)), parts...)
	d.putTopic(&t)
	d.emit(Change{Kind: PartitionsAdded, Topic: &t, From: r.From})
	return outcome{}
}

func (r *SetTopicConfigs) apply(d *draft, _ int64) outcome {
	old := d.topics.get(r.ID)
	if old == nil {
		return refuse(ErrUnknownTopic, "%s", r.ID)
	}
	t := *old
	t.Configs = mergeConfigs(old.Configs, r.Set, r.Delete)
	d.putTopic(&t)
	d.emit(Change{Kind: TopicConfigsSet, Topic: &t})
	return outcome{}
}

func (r *SetBrokerConfigs) apply(d *draft, _ int64) outcome {
	if r.Node != 0 && d.brokers[r.Node] == nil {
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	}
	copyOnWrite(&d.configs, &d.ownConfigs)
	next := mergeConfigs(d.configs[r.Node], r.Set, r.Delete)
	d.bytes += configBytes("", next) - configBytes("", d.configs[r.Node])
	if len(next) > 0 {
		d.configs[r.Node] = next
	} else {
		delete(d.configs, r.Node)
	}
	d.emit(Change{Kind: BrokerConfigsSet, Node: r.Node})
	return outcome{}
}

func (r *AllocateProducerIDs) apply(d *draft, _ int64) outcome {
	if d.brokers[r.Node] == nil {
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	}
	first := d.nextProducer
	d.nextProducer += ids.ProducerID(r.Count)
	return outcome{first: first}
}

func (r *SetISR) apply(d *draft, _ int64) outcome {
	if d.brokers[r.Node] == nil {
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	}
	fresh := map[ids.TopicID]*Topic{}
	var order []*Topic
	for i := range r.Partitions {
		c := &r.Partitions[i]
		t := fresh[c.Topic]
		if t == nil {
			t = d.topics.get(c.Topic)
		}
		if t == nil || int(c.Partition) >= len(t.Partitions) {
			continue // the topic was deleted after the leader reported this ISR
		}
		next, changed := c.applyTo(&t.Partitions[c.Partition], r.Node)
		if !changed {
			continue
		}
		if fresh[c.Topic] == nil {
			own := *t
			own.Partitions = slices.Clone(t.Partitions)
			t = &own
			fresh[c.Topic] = t
			order = append(order, t)
		}
		t.Partitions[c.Partition] = next
	}
	for _, t := range order {
		d.putTopic(t)
		d.emit(Change{Kind: ISRSet, Topic: t})
	}
	return outcome{}
}

// applyTo returns a copy of the partition with the reported leader and ISR, and whether the copy differs from old.
func (c *PartitionISR) applyTo(old *Partition, leader ids.NodeID) (Partition, bool) {
	next := *old
	if c.Term < old.Term || c.Term == old.Term && old.Leader != leader {
		return next, false
	}
	next.Leader, next.Term = leader, c.Term
	next.ISR = slices.DeleteFunc(slices.Clone(c.ISR), func(n ids.NodeID) bool { return old.On(n) == 0 })
	same := slices.Equal(next.ISR, old.ISR)
	if !same {
		next.ISREpoch++
	}
	return next, !same || old.Leader != leader || old.Term != c.Term
}

// mergeConfigs returns a copy of the old configs, with the given entries set and the given keys deleted. An empty
// result is nil, so that it equals the map that decoding a snapshot produces.
func mergeConfigs(old, set map[string]string, del []string) map[string]string {
	next := make(map[string]string, len(old)+len(set))
	maps.Copy(next, old)
	maps.Copy(next, set)
	for _, k := range del {
		delete(next, k)
	}
	if len(next) == 0 {
		return nil
	}
	return next
}
