package backend

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/reconcile"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/access"
	"dyno/wal"
)

// Config holds the node components that a Backend uses.
type Config struct {
	Dir        *datadir.Dir
	WAL        *wal.Log
	Meta       *metastore.Store
	Replicas   *hosting.Manager
	Reconciler *reconcile.Reconciler
	Guard      *access.Guard
	Memory     CoordinatorMemory
	*leadership.Elector
	*Access
}

// Backend implements kafka.Backend. It is safe for concurrent use.
type Backend struct {
	Config
	producers producerIDs
}

var _ kafka.Backend = (*Backend)(nil)

// New returns a Backend.
func New(cfg Config) *Backend {
	return &Backend{Config: cfg, producers: producerIDs{turn: make(chan struct{}, 1)}}
}

// Cluster implements kafka.Backend.
func (b *Backend) Cluster() kafka.Cluster {
	img := b.Meta.Image()
	c := kafka.Cluster{ID: b.Dir.ClusterID, Self: b.Meta.Node, Controller: b.Meta.Controller()}
	for _, br := range img.Brokers() {
		host, port := splitAddr(br.Kafka)
		c.Brokers = append(c.Brokers, kafka.Broker{ID: br.Node, Host: host, Port: port, Rack: br.Rack,
			Fenced: br.Fenced, Draining: !b.Health.Of(br.Node).ServesConsumers(), Listeners: br.Listeners})
	}
	return c
}

// Outdated reports whether this node's metadata may be out of date.
func (b *Backend) Outdated() bool { return b.Health.Outdated() != nil }

// LeftBehind reports whether a follower is out of sync, or may be out of sync without knowing it.
func (b *Backend) LeftBehind(part kafka.Partition) (leader ids.NodeID, behind bool) {
	r, ok := part.(*hosting.Replica)
	if !ok {
		return 0, false
	}
	p, self := r.Placement(b.Meta.Image()), b.Health.Of(b.Meta.Node)
	if p == nil {
		return 0, false
	}
	leader, epoch := r.Leader()
	if leader == 0 && epoch == p.Term.Epoch() {
		leader = p.Leader
	}
	source := b.Health.Of(leader)
	starved := source.Reached && !source.ExchangesRecords()
	outOfSync := len(p.ISR) > 0 && !slices.Contains(p.ISR, self.Node)
	impaired := self.Outdated || self.DiskFull
	return leader, impaired || starved || outOfSync
}

// splitAddr splits a broker address into host and port. The address was validated when the broker registered.
func splitAddr(addr string) (host string, port int32) {
	host, p, _ := net.SplitHostPort(addr)
	n, _ := strconv.ParseInt(p, 10, 32)
	return host, int32(n)
}

// Topics implements kafka.Backend.
func (b *Backend) Topics() []kafka.Topic {
	list := b.Meta.Image().Topics()
	out := make([]kafka.Topic, len(list))
	for i, t := range list {
		out[i] = b.View(t, true)
	}
	return out
}

// Topic implements kafka.Backend.
func (b *Backend) Topic(name string) (kafka.Topic, bool) {
	t, ok := b.Meta.Image().Topic(name)
	if !ok {
		return kafka.Topic{}, false
	}
	return b.View(t, true), true
}

// TopicByID implements kafka.Backend.
func (b *Backend) TopicByID(id ids.TopicID) (kafka.Topic, bool) {
	t, ok := b.Meta.Image().TopicByID(id)
	if !ok {
		return kafka.Topic{}, false
	}
	return b.View(t, true), true
}

// electedLeader returns a partition's leader according to the local replica, or according to the metadata if that names
// a leader of a later term. It returns node 0 during an election.
func (b *Backend) electedLeader(t *metadata.Topic, partition int) (ids.NodeID, ids.LeaderEpoch) {
	p := &t.Partitions[partition]
	if h := b.Replicas.Directory.ByID(t.ID, ids.Partition(partition)); h != nil {
		if leader, epoch := h.Leader(); epoch >= p.Term.Epoch() {
			return leader, epoch
		}
	}
	return p.Leader, p.Term.Epoch()
}

