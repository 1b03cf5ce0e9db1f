package health

import (
	"cmp"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/mutant"
)

const (
	// DownAfter is how long a node may be unreachable before it is down, like Kafka's broker.session.timeout.ms.
	DownAfter = 9 * time.Second
	// timeoutTicks is how long a link may be silent before it is broken. It equals Raft's election timeout.
	timeoutTicks = 30
	// A node is outdated if it has been without a controller for controllerTimeouts timeouts, which is enough to find a
	// bridge and to hold an election. It is also outdated if it lacks metadata that is metadataLagMax old.
	controllerTimeouts = 5
	metadataLagMax     = 5 * time.Second
	// catchingUpFor is how long a node counts as catching up after it has received old entries.
	catchingUpFor = 2 * time.Second
	// refreshEvery is the shortest time between two updates of the view. It is half of the heartbeat interval.
	refreshEvery = 100 * time.Millisecond
	// followerReadsFor is how long a node awaits commits after a consumer has read from one of its followers.
	followerReadsFor = time.Minute
	// forgetAfter is how long the view keeps a removed node after the last heartbeat in either direction.
	forgetAfter = time.Minute
)

// The reasons for which a node is outdated.
var (
	ErrNoController = errors.New("this node does not reach the controller")
	ErrOldMetadata  = errors.New("this node receives the metadata too slowly")
)

// Config configures a View.
type Config struct {
	Node    ids.NodeID
	Tick    time.Duration // the duration of a Raft tick
	Image   func() *metadata.Image
	Changed func() // called after a node's State has changed; it must not block
	Log     *slog.Logger
}

// Local is what a node knows of itself.
type Local struct {
	Stopping, DiskFull bool
	RefusesEntries     bool // see State
	ProducersFull      bool // the budget for producers is used up
	ReplicasMax        int  // how many replicas fit into the memory; 0 if there is no limit
	FollowerRead       bool // a consumer has read from a follower since the last description
	Controller         ids.NodeID
	Disk               DiskTotals
	DiskBacklog        bool // in the last second, more has waited for the WAL than one frame takes
	Clients            Traffic
}

// Traffic counts the bytes of the clients' connections since the node has started.
type Traffic struct{ Received, Sent int64 }

// DiskTotals counts the work of the WAL since it was opened.
type DiskTotals struct {
	Syncs, Bytes int64
	Time         time.Duration // in writes and syncs
}

// State is the health of one node.
type State struct {
	Node ids.NodeID

	// The metadata supplies these fields. A node that is not registered counts as fenced.
	Fenced, Draining bool

	// This node's observations supply these fields.
	Reached    bool       // messages pass in both directions
	Via        ids.NodeID // the node that relays the messages, or 0
	LosesLarge bool       // the direct link passes only small messages
	Steady     bool       // the node is reached, and has not been unreachable lately
	Silent     bool       // the node has been unreachable for DownAfter
	Reports    bool       // the node's version of dyno sends the fields below

	// The node's last report supplies these fields.
	Stopping, DiskFull bool
	RefusesEntries     bool   // the node stores only new metadata until it has freed memory for its index
	Slow               bool   // the node's disk or link is much slower than those of the other nodes, or Withdrawn
	Withdrawn          bool   // the node has given up its leaderships because it could not commit
	Outdated           bool   // the node's metadata may be out of date
	CatchingUp         bool   // the node receives entries that were committed long ago
	Producers          Budget // the node's memory for idempotent and transactional producers
	ReplicasMax        int    // how many replicas fit into the node's memory; 0 if no limit is known
}

// Budget is what a node has reported of one of its budgets.
type Budget int8

// The states of a budget.
const (
	BudgetUnknown Budget = iota // the node is starting, or runs an older dyno
	BudgetHasRoom
	BudgetUsedUp
)

// Down reports whether the node must be left out of in-sync sets and majorities.
func (s State) Down() bool { return s.Fenced || s.Silent }

// ExchangesRecords reports whether records pass between the node and this node, directly or over a bridge.
func (s State) ExchangesRecords() bool { return s.Reached && (!s.LosesLarge || s.Via != 0) }

