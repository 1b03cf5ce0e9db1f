package replica

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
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

// Role is a replica's Raft state, term and leader at one point in time.
type Role struct {
	State  State
	Term   ids.Term
	Leader ids.ReplicaID // 0 if unknown
}

// Stats counts a replica's proposals, reads and snapshots since the replica was created.
type Stats struct {
	Proposals uint64 // MsgProp messages passed to Raft
	Proposed  uint64 // total number of entries in all MsgProp messages
	Dropped   uint64 // entries that Raft dropped
	Overload  uint64 // proposals refused because the queue was full
	Reads     uint64 // ReadIndex attempts
	ReadsFull uint64 // ReadIndex calls rejected because of ReadsMax
	// LeaseReads counts the ReadIndex calls that a leader served under its lease, without contacting a majority.
	LeaseReads uint64
	Snapshots  uint64 // snapshots installed on this replica
	Rollbacks  uint64 // times that a leader has shown that this replica lacks entries that it had acknowledged
	DiskReads  uint64 // times that Raft waited for entries that were not in memory
	Rejected   uint64 // appends that did not continue this follower's log
}

// Replica is one member of one Raft group. Only one goroutine, called its owner, is allowed to call its methods. The
// package comment lists the owner's duties.
type Replica struct {
	cfg         Config
	node        *raft.RawNode
	store       *storage
	sm          StateMachine
	conf        raftpb.ConfState
	sole        bool // this replica is the only voter
	singleVoter singleVoter

	role         Role     // Raft's state, term and leader, as last read by the observe method
	transferring bool     // a leadership transfer is in progress, so Raft accepts no proposals
	leadTerm     ids.Term // term passed to sm.Lead; 0 when not leading
	agreedTerm   uint64   // the last term whose leader is known to have this replica's committed entries
	applied      ids.LogIndex
	commit       ids.LogIndex

	queue          waitQueue // proposals waiting for StateMachine.Lead or for space in the log
	queueBytes     int64
	afterRefused   bool  // reject proposals because an earlier one did not fit; see enqueue
	uncommitted    int64 // bytes that this leader has proposed but not applied; see hasRoom
	uncommittedMax int64 // see LimitUncommitted
	stamped        []*Proposal
	props          []raftpb.Entry // reusable buffer for the entries of one MsgProp
	lastContact    lastContact    // when each peer last responded
	lastAck        lastAck
	quiet          bool                    // the group is idle, so the replica needs no ticks
	goingQuiet     bool                    // the next Process tells the members to stop their ticks
	readWake       bool                    // the idle leader resumed its ticks only to serve reads
	idle           int                     // ticks since this leader last had work
	electionRetry  electionRetry           // schedules campaigns after PeerDown
	unconfirmed    []*unconfirmedRejection // rejections waiting until a majority confirms the leader
	removalNotices []uint64                // candidates to tell that this replica's removal is committed
	incoming       *pendingSnapshot        // snapshot being installed; the replica is paused meanwhile
	durable        waitQueue               // WaitDurable proposals, in index order
	committed      waitQueue               // WaitCommit proposals, in index order
	awaitingCopies waitQueue               // applied proposals waiting to be stored by more voters or sites
	awaitingLeader awaitingLeader          // rejected proposals waiting until the new leader is known
	reads          reads
	lease          lease
	sites          Sites
	visibleIndex   ids.LogIndex // last index that is visible to the state machine's readers

	newest raftpb.HardState // latest hard state from Raft
	saved  raftpb.HardState // latest hard state added to Output.Records

	entries []Entry // scratch buffer for applyEntries
	err     error   // why the replica is damaged or stopped; never cleared
	stats   Stats
}