// View returns a topic as a Metadata response shows it. A replica counts as offline, and never as leader, if its node
// is fenced or not registered. If forClients is true and a partition is in its first election, the preferred replica is
// shown as the leader, because it is about to win. Kafka never shows a new partition without a leader, and some clients
// fail if they see such a partition.
func (b *Backend) View(t *metadata.Topic, forClients bool) kafka.Topic {
	img := b.Meta.Image()
	out := kafka.Topic{
		Name: t.Name, ID: t.ID, Internal: b.storesState(t.Name),
		Partitions: make([]kafka.PartitionView, len(t.Partitions)),
	}
	for i := range t.Partitions {
		v, p := &out.Partitions[i], &t.Partitions[i]
		for _, r := range p.Replicas {
			v.Replicas = append(v.Replicas, r.Node)
			if br, ok := img.Broker(r.Node); !ok || br.Fenced {
				v.Offline = append(v.Offline, r.Node)
			}
		}
		v.Adding, v.Removing = p.Adding, p.Removing
		v.ISR = p.ISR
		v.Leader, v.Epoch = b.electedLeader(t, i)
		firstElection := v.Leader == 0 && p.Term == 0
		majorityOnline := len(v.Replicas)-len(v.Offline) >= ids.Majority(len(v.Replicas))
		if forClients && firstElection && majorityOnline {
			v.Leader = v.Replicas[0]
		}
		if slices.Contains(v.Offline, v.Leader) {
			v.Leader = 0
		}
		if len(v.ISR) == 0 && v.Leader != 0 {
			v.ISR = v.Replicas // the leader has not published an ISR yet
		}
	}
	return out
}

// Partition implements kafka.Backend.
func (b *Backend) Partition(topic []byte, p ids.Partition) (kafka.Partition, error) {
	if h := b.Replicas.Directory.ByNameBytes(topic, p); h != nil {
		return h, nil
	}
	t, ok := b.Meta.Image().Topic(string(topic))
	return nil, notHosted(t, ok, p)
}

// PartitionByID implements kafka.Backend.
func (b *Backend) PartitionByID(id ids.TopicID, p ids.Partition) (kafka.Partition, error) {
	if h := b.Replicas.Directory.ByID(id, p); h != nil {
		return h, nil
	}
	t, ok := b.Meta.Image().TopicByID(id)
	return nil, notHosted(t, ok, p)
}

// notHosted returns the error for a partition that has no replica on this node.
func notHosted(t *metadata.Topic, known bool, p ids.Partition) error {
	switch {
	case !known:
		return kafka.ErrUnknownTopic
	case p < 0 || int(p) >= len(t.Partitions):
		return kafka.ErrUnknownPartition
	}
	return &replica.NotLeaderError{}
}

// DataDir implements kafka.Backend.
func (b *Backend) DataDir() (path string, free int64) { return b.Dir.Path, b.Dir.Free() }

// DiskSize implements kafka.DiskSizer.
func (b *Backend) DiskSize() int64 { return b.Dir.Size() }

// DiskFull implements kafka.Backend.
func (b *Backend) DiskFull() bool { return b.WAL.Full() }

// change commits a metadata record. If the error is listed in metaErrors, it also matches an error of package kafka.
func (b *Backend) change(ctx context.Context, r metadata.Record) (metadata.Result, error) {
	if err := b.checkDeletion(r); err != nil {
		return metadata.Result{}, err
	}
	res, err := b.Meta.Change(ctx, r)
	return res, kafkaError(err)
}

// metaErrors maps errors of the metadata to errors of the Kafka server.
var metaErrors = []struct{ from, to error }{
	{metadata.ErrTopicExists, kafka.ErrTopicExists},
	{metadata.ErrNameCollision, kafka.ErrInvalidTopic},
	{metadata.ErrInvalidTopic, kafka.ErrInvalidTopic},
	{metadata.ErrUnknownTopic, kafka.ErrUnknownTopic},
	{metadata.ErrInvalidCount, kafka.ErrInvalidCount},
	{metadata.ErrStalePartitions, kafka.ErrInvalidCount},
	{metadata.ErrInvalidReplicas, kafka.ErrInvalidReplicas},
	{metadata.ErrInvalidConfig, kafka.ErrInvalidConfig},
	{metadata.ErrTooLarge, kafka.ErrInvalidRequest},
	{metadata.ErrInvalidOps, kafka.ErrInvalidRequest},
	{multiraft.ErrTooLarge, kafka.ErrPolicy},
	{metadata.ErrInvalidRecord, kafka.ErrInvalidRequest},
	{metadata.ErrTooMany, kafka.ErrPolicy},
	{metadata.ErrUnknownBroker, kafka.ErrUnknownBroker},
	{metadata.ErrStaleBroker, kafka.ErrUnknownBroker},
	{metadata.ErrLevel, kafka.ErrPolicy}, // Kafka's tools print the message that comes with this code
}

// kafkaError wraps a metadata error so that errors.Is also matches the corresponding error of package kafka. The error
// text does not change.
func kafkaError(err error) error {
	for _, m := range metaErrors {
		if errors.Is(err, m.from) {
			return metastore.WithText(errors.Join(m.to, err), err.Error())
		}
	}
	return err
}
