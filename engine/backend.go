package engine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/hosting"
	"dyno/wal/vfs"
)

// backend is the node as the Kafka front sees it.
type backend struct{ *Node }

var _ kafka.Backend = backend{}

// Cluster implements kafka.Backend.
func (b backend) Cluster() kafka.Cluster {
	img := b.meta.Image()
	c := kafka.Cluster{ID: b.identity.ClusterID, Self: b.identity.NodeID, Controller: b.controller()}
	for _, br := range img.Brokers() {
		host, port := splitAddr(br.Kafka)
		c.Brokers = append(c.Brokers, kafka.Broker{ID: br.Node, Host: host, Port: port, Rack: br.Rack, Fenced: br.Fenced, Draining: br.Draining})
	}
	return c
}

// splitAddr cuts an address that the metadata checked when it was registered.
func splitAddr(addr string) (host string, port int32) {
	host, p, _ := net.SplitHostPort(addr)
	n, _ := strconv.ParseInt(p, 10, 32)
	return host, int32(n)
}

// Topics implements kafka.Backend.
func (b backend) Topics() []kafka.Topic {
	list := b.meta.Image().Topics()
	out := make([]kafka.Topic, len(list))
	for i, t := range list {
		out[i] = b.view(t, true)
	}
	return out
}

// Topic implements kafka.Backend.
func (b backend) Topic(name string) (kafka.Topic, bool) {
	t, ok := b.meta.Image().Topic(name)
	if !ok {
		return kafka.Topic{}, false
	}
	return b.view(t, true), true
}

// TopicByID implements kafka.Backend.
func (b backend) TopicByID(id ids.TopicID) (kafka.Topic, bool) {
	t, ok := b.meta.Image().TopicByID(id)
	if !ok {
		return kafka.Topic{}, false
	}
	return b.view(t, true), true
}

// electedLeader returns the leader that this node's replica knows or the leader in the metadata, whichever is of the
// later term. The leader is 0 during an election.
func (b backend) electedLeader(t *metadata.Topic, partition int) (ids.NodeID, ids.LeaderEpoch) {
	p := &t.Partitions[partition]
	if h := b.replicas.Directory.ByID(t.ID, ids.Partition(partition)); h != nil {
		if leader, epoch := h.Leader(); epoch >= p.Term.Epoch() {
			return leader, epoch
		}
	}
	return p.Leader, p.Term.Epoch()
}

// view returns a topic as Metadata answers it. A replica is offline, and is not named as leader, if its node is fenced
// or not registered. With forClients, a partition in its first election is shown with its preferred replica, which is
// about to win: Kafka never shows a new partition without a leader, and some clients fail if they see one.
func (b backend) view(t *metadata.Topic, forClients bool) kafka.Topic {
	img := b.meta.Image()
	out := kafka.Topic{
		Name: t.Name, ID: t.ID, Internal: hosting.KeepsGroups(t.Name),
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
		if forClients && v.Leader == 0 && p.Term == 0 && 2*len(v.Offline) < len(v.Replicas) {
			v.Leader = v.Replicas[0]
		}
		if slices.Contains(v.Offline, v.Leader) {
			v.Leader = 0
		}
		if len(v.ISR) == 0 && v.Leader != 0 {
			v.ISR = v.Replicas // not published yet
		}
	}
	return out
}

// Partition implements kafka.Backend.
func (b backend) Partition(topic []byte, p ids.Partition) (kafka.Partition, error) {
	if h := b.replicas.Directory.ByNameBytes(topic, p); h != nil {
		return h, nil
	}
	t, ok := b.meta.Image().Topic(string(topic))
	return nil, notHosted(t, ok, p)
}

// PartitionByID implements kafka.Backend.
func (b backend) PartitionByID(id ids.TopicID, p ids.Partition) (kafka.Partition, error) {
	if h := b.replicas.Directory.ByID(id, p); h != nil {
		return h, nil
	}
	t, ok := b.meta.Image().TopicByID(id)
	return nil, notHosted(t, ok, p)
}

// notHosted gives the reason why a partition is not hosted here.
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
func (b backend) DataDir() (path string, free int64) {
	free, err := b.cfg.FS.Free(b.cfg.DataDir)
	if err != nil {
		free = -1
	}
	return b.cfg.DataDir, free
}

// DiskSize implements kafka.DiskSizer.
func (b backend) DiskSize() int64 {
	if fs, ok := b.cfg.FS.(vfs.Sizer); ok {
		if size, err := fs.Size(b.cfg.DataDir); err == nil {
			return size
		}
	}
	return -1
}

// NewProducerID implements kafka.Backend: ids come from a block that this node
// took from the metadata log; a block is lost with the process, never reused.
func (b backend) NewProducerID(ctx context.Context) (ids.ProducerID, error) {
	p := &b.producers
	select { // one taker of a new block at a time; waiting ends with ctx
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: allocate producer id: %w", replica.ErrTimeout, context.Cause(ctx))
	}
	if p.next == p.end {
		res, err := b.change(ctx, &metadata.AllocateProducerIDs{Node: b.identity.NodeID, Count: producerBlock})
		if err != nil {
			return 0, fmt.Errorf("allocate producer ids: %w", err)
		}
		p.next, p.end = res.FirstProducer, res.FirstProducer+producerBlock
	}
	p.next++
	return p.next - 1, nil
}

// producerBlock is how many producer ids a node takes at once, as Kafka's
// ProducerIdsBlock does.
const producerBlock = 1000

// producerIDs is the block being handed out.
type producerIDs struct {
	turn      chan struct{} // capacity 1; held while the fields below are used
	next, end ids.ProducerID
}

// reserved says which records a full log takes into its reserve: those that free space, those
// that a node needs to start, and those that take load from a node.
func reserved(r metadata.Record) bool {
	switch r.(type) {
	case *metadata.DeleteTopic, *metadata.SetTopicConfigs, *metadata.SetBrokerConfigs, *metadata.ClusterCreated, *metadata.RegisterBroker,
		*metadata.FenceBroker, *metadata.Reassign:
		return true
	}
	return false
}

// metaErrors maps errors of the metadata to those of the Kafka front.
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
	{metadata.ErrLevel, kafka.ErrPolicy}, // Kafka's tools keep the text of this one
}

// mapMeta adds the front's error to err; the text stays.
func mapMeta(err error) error {
	for _, m := range metaErrors {
		if errors.Is(err, m.from) {
			return &remoteError{err.Error(), errors.Join(m.to, err)}
		}
	}
	return err
}
