package multiraft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/diskreserve"
	"dyno/wal"
)

// Group is the handle to this node's replica of one Raft group. Its methods are safe for concurrent use unless their
// comments say otherwise.
type Group struct {
	m    *Manager
	w    *worker
	spec Spec
	log  *groupLog
	id   atomic.Uint64 // replica id: spec.Replica until Renew changes it

	// Only the group's worker goroutine accesses these fields.
	rep       *replica.Replica
	waiting   []*replica.Proposal // proposals collected in the current iteration of the worker's loop
	touched   bool
	deferred  bool // the group is in worker.deferred
	unelected bool // at its last tick, the group still waited for its first leader
	ticking   bool
	nextTurn  int64         // see fairturns.go
	ticksDue  int           // ticks that the replica has not received yet; see tickVisitsMax
	counted   replica.Stats // replica stats already added to the worker's counters
	windows   []*window     // buffers of entries read ahead for lagging peers

	links       []*link // see flowcontrol.go
	uncommitted int64   // bytes that are counted in worker.uncommitted
	queued      queuedAppends

	// The worker writes these fields after each iteration of its loop, and any goroutine may read them.
	role            atomic.Pointer[replica.Role]
	commit, applied atomic.Uint64
	damage          atomic.Pointer[error]
	conf            atomic.Pointer[replica.Members]

	members          atomic.Pointer[[]Member] // maps members to nodes; replaced by SetMembers
	learnedAddresses atomic.Pointer[[]Member] // nodes of senders that are not known members; see learnAddress

	opened  chan struct{} // closed when Open has finished and openErr is valid
	openErr error
	removed bool // Remove was called for the group; guarded by m.mu
}

// ID returns the group's id.
func (g *Group) ID() ids.GroupID { return g.spec.Group }

// Replica returns the id of this node's replica.
func (g *Group) Replica() ids.ReplicaID { return ids.ReplicaID(g.id.Load()) }

// Propose queues p for the group's worker and returns immediately. The outcome goes to p's waiter. If Propose returns
// an error, p was rejected and its waiter is not called. The error is ErrOverloaded (the worker's mailbox is full),
// ErrDiskFull, ErrTooLarge or ErrStopped. Proposals from one goroutine keep their order.
func (g *Group) Propose(p *replica.Proposal) error {
	if err := g.admit(p); err != nil {
		return err
	}
	return g.w.box.propose(g, p)
}

func (g *Group) admit(p *replica.Proposal) error {
	switch {
	case g.m.stopping.Load():
		return replica.ErrStopped
	case len(p.Data) > g.m.cfg.EntryBytesMax && !g.admitsOversize(p):
		return fmt.Errorf("%w: the proposal has %d bytes, but the limit is %d bytes", ErrTooLarge, len(p.Data),
			g.m.cfg.EntryBytesMax)
	case !p.Reserve && g.m.full.Load() && g.m.cfg.Log.Full(): // recheck the log if a worker found it full
		if !g.spec.Essential ||
			!diskreserve.FitsEssentialSpace(int64(len(p.Data)), g.m.cfg.SpareBytes(), g.m.cfg.DrainBytesMax) {
			return replica.ErrDiskFull
		}
	}
	return nil
}

// admitsOversize reports whether a proposal may exceed Config.EntryBytesMax.
func (g *Group) admitsOversize(p *replica.Proposal) bool {
	admit := g.m.cfg.AdmitOversize
	return p.Reserve && admit != nil && admit(len(p.Data))
}

// ProposeAll queues a list of proposals so that the worker receives them together. They go to Raft in one message,
// unless a size limit splits them. If a proposal is rejected, its waiter gets the error. ProposeAll is meant for
// infrequent, large lists, and its proposals do not count towards MailboxBytesMax. The caller may reuse the slice after
// the call.
func (g *Group) ProposeAll(list []*replica.Proposal) {
	taken := make([]*replica.Proposal, 0, len(list))
	for _, p := range list {
		if err := g.admit(p); err != nil {
			p.Refuse(err)
			continue
		}
		taken = append(taken, p)
	}
	ok := g.w.box.call(func() {
		g.waiting = append(g.waiting, taken...)
		g.w.touch(g)
	})
	for i := 0; !ok && i < len(taken); i++ {
		taken[i].Refuse(replica.ErrStopped)
	}
}