// New creates the replica with the id cfg.ID from the contents of the log, which may be empty. It reads the log but
// writes nothing. If the replica is the only voter, the caller should call Campaign next. New fails with ErrDamaged if
// the log and the state machine are inconsistent.
func New(cfg Config, log Log, sm StateMachine) (*Replica, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Replica{cfg: cfg, sm: sm, applied: sm.Applied(), visibleIndex: ShowAll}
	members := cfg.Members
	if members == nil {
		members = &Members{Voters: cfg.Voters, Learners: cfg.Learners}
	}
	r.conf = members.conf()
	r.store = &storage{log: log, conf: r.conf, confAt: members.At, take: cfg.Take, limiter: cfg.CatchUp,
		leads: r.raftLeads}
	if err := r.store.load(r.applied); err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.Group, err)
	}
	r.store.advanceTerm(cfg.Term)
	r.setConf(r.conf, members.At)
	if err := r.replay(); err != nil {
		return nil, fmt.Errorf("group %d: %w", cfg.Group, err)
	}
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
		r.setVisibleIndex(max(r.applied, r.commit)) // visible before the restart; see minsites.go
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
		MaxInflightMsgs:           r.cfg.InflightMessagesMax,
		MaxInflightBytes:          uint64(r.cfg.InflightBytesMax),
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true,
		Logger:                    logger{},
	}
}

func toRaftIDs(list []ids.ReplicaID) []uint64 {
	out := make([]uint64, len(list))
	for i, id := range list {
		out[i] = uint64(id)
	}
	return out
}

// Role returns the replica's role as of the last Process call.
func (r *Replica) Role() Role { return r.role }

// Err returns the error that stopped the replica, or nil while it is running.
func (r *Replica) Err() error { return r.err }

// Commit and Applied return the commit index and the applied index. Both are inclusive.
func (r *Replica) Commit() ids.LogIndex  { return r.commit }
func (r *Replica) Applied() ids.LogIndex { return r.applied }

// Sole reports whether this replica is the only voter of its group.
func (r *Replica) Sole() bool { return r.sole }

// Stats returns a copy of the counters.
func (r *Replica) Stats() Stats {
	s := r.stats
	s.DiskReads = r.store.diskReads
	return s
}

// Pending returns the number of proposals and reads that have not completed.
func (r *Replica) Pending() int {
	return r.queue.len() + r.durable.len() + r.committed.len() + r.awaitingCopies.len() + r.awaitingLeader.len() +
		r.reads.len()
}

// NeedsTick reports whether the caller must keep calling Tick. An idle replica that has stopped its heartbeats needs no
// ticks. A leader that is its group's only member needs ticks only to retry a ReadIndex request that it sent before the
// other members were removed.
func (r *Replica) NeedsTick() bool {
	leadsAlone := r.onlyMember() && r.role.State == Leader
	idle := r.quiet || leadsAlone && len(r.reads.attempts) == 0
	return r.err == nil && r.incoming == nil && !idle
}

// onlyMember reports whether the group has no other voter or learner.
func (r *Replica) onlyMember() bool { return r.sole && len(r.conf.Learners) == 0 }

// Tick advances the replica's time by one tick and reports whether Process must be called. Most ticks only increment a
// counter.
func (r *Replica) Tick() (due bool) {
	if r.err != nil || r.incoming != nil {
		return false
	}
	r.lastContact.now++
	r.retrySnapshots()
	if r.mayTick() && !(r.sole && r.belowFloor()) {
		r.fail(r.guard(func() error { r.node.Tick(); return nil }))
	}
	r.tickElectionRetry()
	r.tickQuiet()
	r.reads.tick(2 * r.cfg.HeartbeatTicks)
	if r.err != nil || r.goingQuiet || r.onlyMember() {
		return true
	}
	// Process must run during a leadership transfer, because Raft can abort the transfer without producing a Ready.
	return r.transferring || r.Pending() > 0 || r.node.HasReady()
}

