package kafka

import (
	"context"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// Backend is the interface through which the Kafka server reaches the rest of the node. All methods are safe for
// concurrent use. Methods that take a context may block, and other methods must not. errors.go maps the returned errors
// to Kafka codes with errors.Is.
type Backend interface {
	// Cluster returns this node's current view of the broker registry. The Self field of the result never changes.
	Cluster() Cluster
	// Topics returns all topics, sorted by name. Topic and TopicByID look up a single topic.
	Topics() []Topic
	Topic(name string) (Topic, bool)
	TopicByID(id ids.TopicID) (Topic, bool)

	// Partition and PartitionByID look up a partition hosted on this node. They are on the hot path, so they do not
	// lock or allocate. They fail with ErrUnknownTopic or ErrUnknownPartition, or with ErrNotLeader if the partition is
	// hosted elsewhere.
	Partition(topic []byte, p ids.Partition) (Partition, error)
	PartitionByID(id ids.TopicID, p ids.Partition) (Partition, error)

	// CreateTopics creates topics and returns one result per topic, in order. If validate is true, it only validates
	// the request.
	CreateTopics(ctx context.Context, topics []NewTopic, validate bool) []TopicResult
	DeleteTopic(ctx context.Context, name string, id ids.TopicID) TopicResult
	// CreatePartitions raises a topic's number of partitions to the given count. If assignment is not nil, it lists the
	// replicas of each new partition.
	CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]ids.NodeID, validate bool) error

	// Reassign changes the replicas of partitions and returns one result per partition: nil, ErrUnknownTopic,
	// ErrUnknownPartition, ErrInvalidReplicas, or ErrNoReassignment if there is nothing to cancel. It returns once the
	// changes are recorded. The replicas move afterwards, and PartitionView shows the reassignment until it is
	// complete.
	Reassign(ctx context.Context, list []Reassignment) []error
	// ElectLeader makes a partition's preferred replica its leader and waits until it leads. It returns
	// ErrElectionNotNeeded if the replica already leads, ErrPreferredNotAvailable if it cannot lead now, and
	// ErrEligibleNotAvailable if no replica can. It may also return ErrUnknownTopic or ErrUnknownPartition.
	ElectLeader(ctx context.Context, topic string, p ids.Partition) error

	// TopicConfigs and BrokerConfigs list every config key of a topic or broker with its effective value.
	TopicConfigs(topic string) ([]ConfigEntry, error)
	BrokerConfigs(node ids.NodeID) ([]ConfigEntry, error)
	AlterTopicConfigs(ctx context.Context, topic string, ops []ConfigOp, validate bool) error
	AlterBrokerConfigs(ctx context.Context, node ids.NodeID, ops []ConfigOp, validate bool) error
	// GroupConfigs and AlterGroupConfigs read and change a consumer group's configs. The group need not exist.
	GroupConfigs(group string) []ConfigEntry
	AlterGroupConfigs(ctx context.Context, group string, ops []ConfigOp, validate bool) error

	// NewProducerID allocates a producer id that has never been used.
	NewProducerID(ctx context.Context) (ids.ProducerID, error)
	// AutoCreate reports whether Metadata requests may create topics, and returns the partition count and replication
	// factor for such topics.
	AutoCreate() (on bool, partitions int32, rf int16)
	// DataDir returns the data directory and its free space in bytes, which is -1 if unknown.
	DataDir() (path string, free int64)
	// DiskFull reports whether Produce requests must be rejected for lack of disk space. Reads are still served.
	DiskFull() bool
}

// DiskSizer is a Backend that knows the size of its disk.
type DiskSizer interface {
	// DiskSize returns the capacity in bytes of the disk that holds DataDir, or -1 if it is unknown.
	DiskSize() int64
}

// Partition is a partition replica hosted on this node.
type Partition interface {
	// Append submits a validated batch to the log. If it returns an error, the batch was rejected and Reply is never
	// called.
	Append(a *partition.Append) error
	// Refused records that the batch b was rejected, whether by this package, by Append or later by the log. It must be
	// called for every rejected batch, before the client's next batch is submitted. The batch may be malformed and is
	// not retained. The partition remembers a limited number of rejections, and Refused reports whether it had to
	// forget an earlier one.
	Refused(b []byte, err error) (forgot bool)
	// Settings returns the topic's effective configs.
	Settings() *partition.Settings
	// Leader returns the partition's leader as known to this node, or 0 if the leader is unknown. Even if this node is
	// only a follower, it serves reads up to its own high watermark.
	Leader() (node ids.NodeID, epoch ids.LeaderEpoch)
	// Read returns committed batches. It may read from disk.
	Read(args partition.ReadArgs) (partition.ReadResult, error)
	// Bytes returns the total size of the stored batches.
	Bytes() int64
	// Offsets returns the partition's current offsets, such as the log start offset and the high watermark.
	Offsets() partition.Offsets
	// Watch makes the partition signal ch each time the high watermark or the log start advances, until Unwatch is
	// called. The send never blocks, so ch needs a capacity of 1.
	Watch(ch chan<- struct{})
	Unwatch(ch chan<- struct{})
	// Latest is like Offsets, but first confirms with Raft's ReadIndex that this node is still the leader. It
	// fails with replica.ErrUnavailable while the high watermark may be lower than that of an earlier leader.
	Latest(ctx context.Context) (partition.Offsets, error)
	// ByTime finds the first record at or after a timestamp. MaxTime finds the record with the largest timestamp.
	ByTime(timestampMS int64) (partition.TimedOffset, error)
	MaxTime() (partition.TimedOffset, error)
	// EpochEnd returns the offset at which a leader epoch ends, as needed for OffsetForLeaderEpoch.
	EpochEnd(epoch ids.LeaderEpoch) partition.EpochEnd
	// DeleteRecords advances the log start to offset, or to the high watermark if offset is -1. It returns the new log
	// start once the change is committed.
	DeleteRecords(ctx context.Context, offset ids.Offset) (ids.Offset, error)
}

