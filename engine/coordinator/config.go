package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"time"
	"unicode/utf16"

	"dyno/engine/ids"
)

// Topic is where groups are kept.
const Topic = "__consumer_offsets"

// Config of a Shard. All fields are required, but for Own and Migrates.
type Config struct {
	Log Log
	// Settings are read with each request: brokers can be told new ones at run time.
	Settings func() Settings
	// Own puts in place what one group has of its own; may be nil.
	Own func(group string, of *Settings)
	// Migrates reports whether a group may have members of both protocols. An older dyno cannot read the records of
	// such a group. Nil means no.
	Migrates func() bool
	// Topics finds a topic by name, as this node sees it now.
	Topics func(name string) (TopicInfo, bool)
	// Refresh makes Topics complete as of the call: it waits until this node knows every committed change of them.
	Refresh func(ctx context.Context) error
	// Names lists all topics that a regular expression may mean.
	Names func() []string
	// Version changes with whatever Topics and Names tell.
	Version func() uint64
	// NowMS is the wall clock, for what is written down; waits go by the monotonic one. PastMS is the
	// time that has passed for certain, by which offsets expire; false where it is not known.
	NowMS  func() int64
	PastMS func() (int64, bool)
	// Barrier has what an earlier shard of the same term handed to the log come into it first.
	Barrier bool
	// NewID gives a name that no member ever had.
	NewID  func() string
	Logger *slog.Logger
}

// TopicInfo is what a group needs to know of a topic.
type TopicInfo struct {
	ID         ids.TopicID
	Partitions int
}

// Settings are the broker configs that groups obey.
type Settings struct {
	SessionMin, SessionMax time.Duration // group.min.session.timeout.ms, group.max.session.timeout.ms
	// InitialDelay is how long the first member of an empty group waits for others:
	// group.initial.rebalance.delay.ms.
	InitialDelay     time.Duration
	MembersMax       int           // group.max.size
	MetadataBytesMax int           // offset.metadata.max.bytes
	Retention        time.Duration // offsets.retention.minutes

	// Of the consumer protocol: group.consumer.session.timeout.ms, group.consumer.heartbeat.interval.ms.
	ConsumerSession, HeartbeatInterval time.Duration
}

// settings are those of one group.
func (c *Config) settings(group string) Settings {
	set := c.Settings()
	if c.Own != nil {
		c.Own(group, &set)
	}
	return set
}

// Log is the partition that keeps a shard's records.
type Log interface {
	// Append hands one record batch over, which is the log's from then on. Batches come into the
	// log in the order of the calls. done is called once unless there is an error, on a goroutine
	// that must not be held up: with nil once a majority has the batch on its disks. After an
	// error the batch may still come into the log.
	Append(batch []byte, done func(base ids.Offset, err error)) error
	// Read gives committed batches from an offset on, one at least unless there is none.
	Read(from ids.Offset) ([][]byte, error)
	// Bounds makes sure that this node leads and gives the first offset, and the one after the
	// last that is committed.
	Bounds(ctx context.Context) (start, end ids.Offset, err error)
	// Cut has the log forget what lies before an offset.
	Cut(ctx context.Context, before ids.Offset) error
}

// ErrLost says that another node coordinates the group, or soon will.
var ErrLost = errors.New("this node does not coordinate the group")

// ErrLoading says that a shard still reads its log.
var ErrLoading = errors.New("the group's coordinator reads its log")

// PartitionOf is the partition, of so many, that keeps a group. Source: Kafka's
// GroupCoordinatorService.partitionFor, which takes Java's hash of a string.
func PartitionOf(group string, partitions int) ids.Partition {
	var hash int32
	for _, unit := range utf16.Encode([]rune(group)) {
		hash = 31*hash + int32(unit)
	}
	if hash < 0 {
		hash = max(-hash, 0) // the smallest one has no opposite
	}
	return ids.Partition(int(hash) % partitions)
}

// Client is who sends a request.
type Client struct{ ID, Host string }
