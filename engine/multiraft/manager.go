package multiraft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/internal/shrink"
	"dyno/wal"
)

// Manager runs all groups of one node. See the package comment.
type Manager struct {
	cfg     Config
	reader  *logReader
	started uint64        // start time, which identifies this run; see replica.Config.ReadSeed
	reopens atomic.Uint64 // calls of CloseGroup, after which a replica may run again and needs a new ReadSeed
	workers []*worker
	ticker  *ticker

	proposed, received intake // of leaders and of followers

	stopping atomic.Bool           // set by Close; new proposals are rejected
	full     atomic.Bool           // the result of Log.Full when a worker last called it
	logErr   atomic.Pointer[error] // why the log failed; nil while it works
	failed   chan struct{}         // closed when the log has failed

	groups shards[Group] // lock-free to read, written under mu

	strays atomic.Uint64 // number of messages received for groups or replicas that are not on this node

	mu      sync.Mutex             // guards the open and closed fields, and writes to groups
	open    map[ids.GroupID]*Group // includes groups that are being opened or removed
	peak    shrink.Peak            // of open
	closed  bool
	closing chan struct{} // closed when Close begins
	ended   chan struct{} // closed when Close has finished

	epoch        time.Time    // the origin of tailCache.now
	currentUntil atomic.Int64 // the value of tailCache.now until which backlogs must pay; see backlog.go

	catchUpLimiter *catchUpLimiter
	monitor        nodeMonitor
	queued         atomic.Int64   // the size of all workers' appends in flight
	background     sync.WaitGroup // goroutines that install snapshots, read ahead or pay for a backlog
}

// New returns a Manager without groups and starts its workers. Call Close to stop the workers.
func New(cfg Config) (*Manager, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("group manager: %w", err)
	}
	m := &Manager{
		cfg: cfg, open: map[ids.GroupID]*Group{}, started: uint64(time.Now().UnixNano()), epoch: time.Now(),
		failed: make(chan struct{}), closing: make(chan struct{}), ended: make(chan struct{}),
		ticker: newTicker(cfg.Tick), catchUpLimiter: newCatchUpLimiter(cfg.CatchUpBytesPerSecond, cfg.Clock),
	}
	m.reader = newLogReader(cfg.Log)
	m.monitor.m = m
	m.ticker.monitor = &m.monitor
	m.groups.init()
	for range cfg.Workers {
		m.workers = append(m.workers, m.newWorker())
	}
	m.ticker.workers = m.workers
	for i, w := range m.workers {
		go w.run(i)
	}
	go m.ticker.run()
	if cfg.Transport != nil {
		cfg.Transport.Start(handler{m})
	}
	return m, nil
}

// Open starts this node's replica of a group and returns once it is running. The group may not have a leader yet. A
// sole voter campaigns immediately, and its proposals wait for the election. A group that is new to this node starts
// with an empty log and Spec.Members. An existing group resumes from its log, with sm.Applied as its applied index. If
// the group is already open, Open returns it.
//
// Open fails with ErrDamaged if the log and sm are inconsistent, and with ErrExists if another replica of the group is
// open on this node.
func (m *Manager) Open(spec Spec, sm replica.StateMachine) (*Group, error) {
	g := &Group{m: m, w: m.worker(spec.Group), spec: spec, opened: make(chan struct{})}
	g.id.Store(uint64(spec.Replica))
	if open, err := m.register(g); err != nil || open != g {
		return open, err
	}
	defer close(g.opened)
	if err := g.open(sm); err != nil {
		g.openErr = fmt.Errorf("cannot open group %d: %w", spec.Group, err)
		m.forget(g)
		return nil, g.openErr
	}
	return g, nil
}

