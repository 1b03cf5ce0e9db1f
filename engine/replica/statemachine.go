package replica

import (
	"errors"

	"dyno/engine/ids"
	"dyno/internal/stages"
)

// Entry is one entry of a replicated log, as passed to a state machine. Data is empty for Raft's internal entries (a
// new leader's first entry and membership changes), which still advance the applied index.
type Entry struct {
	Index ids.LogIndex
	Term  ids.Term
	Data  []byte // shared with the log and its readers; must not be modified
}

// Wait selects when a proposal's waiter is notified.
type Wait uint8

const (
	WaitNone    Wait = iota // never notify; the proposal has no waiter
	WaitDurable             // notify when the entry is durable in this replica's log
	WaitCommit              // notify when the entry is committed, locally durable and applied
)

// Proposal is a request to append one entry. Propose takes ownership of Data, which becomes the log entry without being
// copied.
type Proposal struct {
	Data   []byte
	Waiter Waiter // receives the outcome; nil if Wait is WaitNone
	Wait   Wait   // shares a word with Reserve and Shown, because each produced batch allocates a Proposal
	// Reserve allows the entry to use the log's reserved space when the disk is full. Set it for deletions, for
	// retention, and for entries that a node must commit during startup. Such entries must be few and small, so that
	// they do not exhaust the reserved space.
	Reserve bool
	// Shown, if true, delays the notification of a WaitCommit waiter until readers can see the entry (minsites.go).
	Shown bool
	// Copies is the number of voters that must have stored the entry durably before a WaitCommit waiter is notified. It
	// matters only if it exceeds a majority; see minisrwait.go.
	Copies int
	// Trace is set if the proposal belongs to a sampled request. The replica only passes it on in Output.Traces.
	Trace *stages.Trace

	// The replica sets Index and Term before it calls the waiter.
	Index ids.LogIndex
	Term  ids.Term
}

// Waiter receives the outcome of one proposal. Proposed is called once, by the group's worker, and must not block. A
// nil error means that the condition that Proposal.Wait selects is met. After ErrNotLeader, ErrStopped or a log failure
// the outcome is unknown: the entry may still be committed later.
type Waiter interface{ Proposed(p *Proposal, err error) }

// StateMachine is the state that a group replicates. The group's worker calls one method at a time, not always on the
// same goroutine. The methods must not block or do I/O.
type StateMachine interface {
	// Stamp validates p and fills in the base offset and leader epoch in p.Data, before p is appended to the log. It is
	// called only while this replica is the leader in the given term. The validation must take into account all
	// proposals that Stamp has accepted but that are not yet applied. nowMS is the wall-clock time in milliseconds. An
	// error rejects p and is passed to its waiter, with these exceptions:
	//   - ErrParked means that the state machine keeps p and notifies the waiter itself.
	//   - ErrAgain means that p duplicates an applied entry. The waiter succeeds once p.Copies voters have the entry.
	//   - An error wrapped by Unconfirmed is reported only after a majority has confirmed that this replica leads.
	Stamp(term ids.Term, nowMS int64, p *Proposal) error
	// Unstamp rolls back the last n proposals that Stamp accepted. It is called if they could not be appended.
	Unstamp(n int)
	// Lead is called when this replica is the leader in the given term and has applied the first entry of that term.
	// Stamp may be called from then on. Follow is called when the replica stops leading. Follow must roll back all
	// unapplied proposals that Stamp accepted. Follow must also report ErrNotLeader to the waiter of each proposal for
	// which Stamp returned ErrParked.
	Lead(term ids.Term)
	Follow()
	// Apply applies committed entries in order and without gaps. The slice is reused after the call; each entry's Data
	// is shared and remains valid. An error is fatal: the group stops and is reported as damaged.
	Apply(entries []Entry) error
	// Applied returns the index of the last applied entry. New also calls it once, before a worker owns the group.
	Applied() ids.LogIndex
	// Restore replaces the state machine's whole state with the state from a snapshot that is already durable.
	// Afterwards Applied must return at least the snapshot's index. An error is fatal for the group.
	Restore(state []byte) error
}

// Snapshot is the state that a leader sends when a follower needs entries that the leader has deleted. Restoring the
// snapshot and then applying the entries after Index gives the same result as applying the whole log. State is allowed
// to reflect entries after Index, provided that applying these entries again has no effect.
type Snapshot struct {
	Index ids.LogIndex // index of the last entry that the snapshot covers
	Term  ids.Term     // term of the entry at Index
	State []byte
	// Members is the membership that was sent with the snapshot. It is set only on the receiver.
	Members Members
}

var (
	// ErrNotLeader is returned for a proposal or read that only the leader can serve. A *NotLeaderError matches it with
	// errors.Is and carries the leader's id, if known.
	ErrNotLeader = errors.New("not the leader of the group")
	// ErrParked is returned by StateMachine.Stamp if the state machine keeps the proposal and notifies the waiter
	// itself.
	ErrParked = errors.New("proposal parked by the state machine")
	// ErrAgain is returned by StateMachine.Stamp if the proposal duplicates an applied entry.
	ErrAgain = errors.New("proposal already applied")
	// ErrOverloaded means a queue or the uncommitted log is full. The caller may retry.
	ErrOverloaded = errors.New("overloaded")
	// ErrDropped means Raft rejected the proposal because there is no leader or a limit was reached.
	ErrDropped = errors.New("proposal dropped")
	// ErrStopped means the group or node is shutting down.
	ErrStopped = errors.New("group stopped")
	// ErrDamaged means the group lost its log or failed to apply an entry.
	ErrDamaged = errors.New("group damaged")
	// ErrTimeout means the operation timed out. Its outcome is unknown.
	ErrTimeout = errors.New("timed out")
	// ErrCompacted means the requested entries were truncated from the front of the log.
	ErrCompacted = errors.New("entries compacted")
	// ErrDiskFull means the log has no space for new records.
	ErrDiskFull = errors.New("disk full")
)

// NotLeaderError is an ErrNotLeader that carries the leader's id. The id is 0 if the leader is unknown.
type NotLeaderError struct{ Leader ids.ReplicaID }

func (e *NotLeaderError) Error() string { return ErrNotLeader.Error() }

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }
