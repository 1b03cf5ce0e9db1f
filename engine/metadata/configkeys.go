package metadata

import (
	"math"
	"regexp"
)

// Type is the type of a config. Its values are Kafka's (ConfigDef.Type, DescribeConfigs).
type Type int8

// The types that dyno's configs use.
const (
	TypeBool   Type = 1
	TypeString Type = 2
	TypeInt    Type = 3
	TypeLong   Type = 5
	TypeDouble Type = 6
	TypeList   Type = 7
)

// Key defines one config: its Kafka name, its type, its default and its valid values.
type Key struct {
	Name    string
	Type    Type
	Default string
	Doc     string
	// Broker is the broker key that supplies the value if the topic or group does not set this key. It is empty for
	// broker keys and for keys without such a fallback.
	Broker string
	// ReadOnly keys can only be set in the node's configuration file.
	ReadOnly bool
	// NoEffect marks Kafka keys that have no effect in dyno; Doc explains why. They are accepted, stored and reported,
	// so that clients can set them as they do for Kafka.
	NoEffect bool

	min, max int64          // range of a number; max 0 means no upper bound
	oneOf    []string       // allowed values; for a list, allowed elements
	pattern  *regexp.Regexp // pattern that the whole list must match; it may allow an empty list
	why      string         // the reason why values outside oneOf are not supported
	batch    bool           // the value is a batch size, which View.BatchBytesMax limits
}

var (
	codecs     = []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}
	timeKinds  = []string{"CreateTime", "LogAppendTime"}
	gzipLevels = []string{"-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"}
	policies   = []string{"compact", "delete"}
	falseOnly  = []string{"false"}
	throttled  = regexp.MustCompile(`^(\*|[0-9]+:[0-9]+(,[0-9]+:[0-9]+)*)?$`)
)

const (
	whyClean = "a replica that lacks acknowledged records is never elected, because those records would be lost"
	whyLocal = "dyno has no remote storage"

	longMax = "9223372036854775807"
)

// These config keys control automatic rebalancing.
const (
	AutoRebalanceKey = "auto.rebalance.enable"
	GoneKey          = "auto.rebalance.gone.ms"
)

// DeleteInternalKey is the broker config that allows the deletion of an internal topic.
const DeleteInternalKey = "internal.topic.delete.enable"

// MinInsyncKey is the only config whose default depends on the topic: it is a majority of the topic's replicas.
const MinInsyncKey = "min.insync.replicas"

// MinSitesKey is the config that sets how many sites must store a record. It requires the cluster level LevelSites,
// because an older leader would not enforce it.
const MinSitesKey = "min.insync.sites"

// RestoreKey is the topic config that marks a topic as being restored from a backup. It can only be set when the topic
// is created. It requires LevelSites, because an older node would let clients read and write during the restore.
const RestoreKey = "restore.source"

