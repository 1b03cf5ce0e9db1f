package kafka

import (
	"context"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// Backend is what the protocol front needs of the node behind it. All methods
// are safe for concurrent use; those with a context may block, the others must
// not. Errors are mapped to Kafka codes in errors.go by errors.Is.
type Backend interface {
	// Cluster is the broker registry as this node sees it now; Self never changes.
	Cluster() Cluster
	// Topics lists all topics by name; Topic and TopicByID find one.
	Topics() []Topic
	Topic(name string) (Topic, bool)
	TopicByID(id ids.TopicID) (Topic, bool)

	// Partition and PartitionByID find a partition hosted on this node: the
	// hot path, lock-free and without allocation. ErrUnknownTopic,
	// ErrUnknownPartition, or ErrNotLeader for one hosted elsewhere.
	Partition(topic []byte, p ids.Partition) (Partition, error)
	PartitionByID(id ids.TopicID, p ids.Partition) (Partition, error)

	// CreateTopics makes topics, one result a topic in order. With validate
	// true it only checks.
	CreateTopics(ctx context.Context, topics []NewTopic, validate bool) []TopicResult
	DeleteTopic(ctx context.Context, name string, id ids.TopicID) TopicResult
	// CreatePartitions makes count the number of a topic's partitions; assignment,
	// where not nil, lists the replicas of each new one.
	CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]ids.NodeID, validate bool) error

	// Reassign gives partitions other replicas, and an error for each that keeps its own: ErrUnknownTopic, ErrUnknownPartition,
	// ErrInvalidReplicas, and ErrNoReassignment where there is nothing to cancel. It returns when the changes are recorded: the
	// replicas move afterwards, and PartitionView shows it until they have.
	Reassign(ctx context.Context, list []Reassignment) []error
	// ElectLeader makes a partition's preferred replica its leader and returns
	// when it leads. ErrUnknownTopic, ErrUnknownPartition, ErrElectionNotNeeded
	// where it leads already, ErrPreferredNotAvailable where it cannot lead now,
	// ErrEligibleNotAvailable where no replica can.
	ElectLeader(ctx context.Context, topic string, p ids.Partition) error

	// TopicConfigs and BrokerConfigs list every key with its effective value.
	TopicConfigs(topic string) ([]ConfigEntry, error)
	BrokerConfigs(node ids.NodeID) ([]ConfigEntry, error)
	AlterTopicConfigs(ctx context.Context, topic string, ops []ConfigOp, validate bool) error
	AlterBrokerConfigs(ctx context.Context, node ids.NodeID, ops []ConfigOp, validate bool) error
	// GroupConfigs and AlterGroupConfigs are for consumer groups, which need not exist.
	GroupConfigs(group string) []ConfigEntry
	AlterGroupConfigs(ctx context.Context, group string, ops []ConfigOp, validate bool) error

	// NewProducerID allocates an id that no producer ever had.
	NewProducerID(ctx context.Context) (ids.ProducerID, error)
	// AutoCreate says whether Metadata may make topics, and their shape.
	AutoCreate() (on bool, partitions int32, rf int16)
	// DataDir is where records are kept, and how many bytes are free there; -1 not known.
	DataDir() (path string, free int64)
	// DiskFull says that produce must be refused; reads go on.
	DiskFull() bool
}

// DiskSizer is a Backend that knows the size of its disk.
type DiskSizer interface {
	// DiskSize returns the capacity in bytes of the disk that holds DataDir, or -1 if it is unknown.
	DiskSize() int64
}