// register reserves the group id for g. If another Open call has already reserved the id, register waits for that call
// and returns the group that the call opened.
func (m *Manager) register(g *Group) (*Group, error) {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil, replica.ErrStopped
	}
	old := m.open[g.spec.Group]
	if old == nil {
		m.open[g.spec.Group] = g
		m.mu.Unlock()
		return g, nil
	}
	removed := old.removed
	m.mu.Unlock()
	<-old.opened
	switch {
	case old.openErr != nil:
		return nil, old.openErr
	case removed:
		return nil, fmt.Errorf("cannot open group %d while it is being removed: %w", g.spec.Group, replica.ErrStopped)
	case old.Replica() != g.spec.Replica:
		return nil, fmt.Errorf("cannot open group %d as replica %d: %w %d", g.spec.Group, g.spec.Replica, ErrExists,
			old.Replica())
	}
	return old, nil
}

// open creates the group's replica and hands the group over to its worker goroutine.
func (g *Group) open(sm replica.StateMachine) error {
	cfg := g.m.cfg.Replica
	cfg.Group = g.spec.Group
	cfg.ID = g.spec.Replica
	cfg.ReadSeed = g.m.started ^ g.m.reopens.Load()<<48
	cfg.Voters = nil
	cfg.Learners = nil
	cfg.Take = nil
	cfg.Members = g.spec.Conf
	cfg.Since, cfg.Term = g.spec.Since, g.spec.Term
	if g.m.cfg.Floor != nil {
		if floor, ok := g.m.cfg.Floor(g.spec.Group); ok {
			cfg.Floor, cfg.Term = floor.End, max(cfg.Term, floor.Term+1)
		}
	}
	cfg.CatchUp = (*catchUp)(g)
	cfg.VotePromise = g.spec.VotePromise
	cfg.Clock = g.m.cfg.Clock
	cfg.Sites = g.spec.Sites
	if g.spec.Snapshots != nil {
		cfg.Take = g.spec.Snapshots.Take
	}
	for _, member := range g.spec.Members {
		if member.Learner {
			cfg.Learners = append(cfg.Learners, member.Replica)
		} else {
			cfg.Voters = append(cfg.Voters, member.Replica)
		}
	}
	g.log = openGroupLog(g.spec.Group, g.m.reader, g.spec.Cold, &g.w.tail)
	g.log.headBytes, cfg.Replay = g.spec.HeadBytes, nil
	if g.spec.Heads != nil {
		cfg.Replay = g.replay
	}
	rep, err := replica.New(cfg, g.log, sm)
	if err != nil {
		return err
	}
	g.rep = rep
	g.members.Store(&g.spec.Members)
	conf := rep.Members()
	g.conf.Store(&conf)
	role := rep.Role()
	g.role.Store(&role)
	g.applied.Store(uint64(rep.Applied()))
	g.commit.Store(uint64(rep.Commit()))
	if !g.w.box.call(g.start) {
		return replica.ErrStopped
	}
	g.m.monitor.addNodes(g.spec.Members)
	g.m.mu.Lock()
	g.m.groups.insert(mix(uint64(g.spec.Group)), g)
	g.m.mu.Unlock()
	return nil
}

// replay implements replica.Config.Replay.
func (g *Group) replay(lo, hi ids.LogIndex) ([]raftpb.Entry, error) {
	records := g.spec.Heads(lo, hi)
	if len(records) == 0 {
		return g.log.Entries(lo, hi, replayBytesMax)
	}
	return raftEntries(records), nil
}

// replayBytesMax limits the size of one log read while a group is being opened.
const replayBytesMax = 4 << 20

// start adds the group to its worker. It runs on the worker, before any other work for the group.
func (g *Group) start() {
	w := g.w
	w.groups[g.spec.Group] = g
	switch err := g.m.failure(); {
	case err != nil:
		g.rep.Stop(err)
	case w.closing:
		g.rep.Stop(replica.ErrStopped)
	case g.rep.Sole():
		g.rep.Campaign()
	}
	w.touch(g)
}

// Group returns the open group with the given id, or nil. It is lock-free.
func (m *Manager) Group(id ids.GroupID) *Group {
	hash := mix(uint64(id))
	t := m.groups.of(hash).Load()
	for i := hash & t.mask; ; i = (i + 1) & t.mask {
		switch s := &t.slot[i]; {
		case s.v == nil:
			return nil
		case s.hash == hash && s.v.spec.Group == id:
			return s.v
		}
	}
}

