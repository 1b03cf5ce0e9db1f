package replica

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// Config configures one Replica. A zero value selects the default given in the field's comment.
type Config struct {
	Group ids.GroupID   // required
	ID    ids.ReplicaID // required
	// Voters and Learners are the members of the group as of the state machine's applied index. They are not read from
	// the log; the caller takes them from the metadata.
	Voters   []ids.ReplicaID
	Learners []ids.ReplicaID
	// Members, if set, overrides Voters and Learners. It is the membership that was saved with the state machine's
	// state, and it may come from a later log entry than that state. Membership changes up to the index Members.At are
	// therefore not applied again.
	Members *Members
	// Since is the first replica id that was assigned when an operator last forced the group to recover from a lost
	// majority (see forcedrecovery.go). Lower ids belong to former members. Since is 0 if recovery was never forced.
	Since ids.ReplicaID
	// Term is a term that the group is known to have reached. If the stored term is lower, the replica starts at Term.
	Term ids.Term
	// Floor is set if the log may have lost acknowledged entries, and is the end of a log that has those entries. Until
	// its own log is as up to date, the replica does not lead, and votes only for candidates that have reached Floor.
	Floor LogEnd

	ElectionTicks  int // ticks without a leader before an election; default 30
	HeartbeatTicks int // ticks between heartbeats; default 5

	// QuietTicks is how many ticks a group must be idle before it stops its ticks and heartbeats ("goes quiet"; see
	// idlegroup.go). If QuietTicks is 0, heartbeats never stop. Otherwise the caller must report failed nodes with
	// PeerDown.
	QuietTicks int

	MessageBytesMax     int64 // maximum total size of the entries in one message; default 256 KiB
	InflightMessagesMax int   // limit on unacknowledged appends to one peer; default 256
	InflightBytesMax    int64 // limit on unacknowledged bytes to one peer; default 8 MiB
	// UncommittedBytesMax limits the bytes that a leader has proposed but not yet applied. Further proposals wait in
	// the queue. A single entry may exceed the limit. The default is 32 MiB.
	UncommittedBytesMax int64
	ApplyBytesMax       int64 // maximum total size of the entries in one Apply call; default 4 MiB
	// QueueBytesMax limits the total size of the proposals that wait for an election to end or for the uncommitted
	// bytes to fall below UncommittedBytesMax. Further proposals fail with ErrOverloaded. The default is 32 MiB.
	// Replica.LimitUncommitted can add to this room.
	QueueBytesMax int64
	ReadsMax      int // limit on pending ReadIndex calls; default 10,000
	// ProposeSeparately makes the replica pass each proposal to Raft in its own MsgProp. It exists for an experiment.
	ProposeSeparately bool

	// Replay supplies a prefix of the committed entries [lo, hi) for New to apply at startup. If Replay returns no
	// entries, Raft reads the remaining entries from the log. Each entry's Data may be truncated to the part that
	// StateMachine.Apply reads. If Replay is nil, Raft reads all entries from the log.
	Replay func(lo, hi ids.LogIndex) ([]raftpb.Entry, error)

	// Sites initially sets how many sites must store an entry before readers see it. SetSites changes the value later.
	Sites Sites

	// Take returns a snapshot of the state machine. The snapshot's index must be at least Log.First()-1. Take runs on
	// the goroutine that owns the replica and must not do I/O. If Take is nil, a follower can never catch up once the
	// entries that it needs have been deleted.
	Take func() (Snapshot, error)
	// SnapshotTicks is the number of ticks after which a leader resends the snapshots that peers have not acknowledged.
	// The default is 100.
	SnapshotTicks int

	// CatchUp limits the rate at which a leader sends snapshots and the entries that are no longer in memory. Nil means
	// no limit.
	CatchUp Limiter

	// VotePromise is how long a voter refuses to vote after it has responded to a leader's ReadIndex heartbeat. This
	// promise gives the leader a lease, under which it serves reads without contacting a majority; see lease.go. All
	// voters of a group must always use the same value. Zero disables leases.
	VotePromise time.Duration
	// Clock is a monotonic clock that keeps running while the host is suspended. It is required if VotePromise is set,
	// and is called on the goroutine that runs the replica.
	Clock func() time.Duration

	// ReadSeed makes ReadIndex contexts unique across restarts of this replica, so it must differ after each restart.
	// The start time is a suitable value.
	ReadSeed uint64
}

func (c *Config) setDefaults() {
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 30)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 5)
	c.MessageBytesMax = cmp.Or(c.MessageBytesMax, 256<<10)
	c.InflightMessagesMax = cmp.Or(c.InflightMessagesMax, 256)
	c.InflightBytesMax = cmp.Or(c.InflightBytesMax, 8<<20)
	c.UncommittedBytesMax = cmp.Or(c.UncommittedBytesMax, 32<<20)
	c.ApplyBytesMax = cmp.Or(c.ApplyBytesMax, 4<<20)
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, 32<<20)
	c.ReadsMax = cmp.Or(c.ReadsMax, 10_000)
	c.SnapshotTicks = cmp.Or(c.SnapshotTicks, 100)
}

func (c *Config) validate() error {
	switch {
	case c.Group == 0:
		return fmt.Errorf("group id 0 is invalid")
	case c.ID == 0:
		return fmt.Errorf("group %d: replica id 0 is invalid", c.Group)
	case len(c.Voters) == 0 && c.Members == nil:
		return fmt.Errorf("group %d: the configuration lists no voters", c.Group)
	case slices.Contains(c.Voters, 0) || slices.Contains(c.Learners, 0):
		return fmt.Errorf("group %d: members include the invalid replica id 0", c.Group)
	case c.HeartbeatTicks < 1 || c.ElectionTicks <= c.HeartbeatTicks:
		return fmt.Errorf("group %d: ElectionTicks (%d) must exceed HeartbeatTicks (%d), and both must be positive",
			c.Group, c.ElectionTicks, c.HeartbeatTicks)
	case c.MessageBytesMax < 1 || c.InflightBytesMax < c.MessageBytesMax || c.InflightMessagesMax < 1:
		return fmt.Errorf(
			"group %d: in-flight limits (%d messages, %d bytes) are too low for one full message of %d bytes",
			c.Group, c.InflightMessagesMax, c.InflightBytesMax, c.MessageBytesMax)
	case c.VotePromise < 0 || c.VotePromise > 0 && c.Clock == nil:
		return fmt.Errorf(
			"group %d: invalid VotePromise %v: it must not be negative, and a positive value requires a Clock", c.Group,
			c.VotePromise)
	case min(c.UncommittedBytesMax, c.ApplyBytesMax, c.QueueBytesMax) < 1 || c.ReadsMax < 1:
		return fmt.Errorf("group %d: UncommittedBytesMax, ApplyBytesMax, QueueBytesMax and ReadsMax must be positive",
			c.Group)
	}
	return nil
}
