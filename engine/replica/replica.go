package replica

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// State is a replica's role in its group.
type State uint8

const (
	Follower State = iota
	PreCandidate
	Candidate
	Leader
)

func (s State) String() string {
	return [...]string{"follower", "pre-candidate", "candidate", "leader"}[s]
}

// Role is what a replica is at one moment.
type Role struct {
	State  State
	Term   ids.Term
	Leader ids.ReplicaID // 0: unknown
}

// Stats count what happened since New.
type Stats struct {
	Proposals uint64 // MsgProps stepped
	Proposed  uint64 // entries in them
	Dropped   uint64 // entries Raft refused
	Overload  uint64 // proposals refused because the queue was full
	Reads     uint64 // ReadIndex attempts
	ReadsFull uint64 // ReadIndex calls refused: ReadsMax
	// LeaseReads are ReadIndex calls that a leader answered by its lease.
	LeaseReads uint64
	Snapshots  uint64 // installed here
}

// Replica is one member of one group. See the package comment for the duties of
// its owner, which is the only goroutine that may call its methods.
type Replica struct {
	cfg         Config
	node        *raft.RawNode
	store       *storage
	sm          StateMachine
	conf        raftpb.ConfState
	sole        bool // the only voter is this replica
	singleVoter singleVoter

	role         Role     // as observe last saw it
	transferring bool     // a leadership transfer is under way: Raft takes no proposals
	leadTerm     ids.Term // term of the last call of sm.Lead; 0 while it does not lead
	applied      ids.LogIndex
	commit       ids.LogIndex

	queue          waitQueue // wait for Lead or for room
	queueBytes     int64
	afterRefused   bool  // proposals come behind a refused one, see enqueue
	uncommitted    int64 // mirrors Raft's own count, see room
	stamped        []*Proposal
	props          []raftpb.Entry // scratch of propose, in step with stamped
	lastContact    lastContact    // when each peer last answered
	lastAck        lastAck
	quiet          bool                    // no ticks until something happens
	goingQuiet     bool                    // the next Process tells the members
	readWake       bool                    // awake only to read
	idle           int                     // ticks in which nothing was asked of this leader
	electionRetry  electionRetry           // campaigns after the leader seems to be gone
	unconfirmed    []*unconfirmedRejection // rejections that wait to be confirmed, see unconfirmed.go
	removalNotices []uint64                // candidates to tell that this replica was removed, see removed.go
	incoming       *installing             // a snapshot the owner installs; nothing else happens meanwhile
	durable        waitQueue               // WaitDurable, by index
	committed      waitQueue               // WaitCommit, by index
	awaitingCopies waitQueue               // committed and applied, waits for more copies
	awaitingLeader awaitingLeader          // refused proposals that wait for the new leader's name
	reads          reads
	lease          lease
	sites          Sites
	shown          ids.LogIndex // the state machine's readers see entries up to here

	newest raftpb.HardState // latest from Raft
	saved  raftpb.HardState // latest in Records

	entries []Entry // scratch of apply
	err     error   // sticky: damaged or stopped
	stats   Stats
}

// New makes the replica of cfg.ID on what log holds, or an empty one. It reads
// the log but writes nothing; a sole voter should Campaign next. Fails with
// ErrDamaged where log and state machine do not fit each other.
func New(cfg Config, log Log, sm StateMachine) (*Replica, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Replica{cfg: cfg, sm: sm, applied: sm.Applied(), shown: ShowAll}
	members := cfg.Members
	if members == nil {
		members = &Members{Voters: cfg.Voters, Learners: cfg.Learners}
	}
	r.conf = members.conf()
	r.store = &storage{log: log, conf: r.conf, confAt: members.At, take: cfg.Take, limiter: cfg.CatchUp, leads: r.raftLeads}
	if err := r.store.load(r.applied); err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.Group, err)
	}
	r.store.know(cfg.Term)
	if err := r.replay(); err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.Group, err)
	}
	r.setConf(r.conf, members.At)
	err := r.guard(func() (err error) {
		r.node, err = raft.NewRawNode(r.raftConfig())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.Group, err)
	}
	r.newest, r.saved = r.store.hard, r.store.hard
	r.reads.seed, r.reads.replica = cfg.ReadSeed, uint64(cfg.ID)
	r.observe()
	if cfg.Sites.Min > 1 {
		r.show(max(r.applied, r.commit)) // see sites.go: no more was known to be committed before it stopped
	}
	r.SetSites(cfg.Sites)
	r.promiseVote()
	return r, nil
}

func (r *Replica) raftConfig() *raft.Config {
	return &raft.Config{
		ID:                        uint64(r.cfg.ID),
		ElectionTick:              r.cfg.ElectionTicks,
		HeartbeatTick:             r.cfg.HeartbeatTicks,
		Storage:                   r.store,
		Applied:                   uint64(r.applied),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             uint64(r.cfg.MessageBytesMax),
		MaxCommittedSizePerReady:  uint64(r.cfg.ApplyBytesMax),
		MaxUncommittedEntriesSize: uint64(r.cfg.UncommittedBytesMax),
		MaxInflightMsgs:           r.cfg.InflightMessagesMax,
		MaxInflightBytes:          uint64(r.cfg.InflightBytesMax),
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		Logger:                    logger{},
	}
}