// Read returns a prefix of the entries [lo, hi). It returns no entries if the log ends before lo, and otherwise at
// least one entry. The prefix has at most maxBytes bytes of data, unless it consists of a single entry. It may be
// shorter than the limit allows. The caller must ask only for applied entries, because later entries may still be
// replaced. Take the applied index from the state machine, because the index in Status can lag behind. The entries'
// data is shared with the log. Read may read from disk. It fails with ErrCompacted if lo is below the first index that
// Bounds returns.
func (g *Group) Read(lo, hi ids.LogIndex, maxBytes int64) ([]replica.Entry, error) {
	return g.ReadInto(lo, hi, maxBytes, nil)
}

// ReadInto is like Read. If alloc is not nil, it reads the WAL with wal.Log.ReadInto.
func (g *Group) ReadInto(lo, hi ids.LogIndex, maxBytes int64, alloc func(bytes int) []byte) ([]replica.Entry, error) {
	hi = min(hi, g.log.end())
	if lo == 0 {
		return nil, replica.ErrCompacted
	}
	if lo >= hi {
		return nil, nil
	}
	return g.log.read(lo, hi, maxBytes, alloc)
}

// Bounds returns the indexes of the oldest readable entry and the newest entry in the log. In an empty log, first ==
// last+1. The newest entry may not be applied yet.
func (g *Group) Bounds() (first, last ids.LogIndex) { return g.log.bounds() }

// Term returns the term of an entry in the log or in the Cold store, or of the entry just before the oldest entry. It
// may be called only on the worker, for example inside Call.
func (g *Group) Term(i ids.LogIndex) (ids.Term, error) { return g.log.Term(i) }

// ReadIndex returns the index that a linearizable read must observe. It waits until this replica has applied that
// index. A follower asks the leader for the index. ReadIndex fails with ErrTimeout if ctx ends first.
func (g *Group) ReadIndex(ctx context.Context) (ids.LogIndex, error) {
	r := &readCall{answer: make(chan readAnswer, 1)}
	ask := func() {
		g.rep.ReadIndex(r)
		g.w.touch(g)
	}
	if !g.w.box.call(ask) {
		return 0, replica.ErrStopped
	}
	select {
	case a := <-r.answer:
		return a.index, a.err
	case <-ctx.Done():
		g.w.box.call(func() { g.rep.CancelRead(r) })
		return 0, fmt.Errorf("%w: the ReadIndex request for group %d did not complete: %w", replica.ErrTimeout,
			g.spec.Group, context.Cause(ctx))
	}
}

// BeginReadIndex is the non-blocking form of ReadIndex. It passes the outcome to w, and never times out.
func (g *Group) BeginReadIndex(w replica.ReadWaiter) {
	ok := g.w.box.call(func() {
		g.rep.ReadIndex(w)
		g.w.touch(g)
	})
	if !ok {
		w.ReadReady(0, replica.ErrStopped)
	}
}

type readCall struct{ answer chan readAnswer } // capacity 1

type readAnswer struct {
	index ids.LogIndex
	err   error
}

// ReadReady implements replica.ReadWaiter.
func (r *readCall) ReadReady(index ids.LogIndex, err error) { r.answer <- readAnswer{index, err} }

// Compact removes the group's entries before the given index from the WAL and waits until the removal is durable. These
// entries must already be applied. They stay readable only if they were copied to Spec.Cold. Compact blocks, so it must
// not be called on the worker goroutine.
func (g *Group) Compact(first ids.LogIndex) error { return g.BeginCompact(first)() }

