package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"time"
	"unicode/utf16"

	"dyno/engine/ids"
)

// Topic is the internal topic that stores groups and their offsets.
const Topic = "__consumer_offsets"

// Config configures a Shard. All fields are required except Own, Migrates, Visible and the shares.
type Config struct {
	Log Log
	// Partition is the number of the log's partition, which the shard names when it reports a problem.
	Partition ids.Partition
	// OffsetMemory limits groups and their offsets, and MemberMemory limits members.
	OffsetMemory, MemberMemory Share
	// Settings returns the broker configs. It is called for each request, because they can change at run time.
	Settings func() Settings
	// Own modifies the broker-wide settings by applying the configs that are set on the named group. Own may be nil.
	Own func(group string, of *Settings)
	// Migrates reports whether a group may mix classic and consumer protocol members. An older dyno cannot read the
	// records of such a group. If Migrates is nil, groups may not mix protocols.
	Migrates func() bool
	// Topics looks up a topic by name in this node's copy of the cluster metadata.
	Topics func(name string) (TopicInfo, bool)
	// Refresh waits until the Topics function reflects every topic change that was committed before Refresh was called.
	Refresh func(ctx context.Context) error
	// Names lists the names of the topics that a subscription by regular expression may match.
	Names func() []string
	// Visible reports whether a client's regular expression may match a topic. If it is nil, all topics are visible.
	Visible func(c Client, topic string) bool
	// Version returns a number that changes whenever the results of the Topics, Names or Visible functions change.
	Version func() uint64
	// NowMS returns the wall clock time for stored timestamps. Timeouts use the monotonic clock instead. PastMS returns
	// a lower bound on the current time, or false if no bound is known. The shard uses PastMS to expire offsets.
	NowMS  func() int64
	PastMS func() (int64, bool)
	// Barrier makes the shard wait for all pending appends before it loads the log. Such appends can come from an
	// earlier Shard that was opened in the same leadership term.
	Barrier bool
	// NewID returns a unique member id.
	NewID  func() string
	Logger *slog.Logger
}

// TopicInfo is the topic metadata that the group coordinator needs.
type TopicInfo struct {
	ID         ids.TopicID
	Partitions int
}

// Settings holds the broker configs that apply to groups.
type Settings struct {
	SessionMin, SessionMax time.Duration // group.min.session.timeout.ms, group.max.session.timeout.ms
	// InitialDelay is how long the first member of an empty group waits for more members to join
	// (group.initial.rebalance.delay.ms).
	InitialDelay     time.Duration
	MembersMax       int           // group.max.size
	MetadataBytesMax int           // offset.metadata.max.bytes
	Retention        time.Duration // offsets.retention.minutes

	// These two fields hold group.consumer.session.timeout.ms and group.consumer.heartbeat.interval.ms, which apply to
	// the consumer protocol.
	ConsumerSession, HeartbeatInterval time.Duration
}

// settings returns the settings for one group, including its overrides.
func (c *Config) settings(group string) Settings {
	set := c.Settings()
	if c.Own != nil {
		c.Own(group, &set)
	}
	return set
}

// Log is the partition that stores a shard's records.
type Log interface {
	// Append submits one record batch and takes ownership of it. Batches are appended in call order. Unless Append
	// returns an error, it calls the done callback exactly once. The callback must not block. It receives a nil error
	// once a quorum has the batch on disk. If it receives an error, the batch may still be committed.
	Append(batch []byte, done func(base ids.Offset, err error)) error
	// Read returns committed batches, starting at the given offset. It returns at least one batch unless none exists.
	Read(from ids.Offset) ([][]byte, error)
	// Bounds confirms that this node is the leader. It returns the first offset and the offset after the last committed
	// record.
	Bounds(ctx context.Context) (start, end ids.Offset, err error)
	// Cut deletes all records whose offsets are below the given offset.
	Cut(ctx context.Context, before ids.Offset) error
}

// CompactedLog is a Log that the node can compact by key.
type CompactedLog interface {
	// Compacted reports whether compaction is on. The shard then does not rewrite the log itself.
	Compacted() bool
	// Horizon returns the offset below which the log has been compacted.
	Horizon() ids.Offset
}

// RevisedLog is a CompactedLog in which compaction also changes records without advancing the horizon.
type RevisedLog interface {
	// Revision increases whenever compaction changes a record.
	Revision() ids.LogIndex
	// PauseCompaction keeps compaction from submitting further changes until the result is called.
	PauseCompaction() (resume func())
}

// ErrLost means that another node coordinates the group, or soon will.
var ErrLost = errors.New("this node does not coordinate the group")

// ErrLoading means that the shard is still loading its groups and offsets from the log.
var ErrLoading = errors.New("the group coordinator is still loading")

// PartitionOf returns the partition that stores a group, given the partition count of Topic. Source: Kafka's
// GroupCoordinatorService.partitionFor, which uses Java's String.hashCode.
func PartitionOf(group string, partitions int) ids.Partition {
	var hash int32
	for _, unit := range utf16.Encode([]rune(group)) {
		hash = 31*hash + int32(unit)
	}
	if hash < 0 {
		hash = max(-hash, 0) // negating math.MinInt32 overflows
	}
	return ids.Partition(int(hash) % partitions)
}

// Client identifies the sender of a request.
type Client struct {
	ID, Host string
	User     string `json:",omitempty"` // empty unless the node checks ACLs
	Alias    string `json:",omitempty"` // a second name of the user, to which ACLs also apply
}