// MayLead reports whether the node may receive a leadership that has to move.
func (s State) MayLead() bool { return !s.Down() && !s.Draining && !s.DiskFull }

// Unfit reports whether the node should hand its leaderships to other replicas.
func (s State) Unfit() bool { return s.Slow || s.Outdated }

// Fit reports whether the node may receive a leadership that could also stay where it is.
func (s State) Fit() bool {
	recordsPass := s.ExchangesRecords() || mutant.BlindReturn.On()
	linked := s.Steady && recordsPass || mutant.NoDamping.On()
	keepsUp := !s.Unfit() && !s.CatchingUp
	return s.MayLead() && linked && keepsUp
}

// ServesConsumers reports whether a leader may send consumers to an in-sync replica on the node.
func (s State) ServesConsumers() bool { return s.MayLead() && s.ExchangesRecords() && !s.Outdated }

// Dependable reports whether an in-sync replica on the node would commit new records at once.
func (s State) Dependable() bool {
	available := !s.Down() && s.ExchangesRecords()
	return available && !s.DiskFull && !s.CatchingUp
}

// CanCommit reports whether the node could help to commit a group's entries in place of a leader that cannot. A node
// that refuses entries still stores those of the metadata group.
func (s State) CanCommit(group ids.GroupID) bool {
	refuses := s.RefusesEntries && group != ids.MetadataGroup
	storesEntries := !s.DiskFull && !refuses
	return s.Reached && storesEntries && !s.Withdrawn
}

// View is a node's view of the health of all nodes, including itself. It is safe for concurrent use.
type View struct {
	Relayed atomic.Int64 // the messages that this node has forwarded for other nodes
	Paced   atomic.Int64 // the messages that have passed through the queue of a pacer

	cfg     Config
	timeout time.Duration
	started time.Time
	logged  []State // belongs to LogChanges

	router      atomic.Pointer[router]
	local       atomic.Pointer[func() Local]
	refreshedAt atomic.Int64 // since started
	currentRate atomic.Int64 // the highest rate of new records to any node, in bytes per second
	backlogAt   atomic.Int64 // when old entries last arrived, since started; 0 if never
	// These slices are in the order of the node ids. They are replaced under mu, and never modified.
	neighbors atomic.Pointer[[]*neighbor]
	states    atomic.Pointer[[]State]
	outdated  atomic.Pointer[error]

	mu                   sync.Mutex // guards the fields below, and most fields of each neighbor
	own                  report     // without the fields that depend on the receiver
	updatedAt            time.Time
	controlledAt         time.Time    // when the controller was last reached
	awaited              ids.LogIndex // an index of the metadata that the controller had at awaitedSince
	awaitedSince         time.Time
	disk                 DiskTotals // as of measuredAt
	clients              Traffic    // as of measuredAt
	measuredAt           time.Time
	diskJudge, linkJudge judge
	congestedSeconds     int // for how much longer a congestion of the other nodes' links explains a queue
	lateCommitAt         time.Time
	followerReadAt       time.Time
	withdrawal           withdrawal
	scratch              []State
}

// New returns a view that knows no other node yet.
func New(cfg Config) *View {
	now := time.Now()
	v := &View{cfg: cfg, timeout: timeoutTicks * cfg.Tick, started: now, updatedAt: now, controlledAt: now,
		measuredAt: now, own: report{run: rand.Uint64()>>32 + 1}}
	v.neighbors.Store(new([]*neighbor))
	v.states.Store(new([]State))
	v.outdated.Store(new(error))
	return v
}

// SetLocal sets the function that describes this node. The function must not block. Until it is set, the node is not
// outdated, and does not measure its speed.
func (v *View) SetLocal(f func() Local) { v.local.Store(&f) }

// Timeout returns how long a node counts as reached after its last heartbeat.
func (v *View) Timeout() time.Duration { return v.timeout }

// Of returns the health of a node. It takes no lock.
func (v *View) Of(node ids.NodeID) State {
	s, states := State{Node: node}, *v.states.Load()
	if at, ok := slices.BinarySearchFunc(states, node, func(s State, id ids.NodeID) int {
		return cmp.Compare(s.Node, id)
	}); ok {
		s = states[at]
	} else if node == v.cfg.Node {
		s.Reached = true
		s.Steady = true
		s.Reports = true
	}
	b, registered := v.cfg.Image().Broker(node)
	s.Fenced, s.Draining = !registered || b.Fenced, registered && b.Draining
	return s
}