// Notifier is a Partition that a waiting Fetch need not visit until the partition has changed. The methods are those of
// partition.Partition.
type Notifier interface {
	Partition
	Subscribe(partition.Subscriber)
	Unsubscribe(partition.Subscriber)
	Unread(offset ids.Offset, committed bool) (bytes int64, known bool)
}

// watchedPartition adapts a Partition that is no Notifier. It wakes a Fetch without saying which partition has changed.
type watchedPartition struct {
	Partition
	ready *readyList
}

func (w watchedPartition) Subscribe(partition.Subscriber) {
	w.Watch(w.ready.wake)
	w.ready.unnamed++
}

func (w watchedPartition) Unsubscribe(partition.Subscriber) {
	w.Unwatch(w.ready.wake)
	w.ready.unnamed--
}

func (watchedPartition) Unread(ids.Offset, bool) (bytes int64, known bool) { return 0, false }

// Cluster describes the cluster's registered brokers and its controller.
type Cluster struct {
	ID         string
	Self       ids.NodeID
	Controller ids.NodeID // 0 if unknown
	Brokers    []Broker
}

// Broker is one node's Kafka address.
type Broker struct {
	ID     ids.NodeID
	Host   string
	Port   int32
	Rack   string
	Fenced bool
	// Draining is true if the broker receives no new data: its disk is full, it is cut off, or it is about to stop.
	Draining bool
	// Listeners holds the addresses of the broker's named listeners, as NAME://host:port,… It may be empty.
	Listeners string
}

// Topic describes a topic and its partitions, which are ordered by index.
type Topic struct {
	Name       string
	ID         ids.TopicID
	Internal   bool
	Partitions []PartitionView
}

// PartitionView is a partition's state as reported by Metadata.
type PartitionView struct {
	Leader                 ids.NodeID // 0 if there is no leader
	Epoch                  ids.LeaderEpoch
	Replicas, ISR, Offline []ids.NodeID
	// Adding and Removing are empty unless a reassignment is in progress. As in Kafka, Replicas includes the nodes that
	// are being added and the nodes that are being removed.
	Adding, Removing []ids.NodeID
}

// NewTopic describes a topic to create. A value of -1 for Partitions or RF selects the broker's default. If Assignment
// is set, it lists the replicas of each partition, and Partitions and RF must be -1.
type NewTopic struct {
	Name       string
	Partitions int32
	RF         int16
	Assignment [][]ids.NodeID
	Configs    map[string]*string
}

// TopicResult is the result of CreateTopics for one topic.
type TopicResult struct {
	Name       string
	ID         ids.TopicID
	Partitions int32
	RF         int16
	Configs    []ConfigEntry // the topic's configs, as in TopicConfigs; set even if the request only validates
	Err        error
}

// ConfigEntry is one config key of a topic, broker or consumer group.
type ConfigEntry struct {
	Name, Value      string
	Source           ConfigSource
	ReadOnly, Secret bool
	Type             int8 // Kafka's config type code
	Doc              string
	// Synonyms lists the key's values from all sources, starting with the effective value.
	Synonyms []ConfigSynonym
}

// ConfigSynonym is a config value, with the key and source that set it.
type ConfigSynonym struct {
	Name, Value string
	Source      ConfigSource
}

// ConfigSource is Kafka's code for the origin of a config value, such as a topic override or the default.
type ConfigSource int8

// The config sources that dyno uses.
const (
	SourceTopic      ConfigSource = 1
	SourceBroker     ConfigSource = 2
	SourceAllBrokers ConfigSource = 3 // DYNAMIC_DEFAULT_BROKER_CONFIG
	SourceStatic     ConfigSource = 4
	SourceDefault    ConfigSource = 5
	SourceGroup      ConfigSource = 8
)

// Operations of a ConfigOp. Source: Kafka's AlterConfigOp.
const (
	opSet      = 0
	opDelete   = 1
	opSubtract = 3 // Kafka's value 2 (APPEND) needs no constant
)

// ConfigOp is one change to a config key, as in IncrementalAlterConfigs.
type ConfigOp struct {
	Name  string
	Op    int8
	Value *string
}

// Reassignment sets the replicas of a partition to Nodes, whose first element is the preferred leader. It replaces any
// earlier request. If Nodes is nil, the reassignment in progress is cancelled. Otherwise Nodes must be a non-empty list
// of distinct, registered nodes. The backend takes ownership of the slice.
type Reassignment struct {
	Topic     string
	Partition ids.Partition
	Nodes     []ids.NodeID
}
