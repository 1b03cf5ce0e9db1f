package multiraft

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/internal/iosched"
	"dyno/wal"
)

// Log is the subset of *wal.Log that the manager uses. Package wal documents the methods. A Log must be safe for
// concurrent use.
type Log interface {
	Submit(a *wal.Append) error
	Read(stream, lo, hi uint64, maxBytes int64) ([]wal.Record, error)
	Term(stream, index uint64) (uint64, error)
	Info(stream uint64) (wal.Info, bool)
	// Full reports whether the disk has no space for a new segment. Appends can then use only the log's reserved space.
	Full() bool
	// Stalled returns how long the current write or sync has been running, or 0 if there is none.
	Stalled() time.Duration
}

// Cold stores the older entries of one group, which were moved out of the WAL that all groups share. It must be safe
// for concurrent use. Its methods may read from disk, so a call from a worker delays that worker.
type Cold interface {
	// First returns the index of the oldest stored entry, or 0 if there is none. The store has every entry from that
	// index up to the group's first entry in the WAL.
	First() ids.LogIndex
	// Term returns the term of entry i. The index i must be at least First()-1 and below the first index in the WAL.
	Term(i ids.LogIndex) (ids.Term, error)
	// Entries returns a non-empty prefix of [lo, hi) as KindEntry records. The prefix has at most maxBytes bytes,
	// unless it consists of a single entry. The caller owns the returned slice.
	Entries(lo, hi ids.LogIndex, maxBytes int64) ([]wal.Record, error)
}

// Config configures a Manager. A zero value selects the default given in the field's comment.
type Config struct {
	Node ids.NodeID // required
	Log  Log        // required; the caller closes it after closing the manager
	// Transport connects to the other nodes. It is nil in a single-node cluster. The manager starts it, and the caller
	// closes it after closing the manager.
	Transport transport.Transport
	Listener  events.Listener // default events.Discard
	Witness   Witness         // may be nil
	// AwaitsCommits reports whether readers on a node wait for the commits of its followers. If not, those followers
	// may learn of a commit up to one tick later. It needs SendBytesMax, must not block, and may be nil.
	AwaitsCommits func(ids.NodeID) bool
	// Floor, if set, returns true for a group whose replica may have forgotten votes and acknowledged entries.
	Floor func(ids.GroupID) (Floor, bool)

	// Workers is the number of worker goroutines. The default is half of GOMAXPROCS, clamped to the range 1 to 16. The
	// default is low because each worker costs one wake-up per sync, and the workers are not a broker's bottleneck.
	Workers int
	Tick    time.Duration // length of one Raft tick; default 20 ms
	// Poll, if set, makes workers poll their mailboxes at this interval instead of being woken. It exists for an
	// experiment; see poll.go.
	Poll time.Duration
	// Replica holds the size limits and timeouts that are copied into the configuration of every group's replica.
	Replica replica.Config
	// TailBytes limits the total size of all groups' entries that are cached in memory. The default is 64 MiB.
	TailBytes int64
	// MailboxBytesMax limits the bytes that are queued for one worker. It applies separately to proposals and to peer
	// messages. Beyond the limit, proposals fail with ErrOverloaded and messages are dropped. Control messages, such as
	// heartbeats, can exceed the limit by an eighth. The default is 64 MiB.
	MailboxBytesMax int64
	// ProposalBytesMax replaces MailboxBytesMax for proposals if it is larger.
	ProposalBytesMax int64
	// DrainBytesMax limits the bytes that all workers together add to the log per loop iteration. Each worker gets an
	// equal share and can exceed it by at most one proposal or message. The limit applies separately to proposals and
	// to entries from peers. DrainBytesMax plus the bytes queued inside the log must fit into the log's reserved space,
	// because a worker checks for a full disk only once per iteration. Zero means no limit.
	DrainBytesMax int64
	// QueueBytesMax is the size of the appends in flight from which workers accept no entries; see logqueue.go.
	// It needs DrainBytesMax, and the log's queue should hold twice DrainBytesMax more. Zero means no limit.
	QueueBytesMax int64
	// EntryRate returns how many entries per second the workers may accept, or +Inf for no limit. Proposals and appends
	// wait for their turn. EntryRate needs DrainBytesMax, must not block, and may be nil.
	EntryRate func() float64
	// RefusesEntries reports whether the log can take no further entries for a long time. All groups except the
	// metadata group then behave as on a full disk. RefusesEntries must not block, and may be nil.
	RefusesEntries func() bool
	// SpareBytes returns how many more bytes may be appended on a full disk, without using the space that is needed to
	// free the disk. It is called only while the log is full, and must be safe for concurrent use. The default returns
	// 0. See "Full disk" in the package documentation.
	SpareBytes func() int64
	// HeldBytes returns the part of SpareBytes that is held back for the groups with Spec.FreesSpace. It is called like
	// SpareBytes, and the default returns 0.
	HeldBytes func() int64
	// ReadAheadBytesMax limits the total size of a worker's read-ahead buffers. Above this limit, the worker reads only
	// entries that Raft is already waiting for. The default is 32 MiB.
	ReadAheadBytesMax int64
	// SendBytesMax limits the unacknowledged bytes that a worker sends to all peers together, and the uncommitted bytes
	// of its groups; see flowcontrol.go. Entries from the disk use the rest of MailboxBytesMax, which the peers should
	// have too, so the value should be about half of MailboxBytesMax. 0 means no limit.
	SendBytesMax int64
	// EntryBytesMax limits the size of one proposal's data. It must be below the log's maximum record size. The default
	// is 32 MiB.
	EntryBytesMax int
	// AdmitOversize reports whether the log has room for an entry that exceeds EntryBytesMax: a leader's entry, or a
	// proposal with Reserve. If not, the entry is dropped. If AdmitOversize is nil, a leader's entry stops its replica.
	AdmitOversize func(bytes int) bool
	// CatchUpBytesPerSecond limits the rate at which this node sends data to replicas that are catching up (see
	// catchupthrottle.go). Zero means no limit. The limit applies to all entries that are no longer in memory, so a
	// replica never catches up if the limit is below the clients' write rate.
	CatchUpBytesPerSecond int64
	// Scheduler paces the appends of replicas that catch up; see backlog.go. It should be the log's scheduler, and may
	// be nil.
	Scheduler *iosched.Scheduler
	// Clock is a monotonic clock with an arbitrary origin. It must be safe for concurrent use. The default is the
	// monotonic clock of package time, which stops while the machine is suspended.
	Clock func() time.Duration
	// NowMS returns the wall-clock time in milliseconds. It is passed to StateMachine.Stamp and sent to the other
	// nodes. It must be safe for concurrent use. The default is based on time.Now.
	NowMS func() int64
}