// AwaitsCommits implements multiraft.Config.AwaitsCommits. It returns false only for a node that has reported that no
// consumer reads from its followers. It takes no lock.
func (v *View) AwaitsCommits(node ids.NodeID) bool {
	n := v.find(node)
	return n == nil || !n.noFollowerReads.Load()
}

// All returns the health of this node and of the nodes that it exchanges heartbeats with.
func (v *View) All() (all []State) {
	for _, s := range *v.states.Load() {
		all = append(all, v.Of(s.Node))
	}
	return all
}

// WithoutRoomForProducers returns the other nodes whose budget for producers is used up, in ascending order.
func (v *View) WithoutRoomForProducers() (nodes []ids.NodeID) {
	for _, s := range *v.states.Load() {
		if s.Producers == BudgetUsedUp && s.Node != v.cfg.Node {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// Outdated returns the reason why this node's metadata may be out of date, or nil. It takes no lock.
func (v *View) Outdated() error { return *v.outdated.Load() }

func (v *View) list() []*neighbor { return *v.neighbors.Load() }

func (v *View) search(node ids.NodeID) (list []*neighbor, at int, found bool) {
	list = v.list()
	at, found = slices.BinarySearchFunc(list, node, func(n *neighbor, id ids.NodeID) int {
		return cmp.Compare(n.id, id)
	})
	return list, at, found
}

func (v *View) find(node ids.NodeID) *neighbor {
	if list, at, found := v.search(node); found {
		return list[at]
	}
	return nil
}

// add returns a neighbor, which it creates if necessary. The caller holds mu.
func (v *View) add(node ids.NodeID) *neighbor {
	list, at, found := v.search(node)
	if !found {
		list = slices.Insert(slices.Clone(list), at, &neighbor{id: node, used: time.Now()})
		v.neighbors.Store(&list)
	}
	return list[at]
}

// Refresh updates the view, unless that has just been done. Heartbeats call it. A node that may neither send nor
// receive heartbeats must also call it about once a second.
func (v *View) Refresh() {
	last, age := v.refreshedAt.Load(), time.Since(v.started)
	if age-time.Duration(last) >= refreshEvery && v.refreshedAt.CompareAndSwap(last, int64(age)) {
		v.refresh()
	}
}

func (v *View) refresh() {
	var local *Local
	if f := v.local.Load(); f != nil {
		local = new((*f)())
	}
	if v.update(local) {
		v.cfg.Changed()
	}
}

// update reports whether a state has changed.
func (v *View) update(local *Local) (changed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	removed := func(n *neighbor) bool { return now.Sub(n.used) > forgetAfter && v.cfg.Image().Stranger(n.id) }
	if slices.ContainsFunc(v.list(), removed) {
		v.neighbors.Store(new(slices.DeleteFunc(slices.Clone(v.list()), removed)))
	}
	v.updateLinks(now, now.Sub(v.updatedAt))
	v.updatedAt, v.own.metadata = now, v.cfg.Image().Index
	if local == nil {
		v.controlledAt, v.measuredAt = now, now
	} else {
		v.describeSelf(local, now)
	}
	states := append(v.scratch[:0], stateOf(v.cfg.Node, &v.own))
	states[0].Reached, states[0].Steady = true, true
	for _, n := range v.list() {
		s := stateOf(n.id, &n.report)
		s.Reached = n.reach.works
		s.Steady = n.reach.trusted(now)
		s.Silent = n.silent >= DownAfter
		s.Via = ids.NodeID(n.via.Load())
		s.LosesLarge = n.losesLarge()
		states = append(states, s)
	}
	slices.SortFunc(states, func(a, b State) int { return cmp.Compare(a.Node, b.Node) })
	v.scratch = states
	if slices.Equal(*v.states.Load(), states) {
		return false
	}
	v.states.Store(new(slices.Clone(states)))
	return true
}

func stateOf(node ids.NodeID, r *report) State {
	s := State{Node: node, Reports: r.run != 0, Stopping: r.has(stopping), DiskFull: r.has(diskFull),
		Slow: r.has(slow), Outdated: r.has(outdated), CatchingUp: r.has(catchingUp), ReplicasMax: int(r.replicasMax),
		Withdrawn: r.has(withdrawn), RefusesEntries: r.has(refusesEntries)}
	if r.has(producersFit) {
		s.Producers = BudgetHasRoom
	} else if r.has(producersFull) {
		s.Producers = BudgetUsedUp
	}
	return s
}

func (v *View) describeSelf(local *Local, now time.Time) {
	if now.Sub(v.measuredAt) >= time.Second-refreshEvery/2 {
		v.measure(local, now)
	}
	if err := v.checkMetadata(local.Controller, now); err != v.Outdated() {
		v.outdated.Store(new(err))
	}
	v.checkRecovery(now)
	if local.FollowerRead {
		v.followerReadAt = now
	}
	backlogAt := time.Duration(v.backlogAt.Load())
	v.own.replicasMax = int64(local.ReplicasMax)
	v.own.flags = flagIf(local.Stopping, stopping) | flagIf(local.DiskFull, diskFull) |
		flagIf(local.ReplicasMax > 0, limitsReplicas) | flagIf(v.withdrawal.cause != nil, slow|withdrawn) |
		flagIf(now.Sub(v.lateCommitAt) < overloadMemory, commitsLate) | flagIf(local.RefusesEntries, refusesEntries) |
		flagIf(!local.ProducersFull, producersFit) | flagIf(local.ProducersFull, producersFull) |
		flagIf(now.Sub(v.followerReadAt) >= followerReadsFor, noFollowerReads) |
		flagIf(v.diskJudge.slow || v.linkJudge.slow, slow) | flagIf(v.Outdated() != nil, outdated) |
		flagIf(backlogAt != 0 && now.Sub(v.started)-backlogAt < catchingUpFor, catchingUp)
}

// checkMetadata returns the reason why this node is outdated, or nil.
func (v *View) checkMetadata(controller ids.NodeID, now time.Time) error {
	newest := v.own.metadata
	if n := v.find(controller); n != nil && n.reach.works {
		v.controlledAt, newest = now, n.report.metadata
	} else if controller == v.cfg.Node {
		v.controlledAt = now
	}
	if v.own.metadata >= min(v.awaited, newest) {
		v.awaited, v.awaitedSince = newest, now
	}
	switch {
	case mutant.NeverOutdated.On():
	case now.Sub(v.controlledAt) >= controllerTimeouts*v.timeout:
		return ErrNoController
	case now.Sub(v.awaitedSince) >= metadataLagMax:
		return ErrOldMetadata
	}
	return nil
}

// LogChanges logs what has changed since the previous call. Heartbeats do not log, because logging may block. Only one
// goroutine may call LogChanges.
func (v *View) LogChanges() {
	before, after := v.logged, *v.states.Load()
	v.logged = after
	for _, s := range after {
		var was State
		if at := slices.IndexFunc(before, func(b State) bool { return b.Node == s.Node }); at >= 0 {
			was = before[at]
		}
		switch log := v.cfg.Log; {
		case s.Node != v.cfg.Node:
			bridged := s.Via != 0 && s.Reached
			wasBridged := was.Via != 0 && was.Reached
			if bridged && (was.Via != s.Via || !was.Reached) {
				log.Warn("the link to a node is broken: sending through another node", "peer", s.Node, "via", s.Via)
			} else if s.Via == 0 && s.Reached && wasBridged {
				log.Info("the link to a node works again", "peer", s.Node)
			}
		case s.Slow && !was.Slow && !s.Withdrawn:
			log.Warn("this node is slow: handing over its leaderships", "err", v.Slowness())
		case s.Outdated && !was.Outdated:
			log.Warn("the metadata may be out of date: sending clients to other nodes", "err", v.Outdated())
		case was.Unfit() && !s.Unfit():
			log.Info("this node is fit to lead again")
		}
	}
}