// Step handles a message from a peer. Messages that Raft rejects are ignored. All messages are ignored while a snapshot
// is being installed, and the peer resends them later. All messages are also ignored while a single-member group
// bypasses Raft (singlevoter.go).
func (r *Replica) Step(m *raftpb.Message) {
	if r.ignoresPeers() || raft.IsLocalMsg(m.Type) || !r.screen(m) {
		return
	}
	r.lastAck.received(m)
	if !isCommittedNotice(m) {
		r.adoptVisibleIndex(m)
	}
	switch {
	case m.Type == raftpb.MsgHeartbeat && isQuiet(m):
		if r.onQuiet(m) {
			return
		}
	case m.Type == raftpb.MsgHeartbeatResp && !isQuiet(m):
		// Do not resume heartbeats for this response, which may answer a heartbeat from before the group became idle.
	case r.quiet && r.isLateAppend(m):
		// The leader may be quiet too, so this follower would hear no heartbeat and start an election.
	default:
		r.Wake()
	}
	switch {
	case m.Type == raftpb.MsgReadIndex && r.readsTooEarly():
		return // drop the read request; the learner that sent it retries
	case isCommittedNotice(m):
		r.onCommittedNotice(m)
		return
	case m.Type == raftpb.MsgPreVote || m.Type == raftpb.MsgVote:
		r.noteVoteRequest(m)
		if r.refusesVote(m) {
			return
		}
	}
	if m.Type == raftpb.MsgAppResp || m.Type == raftpb.MsgHeartbeatResp {
		r.lastContact.record(m.From)
	}
	r.step(m)
	if m.Type == raftpb.MsgHeartbeat {
		r.onHeartbeatRound(m)
	}
}

// ignoresPeers reports whether the replica has stopped, bypasses Raft, or is installing a snapshot.
func (r *Replica) ignoresPeers() bool { return r.err != nil || r.singleVoter.on || r.incoming != nil }

// step passes m to Raft. Raft's errors (an unknown peer, a proposal without a leader) need no handling.
func (r *Replica) step(m *raftpb.Message) {
	r.fail(r.guard(func() error { _ = r.node.Step(*m); return nil }))
}

// Unreachable tells the replica that messages to peer were dropped. Raft probes the peer before it sends more entries.
func (r *Replica) Unreachable(peer ids.ReplicaID) {
	if r.err == nil {
		r.Wake()
		r.node.ReportUnreachable(uint64(peer))
		r.node.ReportSnapshot(uint64(peer), raft.SnapshotFailure) // in case a snapshot was dropped
	}
}

// Stop stops the replica. All pending proposals and reads, and all later calls, fail with err. Stop is idempotent.
// Records that were already added to an Output may still become durable.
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

// guard runs f and converts a storage error into ErrDamaged. Raft usually panics on such an error, and guard recovers
// from that panic. Any other panic is a bug and propagates.
func (r *Replica) guard(f func() error) (err error) {
	defer func() {
		if r.store.err != nil {
			_ = recover()
			err = fmt.Errorf("%w: group %d: cannot read the log: %w", ErrDamaged, r.cfg.Group, r.store.err)
		}
	}()
	return f()
}

// observe reads Raft's current state, term and leader, and handles any change from r.role. It must run before any code
// that depends on leadership.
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
		if mutant.EarlyLead.On() {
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

// stepDown handles the loss of leadership. The state machine rolls back the unapplied proposals before any entry of the
// next leader is applied. The waiters of these proposals fail shortly afterwards; see awaitingLeader.
func (r *Replica) stepDown() {
	if r.leadTerm != 0 {
		r.leadTerm = 0
		r.sm.Follow()
	}
	r.awaitingLeader.published, r.awaitingLeader.until = 0, r.lastContact.now+awaitLeaderTicks
	r.awaitLeader(&r.durable)
	if !mutant.IndexOnly.On() {
		r.awaitLeader(&r.awaitingCopies)
		r.awaitLeader(&r.committed)
	}
	r.dropUnconfirmed()
}

func (r *Replica) notLeader() error { return &NotLeaderError{Leader: r.role.Leader} }

// mayLead reports whether this replica is allowed to queue proposals. It is true for a leader, even before
// StateMachine.Lead has been called, and for a group's only voter, which is about to become the leader.
func (r *Replica) mayLead() bool { return r.sole || r.role.State == Leader }

// leading reports whether this replica is the leader and is ready to call StateMachine.Stamp.
func (r *Replica) leading() bool {
	return r.leadTerm != 0 && r.leadTerm == r.role.Term && r.role.State == Leader
}