// Partition is one replica hosted here.
type Partition interface {
	// Append hands a checked batch to the log. A non-nil error means it was
	// refused and Reply is never called.
	Append(a *partition.Append) error
	// Refused reports each batch that was refused, by this package, by Append or by its answer,
	// before the client's next one is handed over; b may be anything, and is not kept. It says
	// whether another refusal was forgotten for it.
	Refused(b []byte, err error) (forgot bool)
	// Settings are the topic's configs in force.
	Settings() *partition.Settings
	// Leader is the replica's leader as known here; 0 unknown. This node is a
	// follower where it is another one: it serves reads all the same, up to the
	// high watermark it knows.
	Leader() (node ids.NodeID, epoch ids.LeaderEpoch)
	// Read returns committed batches; it may read the disk.
	Read(args partition.ReadArgs) (partition.ReadResult, error)
	// Bytes is the size of all batches.
	Bytes() int64
	// Offsets are the current bounds.
	Offsets() partition.Offsets
	// Watch sends to ch, without blocking, after each advance of the high
	// watermark, until Unwatch. ch needs a capacity of 1.
	Watch(ch chan<- struct{})
	Unwatch(ch chan<- struct{})
	// Latest confirms leadership (ReadIndex) and gives the offsets then.
	Latest(ctx context.Context) (partition.Offsets, error)
	// ByTime finds the first record at or after a timestamp in ms; MaxTime the
	// record with the largest timestamp.
	ByTime(timestampMS int64) (partition.TimedOffset, error)
	MaxTime() (partition.TimedOffset, error)
	// EpochEnd answers OffsetForLeaderEpoch.
	EpochEnd(epoch ids.LeaderEpoch) partition.EpochEnd
	// DeleteRecords moves the log start to offset (-1: the high watermark),
	// and returns the new log start once that is committed.
	DeleteRecords(ctx context.Context, offset ids.Offset) (ids.Offset, error)
}

// Cluster is the broker registry.
type Cluster struct {
	ID         string
	Self       ids.NodeID
	Controller ids.NodeID // 0 unknown
	Brokers    []Broker
}

// Broker is one node's Kafka address.
type Broker struct {
	ID     ids.NodeID
	Host   string
	Port   int32
	Rack   string
	Fenced bool
	// Draining says that it takes nothing new: its disk is full, or it is about to leave.
	Draining bool
}

// Topic is a topic with its partitions in order.
type Topic struct {
	Name       string
	ID         ids.TopicID
	Internal   bool
	Partitions []PartitionView
}

// PartitionView is what Metadata answers for a partition.
type PartitionView struct {
	Leader                 ids.NodeID // 0: none
	Epoch                  ids.LeaderEpoch
	Replicas, ISR, Offline []ids.NodeID
	// Adding and Removing are empty unless a reassignment is under way; those in Adding and
	// Removing are in Replicas, too, as in Kafka.
	Adding, Removing []ids.NodeID
}

// NewTopic asks for a topic. Assignment, where given, lists the replicas of
// each partition and excludes Partitions and RF; -1 means the broker's default.
type NewTopic struct {
	Name       string
	Partitions int32
	RF         int16
	Assignment [][]ids.NodeID
	Configs    map[string]*string
}

// TopicResult is the outcome for one topic.
type TopicResult struct {
	Name       string
	ID         ids.TopicID
	Partitions int32
	RF         int16
	Configs    []ConfigEntry // as TopicConfigs gives them, also where it was only checked
	Err        error
}

// ConfigEntry is one key of a topic or broker.
type ConfigEntry struct {
	Name, Value      string
	Source           ConfigSource
	ReadOnly, Secret bool
	Type             int8 // Kafka's config type code
	Doc              string
	// Synonyms are all values there are for it, the one in force first.
	Synonyms []ConfigSynonym
}

// ConfigSynonym is a value with the name it was set by.
type ConfigSynonym struct {
	Name, Value string
	Source      ConfigSource
}

// ConfigSource is Kafka's code for where a value comes from.
type ConfigSource int8

// The sources dyno has.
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
	opSubtract = 3 // 2 is append
)

// ConfigOp is one incremental change.
type ConfigOp struct {
	Name  string
	Op    int8
	Value *string
}

// Reassignment makes nodes, in this order, the replicas of a partition, the preferred leader first; nil cancels what is under way. The
// list is not empty, names no node twice and only registered ones; it replaces any earlier request, and belongs to the backend from then on.
type Reassignment struct {
	Topic     string
	Partition ids.Partition
	Nodes     []ids.NodeID
}
