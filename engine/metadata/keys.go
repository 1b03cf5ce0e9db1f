package metadata

import (
	"math"
	"regexp"
)

// Type is a config's type, in Kafka's codes (ConfigDef.Type, DescribeConfigs).
type Type int8

// The types dyno's configs have.
const (
	TypeBool   Type = 1
	TypeString Type = 2
	TypeInt    Type = 3
	TypeLong   Type = 5
	TypeDouble Type = 6
	TypeList   Type = 7
)

// Key is one config key, named as in Kafka.
type Key struct {
	Name    string
	Type    Type
	Default string
	Doc     string
	// Broker is the broker key that gives a topic key's value where the topic
	// has none; empty for broker keys, and where there is none.
	Broker string
	// ReadOnly keys come from the node's configuration file alone.
	ReadOnly bool
	// NoEffect keys are those of Kafka that mean nothing here: they are taken, kept
	// and shown, so that clients can set them as for Kafka, and Doc says why.
	NoEffect bool

	min, max int64          // numbers: the least value, and the largest where it is not 0
	oneOf    []string       // what is allowed, of a list in each place
	like     *regexp.Regexp // what a list must look like as a whole, which may be empty
	why      string         // why no other value is allowed
	batch    bool           // the size of a batch, which each node bounds: View.BatchBytesMax
}

var (
	codecs     = []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}
	timeKinds  = []string{"CreateTime", "LogAppendTime"}
	gzipLevels = []string{"-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"}
	deleteOnly = []string{"delete"}
	falseOnly  = []string{"false"}
	throttled  = regexp.MustCompile(`^(\*|[0-9]+:[0-9]+(,[0-9]+:[0-9]+)*)?$`)
)

const (
	whyDelete = "there is no compaction: records leave by retention.ms and retention.bytes"
	whyClean  = "a replica that lacks acknowledged records never leads, for they would be lost"
	whyLocal  = "there is no remote storage"

	longMax = "9223372036854775807"
)

// Keys of a cluster that evens itself out.
const (
	AutoRebalanceKey = "auto.rebalance.enable"
	GoneKey          = "auto.rebalance.gone.ms"
)

// MinInsyncKey is the one key whose default depends on the topic: the majority
// of its replicas.
const MinInsyncKey = "min.insync.replicas"

// MinSitesKey needs LevelSites: an older leader would not obey it.
const MinSitesKey = "min.insync.sites"

// RestoreKey is set while dyno restore writes into a topic, and only when the topic is made. It needs
// LevelSites: an older node would let clients read and write meanwhile.
const RestoreKey = "restore.source"

