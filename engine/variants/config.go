package variants

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Lock selects the lock that a Produce request acquires before it is proposed to Raft.
type Lock string

const (
	LockNone Lock = ""
	// LockRead is a node-wide RWMutex that is read-locked while a request is proposed to Raft.
	LockRead Lock = "read"
	// LockReadWriter is like LockRead, but a goroutine also acquires the write lock once per WriterEvery interval.
	LockReadWriter Lock = "read-writer"
	// LockMutex is a node-wide Mutex that is held while a request is proposed to Raft.
	LockMutex Lock = "mutex"
	// LockExclusive is a node-wide Mutex that is held until the request completes, including the durable write.
	LockExclusive Lock = "exclusive"
	// LockPartition is like LockExclusive but uses one Mutex per partition. The Mutex is held from the time a request
	// is proposed to Raft until it is committed.
	LockPartition Lock = "partition"
)

// Batch selects how Produce requests are grouped into Raft proposals.
type Batch string

const (
	BatchNatural Batch = ""       // requests that arrive while the log is busy form the next Raft proposal
	BatchSingle  Batch = "single" // each request is a separate Raft proposal
	// BatchTimer buffers a partition's requests until their number reaches TimerEntries or the oldest request has
	// waited for WindowWait. It then proposes the requests together.
	BatchTimer Batch = "timer"
	// BatchWindow is like BatchTimer but does not limit the number of requests, so each request waits until the timer
	// fires.
	BatchWindow Batch = "window"
)

// Poll selects when a Raft worker goroutine reads its queue of pending work (its mailbox).
type Poll string

const (
	PollNone Poll = ""     // the Raft worker reads its queue as soon as work arrives
	Poll10ms Poll = "10ms" // the Raft worker reads its queue once per PollEvery interval
)

// Sync selects how many log entries are made durable by one disk sync.
type Sync string

const (
	SyncGroup Sync = ""     // all entries that arrived while the disk was busy share one sync
	SyncEach  Sync = "each" // each entry gets its own disk sync
)

// These parameters match an earlier Kafka-compatible broker, whose design the variants reproduce.
const (
	WriterEvery  = 10 * time.Millisecond
	PollEvery    = 10 * time.Millisecond
	WindowWait   = 100 * time.Millisecond
	TimerEntries = 100
)

// SyncWaitMax is the largest allowed Config.SyncWait. It is below the time after which the log counts as stalled (1 s),
// and below the election timeout (600 ms).
const SyncWaitMax = 500 * time.Millisecond

// Config selects a deliberately slow variant of the produce path. The zero value selects the production path.
type Config struct {
	// OnlyToMeasure confirms that the node runs only for a benchmark. Unless it is set, all other fields must be zero.
	OnlyToMeasure bool
	Lock          Lock
	Batch         Batch
	Poll          Poll
	Sync          Sync
	Nested        bool // delay each response until an extra entry is committed in the metadata Raft group
	// SyncWait is a delay added to each sync of the log to simulate a slower disk.
	SyncWait time.Duration
}

// ErrRefused means that a Config selects an unknown variant, or selects a variant without setting OnlyToMeasure.
var ErrRefused = errors.New("experiment refused")

// Shipped reports whether c selects the production produce path rather than an experimental variant.
func (c Config) Shipped() bool {
	c.OnlyToMeasure = false
	return c == Config{}
}

// Check returns an error that wraps ErrRefused if c is invalid.
func (c Config) Check() error {
	for _, s := range []struct {
		name, value string
		known       []string
	}{
		{"lock", string(c.Lock),
			toStrings(LockNone, LockRead, LockReadWriter, LockMutex, LockExclusive, LockPartition)},
		{"batch", string(c.Batch), toStrings(BatchNatural, BatchSingle, BatchTimer, BatchWindow)},
		{"poll", string(c.Poll), toStrings(PollNone, Poll10ms)},
		{"sync", string(c.Sync), toStrings(SyncGroup, SyncEach)},
	} {
		if !slices.Contains(s.known, s.value) {
			return fmt.Errorf("%w: %s %q: want one of %q", ErrRefused, s.name, s.value, s.known[1:])
		}
	}
	if c.SyncWait < 0 || c.SyncWait > SyncWaitMax {
		return fmt.Errorf("%w: sync wait %v: want between 0 and %v", ErrRefused, c.SyncWait, SyncWaitMax)
	}
	if !c.Shipped() && !c.OnlyToMeasure {
		return fmt.Errorf("%w: these settings deliberately slow the node down; "+
			"enable them only for benchmarks, with only_to_measure: true", ErrRefused)
	}
	return nil
}

func toStrings[T ~string](list ...T) []string {
	out := make([]string, len(list))
	for i, w := range list {
		out[i] = string(w)
	}
	return out
}

// PollInterval returns how often a Raft worker polls for work, as a value for multiraft.Config.Poll.
func (c Config) PollInterval() time.Duration {
	if c.Poll == Poll10ms {
		return PollEvery
	}
	return 0
}