func raw(list []ids.ReplicaID) []uint64 {
	out := make([]uint64, len(list))
	for i, id := range list {
		out[i] = uint64(id)
	}
	return out
}

// Role is the replica's role as of the last Process.
func (r *Replica) Role() Role { return r.role }

// Err is why the replica takes nothing any more, nil while it works.
func (r *Replica) Err() error { return r.err }

// Commit and Applied are the commit and the applied index, both inclusive.
func (r *Replica) Commit() ids.LogIndex  { return r.commit }
func (r *Replica) Applied() ids.LogIndex { return r.applied }

// Sole says whether this replica is the only voter of its group.
func (r *Replica) Sole() bool { return r.sole }

// Stats gives a copy of the counters.
func (r *Replica) Stats() Stats { return r.stats }

// Pending counts proposals and reads without an answer.
func (r *Replica) Pending() int {
	return r.queue.len() + r.durable.len() + r.committed.len() + r.awaitingCopies.len() + r.awaitingLeader.len() + r.reads.len()
}

// NeedsTick says whether time matters to the replica: not to a leader that is its group's only
// member and sends no heartbeats; unless a read still waits for members that were removed, and
// has to be started again.
func (r *Replica) NeedsTick() bool {
	idle := r.quiet || r.alone() && r.role.State == Leader && len(r.reads.attempts) == 0
	return r.err == nil && r.incoming == nil && !idle
}

// alone says whether the group has no other member.
func (r *Replica) alone() bool { return r.sole && len(r.conf.Learners) == 0 }

// Tick passes one tick of time and says whether Process is due. Most ticks of most
// members change a counter and nothing else.
func (r *Replica) Tick() (due bool) {
	if r.err != nil || r.incoming != nil {
		return false
	}
	r.lastContact.now++
	r.retrySnapshots()
	if r.mayTick() {
		r.fail(r.guard(func() error { r.node.Tick(); return nil }))
	}
	r.tickElectionRetry()
	r.tickQuiet()
	r.reads.tick(2 * r.cfg.HeartbeatTicks)
	// Raft gives a transfer up without a Ready.
	return r.err != nil || r.goingQuiet || r.transferring || r.alone() || r.Pending() > 0 || r.node.HasReady()
}

// Step takes a message of a peer. Messages Raft does not want are ignored, as
// are all while a snapshot is installed (they come again), or while the replica is its group's
// only member.
func (r *Replica) Step(m *raftpb.Message) {
	if r.err != nil || r.singleVoter.on || r.incoming != nil || raft.IsLocalMsg(m.Type) {
		return
	}
	r.lastAck.received(m)
	if !isCommittedNotice(m) {
		r.hearShown(m)
	}
	switch {
	case m.Type == raftpb.MsgHeartbeat && isQuiet(m):
		if r.onQuiet(m) {
			return
		}
	case m.Type == raftpb.MsgHeartbeatResp && !isQuiet(m):
		// It may have been sent before this leader went quiet.
	default:
		r.Wake()
	}
	switch {
	case m.Type == raftpb.MsgReadIndex && r.readsTooEarly():
		return // the follower asks again
	case isCommittedNotice(m):
		r.onCommittedNotice(m)
		return
	case m.Type == raftpb.MsgPreVote || m.Type == raftpb.MsgVote:
		if r.noteVoteRequest(m); r.refusesVote(m) {
			return
		}
	}
	if m.Type == raftpb.MsgAppResp || m.Type == raftpb.MsgHeartbeatResp {
		r.lastContact.note(m.From)
	}
	r.step(m)
	if m.Type == raftpb.MsgHeartbeat {
		r.onHeartbeatRound(m)
	}
}

// step hands m to Raft. Raft's refusals (an unknown peer, a proposal without a
// leader) need no action.
func (r *Replica) step(m *raftpb.Message) {
	r.fail(r.guard(func() error { _ = r.node.Step(*m); return nil }))
}

// Unreachable says messages to a peer were dropped: Raft probes it before it
// sends more.
func (r *Replica) Unreachable(peer ids.ReplicaID) {
	if r.err == nil {
		r.Wake()
		r.node.ReportUnreachable(uint64(peer))
		r.node.ReportSnapshot(uint64(peer), raft.SnapshotFailure) // if that is what was dropped
	}
}

// Campaign starts an election now, without waiting for the timeout; one that has promised not
// to vote (lease.go) waits until the promise ends, and campaigns then unless there is a leader.
// A candidate does not start again: its own vote, and those of others, may wait for a disk.
func (r *Replica) Campaign() {
	if r.err != nil || r.singleVoter.on {
		return
	}
	r.observe()
	switch {
	case r.role.State == Candidate:
	case r.votePromised() && !r.sole:
		r.Wake()
		r.electionRetry = electionRetry{in: 1, left: 1}
	default:
		r.Wake()
		r.fail(r.guard(func() error { _ = r.node.Campaign(); return nil }))
	}
}