// topicKeys is sorted by name. Defaults are Kafka's (TopicConfig, LogConfig)
// where the text does not say otherwise.
var topicKeys = []Key{
	{Name: "cleanup.policy", Broker: "log.cleanup.policy", Type: TypeList, Default: "delete", oneOf: deleteOnly, why: whyDelete,
		Doc: "What happens to records past retention. Differs from Kafka: only delete."},
	{Name: "compression.gzip.level", Broker: "compression.gzip.level", Type: TypeInt, Default: "-1", oneOf: gzipLevels, min: -1,
		Doc: "Level at which batches are compressed anew where compression.type is gzip."},
	{Name: "compression.lz4.level", Broker: "compression.lz4.level", Type: TypeInt, Default: "9", min: 1, max: 17,
		Doc: "Level at which batches are compressed anew where compression.type is lz4."},
	{Name: "compression.type", Broker: "compression.type", Type: TypeString, Default: "producer", oneOf: codecs,
		Doc: "Codec of stored batches; producer keeps what the producer chose."},
	{Name: "compression.zstd.level", Broker: "compression.zstd.level", Type: TypeInt, Default: "3", min: -131072, max: 22,
		Doc: "Level at which batches are compressed anew where compression.type is zstd."},
	{Name: "delete.retention.ms", Type: TypeLong, Default: "86400000", NoEffect: true,
		Doc: "There is no compaction."},
	{Name: "file.delete.delay.ms", Type: TypeLong, Default: "60000", NoEffect: true,
		Doc: "A file is deleted when nobody reads it any more."},
	{Name: "flush.messages", Type: TypeLong, Default: longMax, min: 1, NoEffect: true,
		Doc: "Each record is synced before it is acknowledged."},
	{Name: "flush.ms", Type: TypeLong, Default: longMax, NoEffect: true,
		Doc: "Each record is synced before it is acknowledged."},
	{Name: "follower.replication.throttled.replicas", Type: TypeList, like: throttled, NoEffect: true,
		Doc: "Each node limits what it sends to replicas that are behind."},
	{Name: "index.interval.bytes", Type: TypeInt, Default: "4096", NoEffect: true,
		Doc: "Every batch is in the index."},
	{Name: "leader.replication.throttled.replicas", Type: TypeList, like: throttled, NoEffect: true,
		Doc: "Each node limits what it sends to replicas that are behind."},
	{Name: "local.retention.bytes", Type: TypeLong, Default: "-2", min: -2, NoEffect: true,
		Doc: "There is no remote storage: retention.bytes counts."},
	{Name: "local.retention.ms", Type: TypeLong, Default: "-2", min: -2, NoEffect: true,
		Doc: "There is no remote storage: retention.ms counts."},
	{Name: "max.compaction.lag.ms", Type: TypeLong, Default: longMax, min: 1, NoEffect: true,
		Doc: "There is no compaction."},
	{Name: "max.message.bytes", Broker: "message.max.bytes", Type: TypeInt, Default: "1048588", batch: true,
		Doc: "Largest record batch accepted, in bytes; 32 MiB at most."},
	// Retention by time keeps all that follows the newest record, so one producer that sends
	// microseconds would fill the disk.
	{Name: "message.timestamp.after.max.ms", Broker: "log.message.timestamp.after.max.ms",
		Type: TypeLong, Default: "3600000",
		Doc: "Milliseconds that a record's time may be ahead of the broker's clock, where it is the producer's."},
	{Name: "message.timestamp.before.max.ms", Broker: "log.message.timestamp.before.max.ms",
		Type: TypeLong, Default: longMax,
		Doc: "Milliseconds that a record's time may be behind the broker's clock, where it is the producer's."},
	{Name: "message.timestamp.type", Broker: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime", oneOf: timeKinds,
		Doc: "Whether records keep the producer's time or get that of the append."},
	{Name: "min.cleanable.dirty.ratio", Type: TypeDouble, Default: "0.5", max: 1, NoEffect: true,
		Doc: "There is no compaction."},
	{Name: "min.compaction.lag.ms", Type: TypeLong, Default: "0", NoEffect: true,
		Doc: "There is no compaction."},
	{Name: MinInsyncKey, Broker: MinInsyncKey, Type: TypeInt, Default: "0", min: 1,
		Doc: "Replicas that must hold a record before acks=all is answered, at most the replication factor. " +
			"Differs from Kafka: the default is the majority of the replicas."},
	{Name: MinSitesKey, Broker: MinSitesKey, Type: TypeInt, Default: "1", min: 1,
		Doc: "Sites that must hold a record before consumers see it and acks=all is answered. A site is what broker.rack has before its first slash."},
	{Name: "preallocate", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "The log's space is always prepared."},
	{Name: "remote.log.copy.disable", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "There is no remote storage."},
	{Name: "remote.log.delete.on.disable", Type: TypeBool, Default: "false", NoEffect: true,
		Doc: "There is no remote storage."},
	{Name: "remote.storage.enable", Type: TypeBool, Default: "false", oneOf: falseOnly, why: whyLocal,
		Doc: "Whether old records go to a remote storage. Differs from Kafka: only false."},
	{Name: RestoreKey, Type: TypeString,
		Doc: "The backup that dyno restore is writing into the topic, which nobody else reads or writes until it is done. Only dyno restore sets it."},
	{Name: "retention.bytes", Broker: "log.retention.bytes", Type: TypeLong, Default: "-1", min: math.MinInt64,
		Doc: "Bytes a partition may hold before its oldest records go; -1 for no limit."},
	{Name: "retention.ms", Broker: "log.retention.ms", Type: TypeLong, Default: "604800000", min: -1,
		Doc: "Milliseconds a record is kept at least; -1 for ever."},
	{Name: "segment.bytes", Broker: "log.segment.bytes", Type: TypeInt, Default: "1073741824", min: 1 << 20,
		Doc: "Bytes of one file of a partition: what retention deletes at a time."},
	{Name: "segment.index.bytes", Type: TypeInt, Default: "10485760", min: 4, NoEffect: true,
		Doc: "An index grows with its file."},
	{Name: "segment.jitter.ms", Type: TypeLong, Default: "0", NoEffect: true,
		Doc: "Files of different partitions do not end at the same time."},
	{Name: "segment.ms", Broker: "log.roll.ms", Type: TypeLong, Default: "604800000", min: 1,
		Doc: "Milliseconds from the first to the last record of one file of a partition: how much longer than retention.ms a record may stay. Less than 30000 counts as that."},
	{Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", Type: TypeBool, Default: "false", oneOf: falseOnly, why: whyClean,
		Doc: "Differs from Kafka: only false; a replica that lacks committed records is never elected."},
}

// brokerKeys is sorted by name. Differs from Kafka: auto.create.topics.enable,
// num.partitions and default.replication.factor may change at run time.
var brokerKeys = []Key{
	{Name: "auto.create.topics.enable", Type: TypeBool, Default: "true", Doc: "Whether asking for a topic's metadata may create it."},
	{Name: AutoRebalanceKey, Type: TypeBool, Default: "true", Doc: "Whether the cluster gives a node that joins its part by itself, and others what one holds that is gone."},
	{Name: GoneKey, Type: TypeLong, Default: "1800000", min: 1000, Doc: "Milliseconds after which a node that does not answer counts as gone."},
	{Name: "broker.id", Type: TypeInt, Default: "-1", ReadOnly: true, Doc: "The node's id."},
	{Name: "broker.rack", Type: TypeString, ReadOnly: true, Doc: "The node's rack."},
	{Name: "compression.gzip.level", Type: TypeInt, Default: "-1", oneOf: gzipLevels, min: -1, Doc: "Default of the topic config of that name."},
	{Name: "compression.lz4.level", Type: TypeInt, Default: "9", min: 1, max: 17, Doc: "Default of the topic config of that name."},
	{Name: "compression.type", Type: TypeString, Default: "producer", oneOf: codecs, Doc: "Default of the topic config of that name."},
	{Name: "compression.zstd.level", Type: TypeInt, Default: "3", min: -131072, max: 22, Doc: "Default of the topic config of that name."},
	{Name: "default.replication.factor", Type: TypeInt, Default: "1", min: 1, Doc: "Replicas of topics that do not say."},
	{Name: "follower.replication.throttled.rate", Type: TypeLong, Default: longMax, NoEffect: true, Doc: "Each node limits what it sends to replicas that are behind."},
	{Name: "group.consumer.heartbeat.interval.ms", Type: TypeInt, Default: "5000", ReadOnly: true, min: 1, Doc: "How often members by the consumer protocol send a heartbeat."},
	{Name: "group.consumer.session.timeout.ms", Type: TypeInt, Default: "45000", ReadOnly: true, min: 1, Doc: "After how long without a heartbeat they are taken out."},
	{Name: "group.initial.rebalance.delay.ms", Type: TypeInt, Default: "1000", ReadOnly: true, Doc: "How long the first member of an empty group waits for others."},
	{Name: "group.max.session.timeout.ms", Type: TypeInt, Default: "1800000", ReadOnly: true, min: 1, Doc: "The longest session that a member may ask for."},
	{Name: "group.max.size", Type: TypeInt, Default: "10000", ReadOnly: true, min: 1, Doc: "Most members of one group."},
	{Name: "group.min.session.timeout.ms", Type: TypeInt, Default: "6000", ReadOnly: true, min: 1, Doc: "The shortest session that a member may ask for."},
	{Name: "leader.replication.throttled.rate", Type: TypeLong, Default: longMax, NoEffect: true, Doc: "Each node limits what it sends to replicas that are behind."},
	{Name: "log.cleanup.policy", Type: TypeList, Default: "delete", oneOf: deleteOnly, why: whyDelete, Doc: "Default of cleanup.policy."},
	{Name: "log.message.timestamp.after.max.ms", Type: TypeLong, Default: "3600000",
		Doc: "Default of message.timestamp.after.max.ms."},
	{Name: "log.message.timestamp.before.max.ms", Type: TypeLong, Default: longMax,
		Doc: "Default of message.timestamp.before.max.ms."},
	{Name: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime", oneOf: timeKinds, Doc: "Default of message.timestamp.type."},
	{Name: "log.retention.bytes", Type: TypeLong, Default: "-1", min: math.MinInt64, Doc: "Default of retention.bytes."},
	{Name: "log.retention.ms", Type: TypeLong, Default: "604800000", min: -1, Doc: "Default of retention.ms."},
	{Name: "log.roll.ms", Type: TypeLong, Default: "604800000", min: 1, Doc: "Default of segment.ms."},
	{Name: "log.segment.bytes", Type: TypeInt, Default: "1073741824", min: 1 << 20, Doc: "Default of segment.bytes."},
	{Name: "message.max.bytes", Type: TypeInt, Default: "1048588", batch: true, Doc: "Default of max.message.bytes."},
	{Name: MinInsyncKey, Type: TypeInt, Default: "0", Doc: "Default of the topic config of that name; 0 is the majority of the replicas."},
	{Name: MinSitesKey, Type: TypeInt, Default: "1", min: 1, Doc: "Default of the topic config of that name."},
	{Name: "num.partitions", Type: TypeInt, Default: "1", min: 1, Doc: "Partitions of topics that do not say."},
	{Name: "offset.metadata.max.bytes", Type: TypeInt, Default: "4096", ReadOnly: true, Doc: "What a consumer may write beside an offset."},
	{Name: "offsets.retention.minutes", Type: TypeInt, Default: "10080", ReadOnly: true, min: 1, Doc: "How long offsets are kept after the last member left."},
	{Name: "offsets.topic.num.partitions", Type: TypeInt, Default: "50", ReadOnly: true, min: 1, Doc: "Partitions over which the coordinators of groups are spread, once the first group is made."},
	{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: TypeLong, Default: longMax, NoEffect: true, Doc: "A node has one directory."},
	{Name: "unclean.leader.election.enable", Type: TypeBool, Default: "false", oneOf: falseOnly, why: whyClean, Doc: "Only false, see the topic config."},
}