func (m *Manager) worker(id ids.GroupID) *worker {
	return m.workers[uint64(id)%uint64(len(m.workers))]
}

// Remove stops this node's replica of a group, deletes its log, and waits until the deletion is durable. Cancelling ctx
// ends the wait but not the removal. Remove fails with ErrNoGroup if the group is not open.
func (m *Manager) Remove(ctx context.Context, id ids.GroupID) error { return m.remove(ctx, id, true) }

// CloseGroup is like Remove, but keeps the group's log. When it returns nil, all of the group's records are durable,
// and the group may be opened again, as after a restart of the node.
func (m *Manager) CloseGroup(ctx context.Context, id ids.GroupID) error {
	m.reopens.Add(1)
	return m.remove(ctx, id, false)
}

func (m *Manager) remove(ctx context.Context, id ids.GroupID, deleteLog bool) error {
	m.mu.Lock()
	g := m.open[id]
	if g == nil || g.removed {
		m.mu.Unlock()
		return fmt.Errorf("cannot remove group %d: %w", id, ErrNoGroup)
	}
	g.removed = true
	m.mu.Unlock()
	<-g.opened // this wait is brief, because Open does not wait for other work
	if g.openErr != nil {
		return fmt.Errorf("cannot remove group %d: %w", id, ErrNoGroup)
	}
	done := make(chan error, 1)
	if !g.w.box.call(func() { g.remove(done, deleteLog) }) {
		return replica.ErrStopped
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the removal of group %d is still in progress: %w", id, context.Cause(ctx))
	}
}

// remove stops the group and, if asked to, deletes its log stream. It runs on the worker. The deletion record is
// written after all of the group's records in flight, so none of those records can recreate the stream.
func (g *Group) remove(done chan error, deleteLog bool) {
	w := g.w
	g.rep.Stop(replica.ErrStopped)
	shrink.Delete(&w.groups, &w.groupsPeak, g.spec.Group)
	w.touch(g)
	if err := g.m.failure(); err != nil || w.closing {
		done <- cmp.Or(err, replica.ErrStopped)
		return
	}
	if deleteLog {
		w.out.Records = append(w.out.Records, wal.Record{Stream: uint64(g.spec.Group), Kind: wal.KindRemove})
	}
	w.current.calls = append(w.current.calls, func() {
		g.log.close()
		g.m.forget(g)
		done <- g.m.failure()
	})
}

func (m *Manager) forget(g *Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.groups.remove(mix(uint64(g.spec.Group)), g)
	shrink.Delete(&m.open, &m.peak, g.spec.Group)
}

// List returns the status of all open groups, sorted by id.
func (m *Manager) List() []Status {
	var list []Status
	m.groups.each(func(g *Group) { list = append(list, g.Status()) })
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Group, b.Group) })
	return list
}

// Health counts this node's replicas by their state, and reports whether the log has failed.
type Health struct {
	Leaders, Followers, Candidates int
	NoLeader                       int // followers and candidates that are members but know no leader
	Damaged, Stopped               int
	Failure                        error // why the log failed; nil while it works
}

// Health summarizes the statuses that List returns.
func (m *Manager) Health() Health {
	h := Health{Failure: m.failure()}
	m.groups.each(func(g *Group) {
		s := g.Status()
		switch {
		case errors.Is(s.Damage, replica.ErrDamaged):
			h.Damaged++
			return
		case s.Damage != nil:
			h.Stopped++
			return
		case s.State == replica.Leader:
			h.Leaders++
		case s.State == replica.Follower:
			h.Followers++
		default:
			h.Candidates++
		}
		if conf := g.Members(); s.Leader == 0 &&
			(slices.Contains(conf.Voters, s.Replica) || slices.Contains(conf.Learners, s.Replica)) {
			h.NoLeader++
		}
	})
	return h
}

// Failed returns a channel that is closed when the log has failed. All groups then stop, and the process should exit.
// Failure returns the reason.
func (m *Manager) Failed() <-chan struct{} { return m.failed }

