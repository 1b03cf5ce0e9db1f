package enginetest

import (
	"context"
	"fmt"
	"log/slog"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/reclaim"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/wal"
	"dyno/wal/vfs"
)

// HostConfig describes a Host. Each node of the cluster has a replica of every partition of one topic.
type HostConfig struct {
	Node              ids.NodeID
	Nodes, Partitions int
	Cluster, Topic    string
	TopicID           ids.TopicID
	// FileBytes and RetentionBytes are segment.bytes and retention.bytes of the topic.
	FileBytes, RetentionBytes int64

	FS           vfs.FS
	WAL          *wal.Log
	SegmentBytes int64 // of the WAL
	Raft         *multiraft.Manager
	Logger       *slog.Logger
	// BeforeLookup, if set, is called whenever the offloader looks up a replica. It may block.
	BeforeLookup func()
}

// Host holds the replicas of a broker that has no metadata group and no timers. The caller supplies the disk, the WAL
// and Raft, and runs the rounds of the offloader and of retention. The WAL's size budget is zero, so each round of the
// offloader empties every sealed segment, and the WAL never throttles appends.
type Host struct {
	cfg       HostConfig
	replicas  *hosting.Manager
	parts     []*hosting.Replica // indexed by partition
	offloader *reclaim.Offloader
	retention *reclaim.Retention
}

// OpenHost opens the replicas within a testing/synctest bubble. It does not clean up after an error.
func OpenHost(cfg HostConfig) (_ *Host, err error) {
	h := &Host{cfg: cfg, replicas: hosting.NewManager()}
	storage := &hosting.Storage{WAL: cfg.WAL, FS: cfg.FS, Dir: "parts", Cache: store.NewCache(0), Logger: cfg.Logger}
	if err := cfg.FS.MkdirAll(storage.Dir); err != nil {
		return nil, err
	}
	if storage.Shared, err = store.NewShared(cfg.WAL, cfg.FS, storage.Dir); err != nil {
		return nil, err
	}
	h.replicas.Attach(hosting.Config{Node: cfg.Node, Storage: storage, Raft: cfg.Raft})
	for p := range cfg.Partitions {
		r, err := h.replicas.Open(cfg.spec(p))
		if err != nil {
			return nil, fmt.Errorf("open partition %d: %w", p, err)
		}
		h.parts = append(h.parts, r)
		synctest.Wait()
	}
	h.offloader = reclaim.NewOffloader(reclaim.Config{WAL: cfg.WAL, SegmentBytes: cfg.SegmentBytes,
		Replicas: watchedReplicas{h.replicas, cfg.BeforeLookup}, Shared: storage.Shared})
	h.retention = reclaim.NewRetention(h.replicas, cfg.Raft, cfg.Logger)
	return h, nil
}

// spec returns the replica configuration for partition p.
func (c *HostConfig) spec(p int) hosting.Spec {
	placement := &metadata.Partition{Group: ids.MetadataGroup + 1 + ids.GroupID(p)}
	for n := 1; n <= c.Nodes; n++ {
		id := ids.ReplicaID(100*(p+1) + n)
		placement.Replicas = append(placement.Replicas, metadata.Replica{ID: id, Node: ids.NodeID(n)})
	}
	return hosting.Spec{
		Name: c.Topic, Topic: c.TopicID, Number: ids.Partition(p), Placement: placement,
		Settings: partition.Settings{
			RetentionMS: -1, RetentionBytes: c.RetentionBytes, SegmentBytes: c.FileBytes,
			MaxMessageBytes: 1 << 20, CompressionType: "producer",
		},
	}
}

type watchedReplicas struct {
	*hosting.Manager
	before func()
}

// Get implements reclaim.Replicas.
func (w watchedReplicas) Get(g ids.GroupID) *hosting.Replica {
	if w.before != nil {
		w.before()
	}
	return w.Manager.Get(g)
}

// Partitions returns the number of partitions.
func (h *Host) Partitions() int { return len(h.parts) }

// Group returns the Raft group of a partition.
func (h *Host) Group(p int) *multiraft.Group { return h.parts[p].Group }

// Offsets returns the offsets of a partition.
func (h *Host) Offsets(p int) partition.Offsets { return h.parts[p].Offsets() }

// Offload runs one round of the offloader.
func (h *Host) Offload(ctx context.Context) error { return h.offloader.Round(ctx) }

// Expire runs one round of retention.
func (h *Host) Expire(ctx context.Context) { h.retention.Round(ctx) }

// ExpiredBytes returns how many bytes retention has freed.
func (h *Host) ExpiredBytes() int64 { return h.retention.Stats().FreedBytes }

// Close closes the replicas. The caller must first close Raft and the WAL.
func (h *Host) Close() error { return h.replicas.Close() }

// Backend returns a backend for a Kafka server that receives only Produce and Fetch requests.
func (h *Host) Backend() kafka.Backend { return hostBackend{h: h} }

type hostBackend struct {
	kafka.Backend // nil; the server calls only the methods defined below
	h             *Host
}

func (b hostBackend) Cluster() kafka.Cluster {
	return kafka.Cluster{ID: b.h.cfg.Cluster, Self: b.h.cfg.Node}
}

func (b hostBackend) Topic(string) (kafka.Topic, bool) { return kafka.Topic{}, false }

func (b hostBackend) TopicByID(ids.TopicID) (kafka.Topic, bool) { return kafka.Topic{}, false }

func (b hostBackend) Partition(topic []byte, p ids.Partition) (kafka.Partition, error) {
	if r := b.h.replicas.Directory.ByNameBytes(topic, p); r != nil {
		return r, nil
	}
	return nil, kafka.ErrUnknownTopic
}

func (b hostBackend) PartitionByID(id ids.TopicID, p ids.Partition) (kafka.Partition, error) {
	if r := b.h.replicas.Directory.ByID(id, p); r != nil {
		return r, nil
	}
	return nil, kafka.ErrUnknownTopic
}

func (b hostBackend) DiskFull() bool { return b.h.cfg.WAL.Full() }