func (c *Config) setDefaults() {
	if c.Listener == nil {
		c.Listener = events.Discard
	}
	c.Workers = cmp.Or(c.Workers, DefaultWorkers())
	if c.SpareBytes == nil {
		c.SpareBytes = func() int64 { return 0 }
	}
	if c.HeldBytes == nil {
		c.HeldBytes = func() int64 { return 0 }
	}
	c.ReadAheadBytesMax = cmp.Or(c.ReadAheadBytesMax, aheadBytesMax)
	c.Tick = cmp.Or(c.Tick, TickDefault)
	c.TailBytes = cmp.Or(c.TailBytes, 64<<20)
	c.MailboxBytesMax = cmp.Or(c.MailboxBytesMax, 64<<20)
	c.EntryBytesMax = cmp.Or(c.EntryBytesMax, 32<<20)
	if c.Clock == nil {
		start := time.Now()
		c.Clock = func() time.Duration { return time.Since(start) }
	}
	if c.EntryRate == nil {
		c.EntryRate = func() float64 { return math.Inf(1) }
	}
	if c.RefusesEntries == nil {
		c.RefusesEntries = func() bool { return false }
	}
	if c.NowMS == nil {
		c.NowMS = func() int64 { return time.Now().UnixMilli() }
	}
}

const workersMax = 16

// DefaultWorkers returns the default of Config.Workers.
func DefaultWorkers() int { return min(max(1, runtime.GOMAXPROCS(0)/2), workersMax) }

// TickDefault is the default length of a tick, Raft's unit of time.
const TickDefault = 20 * time.Millisecond