// Failure returns the error with which the log failed, or nil while it works.
func (m *Manager) Failure() error { return m.failure() }

func (m *Manager) failure() error {
	if p := m.logErr.Load(); p != nil {
		return *p
	}
	return nil
}

// fail stops all groups because the log has failed and can no longer be trusted.
func (m *Manager) fail(err error) {
	err = fmt.Errorf("%w: log of node %d failed: %w", replica.ErrDamaged, m.cfg.Node, err)
	if !m.logErr.CompareAndSwap(nil, &err) {
		return
	}
	close(m.failed)
	m.cfg.Listener.Event(events.LogFailed{Err: err})
	for _, w := range m.workers {
		w.box.call(func() { w.stopAll(err) })
	}
}

// Close rejects new requests, fails pending requests with ErrStopped, waits for the appends in flight and stops all
// goroutines. It is idempotent. The log must still complete or fail the submitted appends, so close the log only after
// Close has returned.
func (m *Manager) Close() error {
	m.stopping.Store(true)
	m.mu.Lock()
	first := !m.closed
	m.closed = true
	m.mu.Unlock()
	if !first {
		<-m.ended
		return m.failure()
	}
	close(m.closing)
	m.ticker.close()
	for _, w := range m.workers {
		w.box.call(w.close)
	}
	for _, w := range m.workers {
		<-w.done
	}
	m.background.Wait()
	close(m.ended)
	return m.failure()
}

// handler routes the messages and connection failures that the transport reports to the manager's groups.
type handler struct{ m *Manager }

// Receive implements transport.Handler.
func (h handler) Receive(from ids.NodeID, batch []transport.Envelope) {
	h.m.monitor.heardFrom(from)
	h.m.noteReceived(batch)
	admitted := h.m.cfg.Witness == nil || h.m.cfg.Witness.Admits(from)
	for i := range batch {
		e := &batch[i]
		if e.Group == 0 {
			h.m.monitor.onHeartbeat(from, &e.Message)
			continue
		}
		g := h.m.Group(e.Group)
		if g == nil || g.id.Load() != e.Message.To || !admitted {
			h.m.strays.Add(1)
			continue
		}
		g.learnAddress(ids.ReplicaID(e.Message.From), from)
		if len(batch) > 1 || !g.w.tryAcknowledge(g, &e.Message) {
			g.w.box.message(g, &e.Message)
		}
	}
}

// Down implements transport.Observer.
func (h handler) Down(node ids.NodeID) { h.m.NodeDown(node) }

// NodeDown tells all groups that the given node appears to be down. Replicas whose leader is on that node forget the
// leader and campaign soon. If the node is in fact up, the voters that still hear from the leader reject the vote
// requests, and the replicas recognize the leader again at its next message. NodeDown does not block.
func (m *Manager) NodeDown(node ids.NodeID) {
	for _, w := range m.workers {
		w.box.call(func() { w.nodeDown(node) })
	}
}

// electionStaggerTicks staggers the election after a leader's node fails: the voters campaign this many ticks apart.
const electionStaggerTicks = 5

// rankWithout returns the position of this node's replica among the voters that are not on the given node. The second
// result is false if this node's replica is not a voter.
func (g *Group) rankWithout(node ids.NodeID) (rank int, voter bool) {
	for _, m := range *g.members.Load() {
		switch {
		case m.Replica == g.Replica():
			return rank, !m.Learner
		case !m.Learner && m.Node != node:
			rank++
		}
	}
	return 0, false
}

func (g *Group) replicaOn(node ids.NodeID) ids.ReplicaID {
	for _, m := range *g.members.Load() {
		if m.Node == node {
			return m.Replica
		}
	}
	return 0
}

// Unreachable implements transport.Handler.
func (h handler) Unreachable(_ ids.NodeID, group ids.GroupID, to ids.ReplicaID) {
	if g := h.m.Group(group); g != nil {
		g.w.box.message(g, &raftpb.Message{Type: raftpb.MsgUnreachable, From: uint64(to)})
	}
}