// Transfer transfers leadership to a peer; it is over when Role changes, or given
// up by Raft after an election timeout. Fails with ErrNotLeader elsewhere.
func (r *Replica) Transfer(to ids.ReplicaID) error {
	if r.err != nil {
		return r.err
	}
	r.observe()
	if r.role.State != Leader {
		return &NotLeaderError{Leader: r.role.Leader}
	}
	r.Wake()
	return r.guard(func() error { r.node.TransferLeader(uint64(to)); return nil })
}

// RequestTransfer is Transfer on any member: a follower passes the request on to its leader;
// the message may be lost. Fails with ErrNotLeader where no leader is known.
func (r *Replica) RequestTransfer(to ids.ReplicaID) error {
	if r.err != nil {
		return r.err
	}
	r.observe()
	if r.role.Leader == 0 || r.singleVoter.on {
		return r.notLeader()
	}
	r.Wake()
	return r.guard(func() error { r.node.TransferLeader(uint64(to)); return nil })
}

// Stop ends the replica: everything unanswered is failed with err, and every
// later call is refused with it. Idempotent. What was handed out in Records may
// still become durable.
func (r *Replica) Stop(err error) {
	if r.err != nil {
		return
	}
	r.err = err
	if r.leadTerm != 0 {
		r.leadTerm = 0
		r.sm.Follow()
	}
	r.failAll(err)
	r.reads.failAll(err)
}

func (r *Replica) failAll(err error) {
	r.failQueue(err)
	r.durable.failAll(err)
	r.committed.failAll(err)
	r.awaitingCopies.failAll(err)
	r.awaitingLeader.failAll(err)
}

// fail stops the replica if err is not nil.
func (r *Replica) fail(err error) {
	if err != nil {
		r.Stop(err)
	}
}

// guard runs f. An error of the storage under Raft, which Raft mostly answers
// with a panic, becomes ErrDamaged; any other panic is a bug and goes on.
func (r *Replica) guard(f func() error) (err error) {
	defer func() {
		if r.store.err != nil {
			_ = recover()
			err = fmt.Errorf("%w: group %d: read its log: %w", ErrDamaged, r.cfg.Group, r.store.err)
		}
	}()
	return f()
}

// observe compares Raft's role with the one last seen and acts on the change.
// It runs before anything that depends on leadership.
func (r *Replica) observe() {
	if r.singleVoter.on {
		return
	}
	st := r.node.BasicStatus()
	r.commit = ids.LogIndex(st.Commit)
	r.transferring = st.LeadTransferee != 0
	role := Role{State: states[st.RaftState], Term: ids.Term(st.Term), Leader: ids.ReplicaID(st.Lead)}
	if role == r.role {
		return
	}
	was := r.role
	r.role, r.readWake = role, false
	r.dropLease()
	if was.State == Leader && (role.State != Leader || role.Term != was.Term) {
		r.stepDown()
	}
	if role.State == Leader && (was.State != Leader || role.Term != was.Term) {
		r.uncommitted = 0
		r.lastContact.from, r.lastContact.last = r.lastContact.now, r.lastContact.last[:0]
		if forced().has(mutEarlyLead) {
			r.leadTerm = role.Term
			r.sm.Lead(r.leadTerm)
		}
	}
	if !r.mayLead() {
		r.queueBytes = 0
		r.awaitLeader(&r.queue)
	}
	r.reads.requeue()
}

var states = [...]State{
	raft.StateFollower:     Follower,
	raft.StatePreCandidate: PreCandidate,
	raft.StateCandidate:    Candidate,
	raft.StateLeader:       Leader,
}

// stepDown ends a leadership: what was stamped is rolled back before any entry
// of the next leader is applied. Its waiters are answered soon, see awaitingLeader.
func (r *Replica) stepDown() {
	if r.leadTerm != 0 {
		r.leadTerm = 0
		r.sm.Follow()
	}
	r.awaitingLeader.shown, r.awaitingLeader.until = 0, r.lastContact.now+awaitLeaderTicks
	r.awaitLeader(&r.durable)
	if !forced().has(mutIndexOnly) {
		r.awaitLeader(&r.awaitingCopies)
		r.awaitLeader(&r.committed)
	}
	r.dropUnconfirmed()
}

func (r *Replica) notLeader() error { return &NotLeaderError{Leader: r.role.Leader} }

// mayLead says whether proposals may wait here for a leadership that is about
// to begin: that of a leader before Lead, or of the only voter there is.
func (r *Replica) mayLead() bool { return r.sole || r.role.State == Leader }

// leading says whether Stamp may be called.
func (r *Replica) leading() bool {
	return r.leadTerm != 0 && r.leadTerm == r.role.Term && r.role.State == Leader
}