// BeginCompact is the non-blocking form of Compact. It returns a function that waits for the result and that must be
// called at most once. If several groups start compacting together, their compactions share one sync.
func (g *Group) BeginCompact(first ids.LogIndex) (wait func() error) {
	result := make(chan error, 1)
	ok := g.w.box.call(func() {
		if err := g.compact(first); err != nil {
			result <- err
			return
		}
		g.w.current.calls = append(g.w.current.calls, func() { result <- g.m.failure() })
		g.w.touch(g)
	})
	if !ok {
		return func() error { return replica.ErrStopped }
	}
	return func() error { return <-result }
}

// compact does the work of BeginCompact. It runs on the worker.
func (g *Group) compact(first ids.LogIndex) error {
	switch err := g.rep.Err(); {
	case g.w.groups[g.spec.Group] != g: // the group was removed, and a new record would recreate its log stream
		return replica.ErrStopped
	case err != nil && !errors.Is(err, replica.ErrDamaged): // a damaged replica still compacts, to free disk space
		return err
	case first > g.rep.Applied()+1:
		return fmt.Errorf("cannot compact group %d up to index %d: its applied index is only %d", g.spec.Group, first,
			g.rep.Applied())
	case first <= g.log.first:
		return nil
	}
	prev, err := g.log.Term(first - 1)
	if err != nil {
		return fmt.Errorf("log compaction failed: %w", err)
	}
	g.w.out.Records = append(g.w.out.Records, wal.Record{
		Stream: uint64(g.spec.Group), Kind: wal.KindTruncateBefore, Index: uint64(first), Term: uint64(prev),
	})
	g.log.cut(first, prev)
	return nil
}

// Stop stops the replica until the node restarts. The given error should wrap ErrDamaged. Stop does not wait for the
// replica to stop. Do not call it on a leader: an idle group exchanges no heartbeats, so the other members would not
// notice that their leader has stopped.
func (g *Group) Stop(err error) {
	g.w.box.call(func() {
		g.rep.Stop(err)
		g.w.touch(g)
	})
}

// Campaign starts an election now.
func (g *Group) Campaign() {
	g.w.box.call(func() {
		g.rep.Campaign()
		g.w.touch(g)
	})
}

// Transfer starts a leadership transfer to another voter and returns once the transfer has started. Poll Status to
// learn when it is complete. Transfer fails with ErrNotLeader if this replica is not the leader.
func (g *Group) Transfer(to ids.ReplicaID) error {
	return g.ask(func() error { return g.rep.Transfer(to) })
}

// RequestTransfer asks the leader to transfer leadership to another voter, and returns without waiting for a response.
// It fails with ErrNotLeader if no leader is known.
func (g *Group) RequestTransfer(to ids.ReplicaID) error {
	return g.ask(func() error { return g.rep.RequestTransfer(to) })
}

// Status describes the role and log position of this node's replica of a group. Its fields are not read atomically, so
// they may come from slightly different times. A later Status never has an older value in any field.
type Status struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
	replica.Role
	Commit, Applied, First, Last ids.LogIndex // log indexes, all inclusive
	Damage                       error        // why the replica stopped; nil while it runs
}

// Status returns the state of this node's replica. It never blocks.
func (g *Group) Status() Status {
	s := Status{Group: g.spec.Group, Replica: g.Replica(), Role: *g.role.Load()}
	s.Applied, s.Commit = ids.LogIndex(g.applied.Load()), ids.LogIndex(g.commit.Load())
	s.First, s.Last = g.log.bounds()
	if err := g.damage.Load(); err != nil {
		s.Damage = *err
	}
	return s
}

// Role returns Status.Role. It is much cheaper than Status, because it takes no lock.
func (g *Group) Role() replica.Role { return *g.role.Load() }