func (c *Config) validate() error {
	switch {
	case c.Node <= 0:
		return fmt.Errorf("node id %d is invalid", c.Node)
	case c.Log == nil:
		return errors.New("Config.Log is required")
	case c.Workers < 1 || c.Workers > 1024:
		return fmt.Errorf("worker count %d is outside [1, 1024]", c.Workers)
	case c.Tick < time.Millisecond:
		return fmt.Errorf("tick interval %v is below the minimum of 1ms", c.Tick)
	case c.Poll < 0:
		return fmt.Errorf("poll interval %v is negative", c.Poll)
	}
	negative := c.TailBytes < 0 || c.DrainBytesMax < 0 || c.CatchUpBytesPerSecond < 0
	if negative || c.MailboxBytesMax < 1 || c.EntryBytesMax < 1 {
		return fmt.Errorf("invalid limits: TailBytes (%d), DrainBytesMax (%d) and CatchUpBytesPerSecond (%d) "+
			"must not be negative; MailboxBytesMax (%d) and EntryBytesMax (%d) must be positive",
			c.TailBytes, c.DrainBytesMax, c.CatchUpBytesPerSecond, c.MailboxBytesMax, c.EntryBytesMax)
	}
	return nil
}

// Member is one replica of a group and the node that hosts it.
type Member struct {
	Replica ids.ReplicaID
	Node    ids.NodeID
	Learner bool
}

// Spec holds the parameters for opening one group on this node. The manager does not persist a Spec, so the caller
// builds it from the metadata for each Open. Members must be the membership as of the state machine's applied index.
type Spec struct {
	Group   ids.GroupID
	Replica ids.ReplicaID // id of this node's replica
	Members []Member
	// Conf, if set, is the membership that was stored with the state machine's state. Members is then used only to map
	// replicas to nodes.
	Conf *replica.Members
	// Since is the first replica id that was assigned at the group's last forced recovery (see Group.Renew). Term is a
	// term that the group is known to have reached. See replica.Config.
	Since ids.ReplicaID
	Term  ids.Term
	// VotePromise is passed on as replica.Config.VotePromise and is measured by Config.Clock. All nodes must always use
	// the same value. Zero disables leases.
	VotePromise time.Duration
	Sites       replica.Sites // how many sites must store an entry; see Group.SetSites
	Cold        Cold          // store of the older entries; nil if the WAL has all entries
	// Heads supplies the entries to replay when the group is opened, so that they need not be read from disk. It
	// returns KindEntry records for a prefix of [lo, hi), with Data truncated to the part that StateMachine.Apply
	// reads. If Heads returns no records, the entries are read from the log. If Heads is nil, Raft replays the log.
	Heads func(lo, hi ids.LogIndex) []wal.Record
	// HeadBytes, if set, is the number of bytes at the start of an entry that StateMachine.Apply reads. Apply may then
	// get shortened entries at any time; see entryheads.go.
	HeadBytes int
	// Unreadable is called if entries cannot be read for a peer that is catching up. If it returns true, the replica
	// keeps running, and Raft asks for the entries again later. If it returns false or is nil, the replica stops. It
	// runs on the worker and must not block.
	Unreadable func(error) bool
	// Snapshots creates and installs snapshots for replicas that need entries that the leader has deleted. If it is
	// nil, such replicas never catch up.
	Snapshots Snapshots
	// Essential lets the group append entries on a full disk, as long as Config.SpareBytes allows it. It also
	// gives the group's proposals an eighth more room in a full mailbox.
	Essential bool
	// FreesSpace, if set, reports whether the group's leader frees disk space by appending entries. It must not block.
	FreesSpace func() bool
}

// Snapshots creates and installs the snapshots of one group.
type Snapshots interface {
	// Take returns a snapshot of the applied state; see replica.Config.Take. It is called on the worker and must not
	// block.
	Take() (replica.Snapshot, error)
	// Install makes a snapshot from a peer durable. Afterwards the Cold store ends at the snapshot's index, and a
	// restart recovers the snapshot's state. Install may block, and the group is paused until it returns. The manager
	// retries the call after replica.ErrDiskFull and gives up after replica.ErrStopped. Any other error stops the
	// group.
	Install(s replica.Snapshot) error
}

// ErrExists means the group is already open on this node with a different replica id.
var ErrExists = errors.New("group is open as another replica")

// ErrTooLarge means a proposal exceeds EntryBytesMax.
var ErrTooLarge = errors.New("entry too large")

// ErrNoGroup means the group is not open on this node.
var ErrNoGroup = errors.New("no such group")