// topicKeys defines the topic configs, sorted by name. The defaults are Kafka's (TopicConfig, LogConfig) unless the Doc
// field states otherwise.
var topicKeys = []Key{
	{Name: "cleanup.policy", Broker: "log.cleanup.policy", Type: TypeList, Default: "delete", oneOf: policies,
		Doc: "How old records are removed: delete applies retention.ms and retention.bytes, and compact keeps the " +
			"last record of each key. Both may be listed."},
	{Name: "compression.gzip.level", Broker: "compression.gzip.level", Type: TypeInt, Default: "-1", oneOf: gzipLevels,
		min: -1,
		Doc: "Compression level for recompressing batches if compression.type is gzip."},
	{Name: "compression.lz4.level", Broker: "compression.lz4.level", Type: TypeInt, Default: "9", min: 1, max: 17,
		Doc: "Compression level for recompressing batches if compression.type is lz4."},
	{Name: "compression.type", Broker: "compression.type", Type: TypeString, Default: "producer", oneOf: codecs,
		Doc: "Codec of stored batches. With the value 'producer', a batch keeps the codec that it arrived with."},
	{Name: "compression.zstd.level", Broker: "compression.zstd.level", Type: TypeInt, Default: "3", min: -131072,
		max: 22,
		Doc: "Compression level for recompressing batches if compression.type is zstd."},
	{Name: "delete.retention.ms", Broker: "log.cleaner.delete.retention.ms", Type: TypeLong, Default: "86400000",
		Doc: "How long a tombstone is kept after compaction has first passed it, in milliseconds."},
	{Name: "file.delete.delay.ms", Type: TypeLong, Default: "60000", NoEffect: true,
		Doc: "A file is deleted as soon as it has no readers."},
	{Name: "flush.messages", Type: TypeLong, Default: longMax, min: 1, NoEffect: true,
		Doc: "Each record is synced before it is acknowledged."},
	{Name: "flush.ms", Type: TypeLong, Default: longMax, NoEffect: true,
		Doc: "Each record is synced before it is acknowledged."},
	{Name: "follower.replication.throttled.replicas", Type: TypeList, pattern: throttled, NoEffect: true,
		Doc: "Has no effect, because each node limits the rate at which it sends data to lagging replicas."},
	{Name: "index.interval.bytes", Type: TypeInt, Default: "4096", NoEffect: true,
		Doc: "Every batch is indexed."},
	{Name: "leader.replication.throttled.replicas", Type: TypeList, pattern: throttled, NoEffect: true,
		Doc: "Has no effect, because each node limits the rate at which it sends data to lagging replicas."},
	{Name: "local.retention.bytes", Type: TypeLong, Default: "-2", min: -2, NoEffect: true,
		Doc: "dyno has no remote storage, so retention.bytes applies."},
	{Name: "local.retention.ms", Type: TypeLong, Default: "-2", min: -2, NoEffect: true,
		Doc: "dyno has no remote storage, so retention.ms applies."},
	{Name: "max.compaction.lag.ms", Broker: "log.cleaner.max.compaction.lag.ms", Type: TypeLong, Default: longMax,
		min: 1,
		Doc: "Age of a record at which compaction runs regardless of min.cleanable.dirty.ratio, in milliseconds."},
	{Name: "max.message.bytes", Broker: "message.max.bytes", Type: TypeInt, Default: "1048588", batch: true,
		Doc: "Largest record batch accepted, in bytes; 32 MiB at most."},
	// Time-based retention cannot delete past a record with a future timestamp. Without this limit, one producer that
	// sends microseconds instead of milliseconds would fill the disk.
	{Name: "message.timestamp.after.max.ms", Broker: "log.message.timestamp.after.max.ms",
		Type: TypeLong, Default: "3600000",
		Doc: "How far a producer's timestamp may be ahead of the broker's clock, in milliseconds."},
	{Name: "message.timestamp.before.max.ms", Broker: "log.message.timestamp.before.max.ms",
		Type: TypeLong, Default: longMax,
		Doc: "How far a producer's timestamp may be behind the broker's clock, in milliseconds."},
	{Name: "message.timestamp.type", Broker: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime",
		oneOf: timeKinds,
		Doc:   "Whether records keep the producer's timestamp or get the time of the append."},
	{Name: "min.cleanable.dirty.ratio", Broker: "log.cleaner.min.cleanable.ratio", Type: TypeDouble, Default: "0.5",
		max: 1,
		Doc: "Share of a partition's bytes that must be uncleaned before compaction runs."},
	{Name: "min.compaction.lag.ms", Broker: "log.cleaner.min.compaction.lag.ms", Type: TypeLong, Default: "0",
		Doc: "Age below which compaction leaves a record alone, in milliseconds."},
	{Name: MinInsyncKey, Broker: MinInsyncKey, Type: TypeInt, Default: "0", min: 1,
		Doc: "Number of replicas that must store a record before acks=all is answered. It is capped at the " +
			"replication factor. Differs from Kafka: a majority of the replicas is the default and the minimum."},
	{Name: MinSitesKey, Broker: MinSitesKey, Type: TypeInt, Default: "1", min: 1,
		Doc: "Number of sites that must store a record before consumers see it and acks=all is answered. " +
			"A node's site is the part of broker.rack before the first slash."},
	{Name: "preallocate", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "The log is always preallocated."},
	{Name: "remote.log.copy.disable", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "dyno has no remote storage."},
	{Name: "remote.log.delete.on.disable", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "dyno has no remote storage."},
	{Name: "remote.storage.enable", Type: TypeBool, Default: "false", oneOf: falseOnly, why: whyLocal,
		Doc: "Whether old records move to remote storage. Differs from Kafka: only false is supported."},
	{Name: RestoreKey, Type: TypeString,
		Doc: "The backup that dyno restore is writing into the topic. Other clients cannot read or write the topic " +
			"until the restore is done. Only dyno restore sets this config."},
	{Name: "retention.bytes", Broker: "log.retention.bytes", Type: TypeLong, Default: "-1", min: math.MinInt64,
		Doc: "Bytes that a partition may hold before its oldest records are deleted. -1 means no limit."},
	{Name: "retention.ms", Broker: "log.retention.ms", Type: TypeLong, Default: "604800000", min: -1,
		Doc: "Minimum time that a record is kept, in milliseconds. -1 means no limit."},
	{Name: "segment.bytes", Broker: "log.segment.bytes", Type: TypeInt, Default: "1073741824", min: 1 << 20,
		Doc: "Size of one file of a partition, in bytes."},
	{Name: "segment.index.bytes", Type: TypeInt, Default: "10485760", min: 4, NoEffect: true,
		Doc: "An index grows with its file."},
	{Name: "segment.jitter.ms", Type: TypeLong, Default: "0", NoEffect: true,
		Doc: "Files of different partitions do not roll at the same time."},
	{Name: "segment.ms", Broker: "log.roll.ms", Type: TypeLong, Default: "604800000", min: 1,
		Doc: "Maximum time between the first and the last record of one file of a partition, in milliseconds. " +
			"A record may outlive retention.ms by this much. Values below 30000 are treated as 30000."},
	{Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", Type: TypeBool, Default: "false",
		oneOf: falseOnly, why: whyClean,
		Doc: "Differs from Kafka: only false is supported. A replica that lacks committed records is never elected."},
}