// publish updates the group's Status after Replica.Process, and reports role changes and damage to the listener.
func (g *Group) publish(err error) {
	// Publish the membership first, so that a reader who sees the new applied index also sees all membership changes up
	// to that index.
	if at := g.rep.MembersAt(); at != g.conf.Load().At {
		conf := g.rep.Members()
		g.conf.Store(&conf)
	}
	g.applied.Store(uint64(g.rep.Applied()))
	g.commit.Store(uint64(g.rep.Commit()))
	if err != nil && g.damage.Load() == nil {
		damage := err // taking the address of err would allocate on every call
		g.damage.Store(&damage)
		if errors.Is(err, replica.ErrDamaged) {
			g.m.cfg.Listener.Event(events.ReplicaDamaged{Group: g.spec.Group, Replica: g.Replica(), Err: err})
		}
	}
	stats := g.rep.Stats()
	if stats.Rollbacks != g.counted.Rollbacks {
		g.m.cfg.Listener.Event(events.ReplicaRolledBack{Group: g.spec.Group, Replica: g.Replica()})
	}
	g.w.counts.add(&g.counted, stats)
	was, now := *g.role.Load(), g.rep.Role()
	g.log.observe(g.rep.Applied(), now.State == replica.Leader)
	if now == was {
		return
	}
	role := now // copy, because &now would allocate on every call
	g.role.Store(&role)
	g.reportRole(was, now)
}

func (g *Group) reportRole(was, now replica.Role) {
	to := g.m.cfg.Listener
	led := was.State == replica.Leader
	leads := now.State == replica.Leader
	switch {
	case leads && (!led || was.Term != now.Term):
		g.w.counts.elected.Add(1)
		to.Event(events.BecameLeader{Group: g.spec.Group, Replica: g.Replica(), Term: now.Term})
	case led && !leads:
		if now.Term == was.Term && slices.Contains(g.conf.Load().Voters, g.Replica()) {
			g.w.counts.abandoned.Add(1) // the leader stepped down because no majority responded
		}
		to.Event(events.BecameFollower{Group: g.spec.Group, Replica: g.Replica(), Term: now.Term, Leader: now.Leader})
	}
	if was.Leader != now.Leader {
		to.Event(events.LeaderChanged{Group: g.spec.Group, Term: now.Term, Leader: now.Leader})
	}
}

// NodeOf returns the node that hosts replica r, or 0 if it is unknown.
func (g *Group) NodeOf(r ids.ReplicaID) ids.NodeID { return g.nodeOf(uint64(r)) }

// nodeOf returns the node of a replica, or 0 if the replica is unknown. It searches the members first and then the
// addresses that learnAddress recorded. Groups are small, so a linear search suffices.
func (g *Group) nodeOf(member uint64) ids.NodeID {
	if node := nodeIn(*g.members.Load(), ids.ReplicaID(member)); node != 0 {
		return node
	}
	if list := g.learnedAddresses.Load(); list != nil {
		return nodeIn(*list, ids.ReplicaID(member))
	}
	return 0
}

func nodeIn(list []Member, r ids.ReplicaID) ids.NodeID {
	for i := range list {
		if list[i].Replica == r {
			return list[i].Node
		}
	}
	return 0
}

// learnedAddressesMax limits how many node addresses a group remembers for senders that are not known members.
const learnedAddressesMax = 8

// learnAddress records which node hosts a sender that is not a known member, so that this replica can respond to it.
// This is needed because a node that was down learns about new members of the metadata group only from that group's
// log, and one of these new members may be the leader. learnAddress is safe for concurrent use.
func (g *Group) learnAddress(r ids.ReplicaID, node ids.NodeID) {
	for r != 0 && g.nodeOf(uint64(r)) == 0 {
		old := g.learnedAddresses.Load()
		var list []Member
		if old != nil {
			list = slices.Clone((*old)[max(0, len(*old)-learnedAddressesMax+1):])
		}
		list = append(list, Member{Replica: r, Node: node})
		if g.learnedAddresses.CompareAndSwap(old, &list) {
			return
		}
	}
}