// brokerKeys defines the broker configs, sorted by name. Unlike in Kafka, auto.create.topics.enable, num.partitions and
// default.replication.factor can be changed at run time.
var brokerKeys = []Key{
	{Name: "auto.create.topics.enable", Type: TypeBool, Default: "true",
		Doc: "Whether a Metadata request may create a missing topic."},
	{Name: AutoRebalanceKey, Type: TypeBool, Default: "true",
		Doc: "Whether the cluster automatically moves replicas to a node that joins, and off a node that is gone."},
	{Name: GoneKey, Type: TypeLong, Default: "1800000", min: 1000,
		Doc: "How long a node may be unresponsive before it counts as gone, in milliseconds."},
	{Name: "broker.id", Type: TypeInt, Default: "-1", ReadOnly: true, Doc: "The node's id."},
	{Name: "broker.rack", Type: TypeString, ReadOnly: true, Doc: "The node's rack."},
	{Name: "compression.gzip.level", Type: TypeInt, Default: "-1", oneOf: gzipLevels, min: -1,
		Doc: "Default for the topic config of the same name."},
	{Name: "compression.lz4.level", Type: TypeInt, Default: "9", min: 1, max: 17,
		Doc: "Default for the topic config of the same name."},
	{Name: "compression.type", Type: TypeString, Default: "producer", oneOf: codecs,
		Doc: "Default for the topic config of the same name."},
	{Name: "compression.zstd.level", Type: TypeInt, Default: "3", min: -131072, max: 22,
		Doc: "Default for the topic config of the same name."},
	{Name: "default.replication.factor", Type: TypeInt, Default: "1", min: 1,
		Doc: "Replication factor of topics that are created without one."},
	{Name: "follower.replication.throttled.rate", Type: TypeLong, Default: longMax, NoEffect: true,
		Doc: "Has no effect, because each node limits the rate at which it sends data to lagging replicas."},
	{Name: "group.consumer.heartbeat.interval.ms", Type: TypeInt, Default: "5000", ReadOnly: true, min: 1,
		Doc: "How often members that use the consumer protocol send a heartbeat."},
	{Name: "group.consumer.session.timeout.ms", Type: TypeInt, Default: "45000", ReadOnly: true, min: 1,
		Doc: "How long a member that uses the consumer protocol may go without a heartbeat before it is removed."},
	{Name: "group.initial.rebalance.delay.ms", Type: TypeInt, Default: "1000", ReadOnly: true,
		Doc: "How long the first member of an empty group waits for more members to join."},
	{Name: "group.max.session.timeout.ms", Type: TypeInt, Default: "1800000", ReadOnly: true, min: 1,
		Doc: "The longest session timeout that a member may request."},
	{Name: "group.max.size", Type: TypeInt, Default: "10000", ReadOnly: true, min: 1,
		Doc: "Maximum number of members in a group."},
	{Name: "group.min.session.timeout.ms", Type: TypeInt, Default: "6000", ReadOnly: true, min: 1,
		Doc: "The shortest session timeout that a member may request."},
	{Name: DeleteInternalKey, Type: TypeBool, Default: "false",
		Doc: "Whether the internal topics may be deleted, with all committed offsets or all transactions. Set it " +
			"only to discard a topic that its coordinators cannot load."},
	{Name: "leader.replication.throttled.rate", Type: TypeLong, Default: longMax, NoEffect: true,
		Doc: "Has no effect, because each node limits the rate at which it sends data to lagging replicas."},
	{Name: "log.cleaner.dedupe.buffer.size", Type: TypeLong, Default: "268435456", min: 1 << 10,
		Doc: "Memory for the keys that compaction maps, in bytes. A key takes 20 bytes. The node uses at most a " +
			"sixteenth of the memory for its buffers."},
	{Name: "log.cleaner.delete.retention.ms", Type: TypeLong, Default: "86400000",
		Doc: "Default for delete.retention.ms."},
	{Name: "log.cleaner.io.max.bytes.per.second", Type: TypeDouble, Default: "268435456", min: 1, max: math.MaxInt64,
		Doc: "Bytes per second that compaction may read and append on one node. Differs from Kafka: the default is " +
			"not unlimited."},
	{Name: "log.cleaner.max.compaction.lag.ms", Type: TypeLong, Default: longMax, min: 1,
		Doc: "Default for max.compaction.lag.ms."},
	{Name: "log.cleaner.min.cleanable.ratio", Type: TypeDouble, Default: "0.5", max: 1,
		Doc: "Default for min.cleanable.dirty.ratio."},
	{Name: "log.cleaner.min.compaction.lag.ms", Type: TypeLong, Default: "0",
		Doc: "Default for min.compaction.lag.ms."},
	{Name: "log.cleanup.policy", Type: TypeList, Default: "delete", oneOf: policies,
		Doc: "Default for cleanup.policy."},
	{Name: "log.message.timestamp.after.max.ms", Type: TypeLong, Default: "3600000",
		Doc: "Default for message.timestamp.after.max.ms."},
	{Name: "log.message.timestamp.before.max.ms", Type: TypeLong, Default: longMax,
		Doc: "Default for message.timestamp.before.max.ms."},
	{Name: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime", oneOf: timeKinds,
		Doc: "Default for message.timestamp.type."},
	{Name: "log.retention.bytes", Type: TypeLong, Default: "-1", min: math.MinInt64,
		Doc: "Default for retention.bytes."},
	{Name: "log.retention.ms", Type: TypeLong, Default: "604800000", min: -1, Doc: "Default for retention.ms."},
	{Name: "log.roll.ms", Type: TypeLong, Default: "604800000", min: 1, Doc: "Default for segment.ms."},
	{Name: "log.segment.bytes", Type: TypeInt, Default: "1073741824", min: 1 << 20, Doc: "Default for segment.bytes."},
	{Name: "message.max.bytes", Type: TypeInt, Default: "1048588", batch: true, Doc: "Default for max.message.bytes."},
	{Name: MinInsyncKey, Type: TypeInt, Default: "0",
		Doc: "Default for the topic config of the same name. The value 0 means a majority of the replicas."},
	{Name: MinSitesKey, Type: TypeInt, Default: "1", min: 1, Doc: "Default for the topic config of the same name."},
	{Name: "num.partitions", Type: TypeInt, Default: "1", min: 1,
		Doc: "Partition count of topics that are created without one."},
	{Name: "offset.metadata.max.bytes", Type: TypeInt, Default: "4096", ReadOnly: true,
		Doc: "Maximum size of the metadata in an offset commit, in bytes."},
	{Name: "offsets.retention.minutes", Type: TypeInt, Default: "10080", ReadOnly: true, min: 1,
		Doc: "How long offsets are kept after the last member has left the group."},
	{Name: "offsets.topic.num.partitions", Type: TypeInt, Default: "50", ReadOnly: true, min: 1,
		Doc: "Number of partitions that store consumer groups. It takes effect when the first group is created."},
	{Name: producerExpiryKey, Type: TypeInt, Default: "86400000", min: 1,
		Doc: "How long a partition remembers an idle producer, in milliseconds. Keep it above the producers' " +
			"delivery.timeout.ms. It takes effect from cluster level 9."},
	{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: TypeLong, Default: longMax, NoEffect: true,
		Doc: "Has no effect, because a node has only one data directory."},
	{Name: "replica.lag.time.max.ms", Type: TypeLong, Default: "30000", ReadOnly: true, min: 1000,
		Doc: "How long a follower may lack a committed record before it leaves the in-sync replicas."},
	{Name: "transaction.max.timeout.ms", Type: TypeInt, Default: "900000", ReadOnly: true, min: 1,
		Doc: "The longest transaction timeout that a producer may request."},
	{Name: "transaction.state.log.num.partitions", Type: TypeInt, Default: "50", ReadOnly: true, min: 1,
		Doc: "Number of partitions that store transactions. It takes effect when the first transaction begins."},
	{Name: "transactional.id.expiration.ms", Type: TypeInt, Default: "604800000", ReadOnly: true, min: 1,
		Doc: "How long an unused transactional id is kept, in milliseconds."},
	{Name: "unclean.leader.election.enable", Type: TypeBool, Default: "false", oneOf: falseOnly, why: whyClean,
		Doc: "Only false is supported; see the topic config."},
}
