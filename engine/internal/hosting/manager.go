package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/engine/variants"
	"dyno/internal/shrink"
	"dyno/internal/sleep"
	"dyno/wal"
)

// Groups opens and removes Raft groups. multiraft.Manager implements it.
type Groups interface {
	// Open opens a Raft group. The Manager always passes a value of type hosting.StateMachine.
	Open(multiraft.Spec, replica.StateMachine) (*multiraft.Group, error)
	Remove(context.Context, ids.GroupID) error
}

// Config contains the dependencies that a Manager needs to open and remove replicas.
type Config struct {
	Node        ids.NodeID
	Storage     *Storage
	Raft        Groups
	VotePromise time.Duration     // see multiraft.Spec
	Variant     *variants.Produce // an experimental variant of the produce path; nil by default
	// Producers limits the memory for the producers of all replicas. It is nil for no limit.
	Producers *partition.ProducerBudget

	// OnDamage, if set, is told when a group's data cannot be read, or its replica is closed because of damage. It must
	// not block.
	OnDamage func(ids.GroupID, error)
	// CloseGroup stops a Raft group and keeps its log. Only CloseDamaged and CloseReplica need it.
	CloseGroup func(context.Context, ids.GroupID) error

	// StartOrder lists the WAL streams in the order in which the node's start opens them; see wal.Log.LoadHeads.
	StartOrder []uint64
	// OnReplay, if set, is called while a replica opens: before each piece of its replay, when Replica.Group is still
	// nil, and with done set at the end. It may move the applied entries to the replica's files.
	OnReplay func(r *Replica, done bool)
}

// Spec describes a replica as the cluster metadata defines it.
type Spec struct {
	Name      string // the topic's name
	Topic     ids.TopicID
	Number    ids.Partition
	Placement *metadata.Partition
	Settings  partition.Settings
	Sites     replica.Sites
}

// Manager holds the replicas of one node. Any goroutine may look replicas up, at any time. Replicas may be opened,
// updated and removed only after Attach, and each replica by only one goroutine at a time. If there are damaged
// replicas, one goroutine must make all calls other than Remove.
type Manager struct {
	removals     atomic.Int64
	followerRead atomic.Bool // see TakeFollowerRead

	cfg Config

	// Directory finds a replica by topic and partition without a lock. It omits the replicas that are being removed.
	// Only the Manager changes it.
	Directory *multiraft.Directory[Replica]

	// refused duplicate batches of all replicas, even removed ones; see ParkedFull
	parkedFull     atomic.Uint64
	damagedAtStart map[ids.GroupID]wal.Run // the groups with damaged entries in the WAL that were not opened yet

	draining  atomic.Pointer[drainingNodes]            // nil unless another node's disk is full; see NoteFull
	producers atomic.Pointer[partition.ProducerBudget] // nil before Attach

	mu      sync.Mutex // guards the fields below
	byGroup map[ids.GroupID]*Replica
	peak    shrink.Peak // of byGroup
	damaged map[ids.GroupID]*Damaged
}

// TakeFollowerRead reports whether a consumer has read from a follower since the last call.
func (m *Manager) TakeFollowerRead() bool { return m.followerRead.Swap(false) }

// NewManager returns a Manager without replicas. The configuration is passed later, to Attach, because a starting node
// must answer lookups before its WAL is open.
func NewManager() *Manager {
	return &Manager{
		Directory: multiraft.NewDirectory[Replica](),
		damaged:   map[ids.GroupID]*Damaged{},
		byGroup:   map[ids.GroupID]*Replica{},
	}
}

// Attach sets the configuration. It is called once, before the first Open.
func (m *Manager) Attach(cfg Config) {
	m.producers.Store(cfg.Producers)
	if cfg.OnReplay == nil {
		cfg.OnReplay = func(*Replica, bool) {}
	}
	m.cfg, m.damagedAtStart = cfg, map[ids.GroupID]wal.Run{}
	for _, run := range slices.Backward(cfg.Storage.WAL.Damaged()) {
		m.damagedAtStart[ids.GroupID(run.Stream)] = run
	}
}

// Open opens this node's replica of the partition that s describes. Lookups find the replica once it is ready for use.
func (m *Manager) Open(s Spec) (*Replica, error) {
	group := s.Placement.Group
	if err := m.checkLog(group); err != nil {
		return nil, err
	}
	files, err := m.cfg.Storage.OpenFiles(s.Topic, s.Number, s.Placement.Group, &s.Settings)
	if err != nil {
		return nil, err
	}
	r := &Replica{Name: s.Name, Topic: s.Topic, Number: s.Number, Files: files, manager: m, group: group,
		FileLock: sleep.NewMutex()}
	if err := m.start(r, &s); err != nil {
		return nil, errors.Join(err, files.Close())
	}
	m.mu.Lock()
	m.byGroup[group] = r
	delete(m.damaged, group)
	m.mu.Unlock()
	m.Directory.Put(s.Topic, s.Name, s.Number, r)
	return r, nil
}

// start restores the state machine from the replica's files and opens the Raft group.
func (m *Manager) start(r *Replica, s *Spec) error {
	p := s.Placement
	conf, state, err := m.recoverFiles(r.Files, p.Group)
	if err != nil {
		return err
	}
	r.Partition, err = partition.New(partition.Config{
		Settings: s.Settings, Cold: r.Files, State: state, ParkedFull: &m.parkedFull,
		Budget: m.cfg.Producers, Topic: r.Topic, AdmitAll: IsInternal(s.Name),
	})
	if err != nil {
		return err
	}
	var remains []wal.Record
	if d := m.Damaged(p.Group); d != nil && d.MayReopen() {
		remains = *d.reopen.Load()
	}
	sites := s.Sites
	r.sites.Store(&sites)
	spec := multiraft.Spec{
		Group: p.Group, Replica: p.On(m.cfg.Node), Members: Members(p.Replicas),
		Conf: ConfSince(conf, p.Since), Since: p.Since, VotePromise: m.cfg.VotePromise, Sites: sites,
		Cold: ColdLog{r.Files, p.Group}, Snapshots: snapshots{r}, Essential: IsInternal(s.Name),
		Heads: m.heads(r, remains), HeadBytes: partition.ReplayBytes, Unreadable: r.unreadable,
		FreesSpace: func() bool { return r.Settings().Compact },
	}
	if spec.Since > 0 {
		spec.Term = p.Term
	}
	if spec.Conf == nil {
		spec.Members = Members(InitialMembers(p))
	}
	r.replayConf = spec.Conf
	if r.Group, err = m.cfg.Raft.Open(spec, StateMachine{r}); err != nil {
		r.ReleaseBudget()
		return err
	}
	r.Interceptor = m.cfg.Variant.Interceptor(r.Group)
	r.SetMembers(p.Replicas)
	r.Attach(r.Group)
	m.cfg.OnReplay(r, true)
	return nil
}

// recoverFiles returns the Raft membership and the partition state from the last checkpoint of the partition files. It
// also aligns the group's WAL stream with the last entry in those files.
func (m *Manager) recoverFiles(files *store.Log, g ids.GroupID) (*replica.Members, []byte, error) {
	state, err := files.State()
	if err != nil {
		return nil, nil, err
	}
	if at, _ := files.End(); at > 0 {
		term, err := files.Term(at)
		if err == nil {
			err = m.cfg.Storage.Realign(g, at, term)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	conf, state, err := replica.UnpackMembers(state)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", partition.ErrCheckpoint, err)
	}
	return conf, state, nil
}

// Update applies changes of the replica set, the replicas' sites and the topic settings to an open replica.
func (r *Replica) Update(s Spec) {
	r.SetMembers(s.Placement.Replicas)
	r.SetSites(s.Sites)
	r.SetSettings(s.Settings)
	r.Files.SetFileLimits(r.manager.cfg.Storage.fileBytes(&s.Settings), s.Settings.FileMS())
}

// AwaitReplay waits until a replica without peers has become leader and has applied its log. Until then, the high
// watermark may be below offsets that the replica acknowledged before it restarted. A replica with peers may depend on
// nodes that are down, so AwaitReplay returns immediately for such a replica.
func (r *Replica) AwaitReplay(ctx context.Context) error {
	if len(r.Nodes()) > 1 || r.replayed {
		return nil
	}
	err := r.awaitSoleVoter(ctx)
	if err == nil {
		_, err = r.Group.ReadIndex(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot replay the log of %s-%d: %w", r.Name, r.Number, err)
	}
	r.replayed = true
	return nil
}

// ErrStranded means that the only replica of a partition cannot lead, because its log still names other voters.
var ErrStranded = errors.New("the node's data is older than the move that left the only replica here; restore a " +
	"newer copy of the node, or delete the topic")

// replayPoll is how often awaitSoleVoter checks the progress of a replay.
const replayPoll = 5 * time.Millisecond

// awaitSoleVoter waits until the replay of the committed entries has made the replica the only voter.
func (r *Replica) awaitSoleVoter(ctx context.Context) error {
	info, _ := r.manager.cfg.Storage.WAL.Info(uint64(r.group))
	for ctx.Err() == nil {
		status := r.Group.Status() // before the members, which then are at least as new
		members := r.Group.Members()
		if status.Damage != nil || slices.Equal(members.Voters, []ids.ReplicaID{r.Group.Replica()}) {
			return nil
		}
		if status.Applied >= ids.LogIndex(info.State.Commit) {
			return ErrStranded
		}
		time.Sleep(replayPoll)
	}
	return context.Cause(ctx)
}

// Remove stops a replica and deletes its data. It first removes the replica from Manager.Directory. If a step fails,
// Get and All still return the replica, and another call of Remove resumes at that step.
func (m *Manager) Remove(r *Replica) error {
	r.removed.Store(true)
	r.ReleaseBudget()
	m.Directory.Remove(r.Topic, r.Number)
	if !r.groupRemoved {
		if err := m.cfg.Raft.Remove(context.Background(), r.Group.ID()); err != nil {
			return fmt.Errorf("cannot remove replica %s-%d: %w", r.Name, r.Number, err)
		}
		r.groupRemoved = true
	}
	if err := r.Files.Remove(); err != nil {
		return fmt.Errorf("cannot remove the files of %s-%d: %w", r.Name, r.Number, err)
	}
	m.removals.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	shrink.Delete(&m.byGroup, &m.peak, r.Group.ID())
	return nil
}

// Removals returns how many replicas Remove has removed.
func (m *Manager) Removals() int64 { return m.removals.Load() }

// Close closes the files of all replicas and returns the first error. It does not stop the Raft groups, which is the
// job of multiraft.Manager.
func (m *Manager) Close() error {
	var first error
	for _, r := range m.All() {
		first = cmp.Or(first, r.Files.Close())
	}
	return first
}

// Get returns the replica of a group, even if the replica is being removed. It returns nil if there is none.
func (m *Manager) Get(g ids.GroupID) *Replica {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byGroup[g]
}

// All returns all replicas, including the replicas that are being removed, sorted by Raft group id.
func (m *Manager) All() []*Replica {
	m.mu.Lock()
	list := slices.AppendSeq(make([]*Replica, 0, len(m.byGroup)), maps.Values(m.byGroup))
	m.mu.Unlock()
	slices.SortFunc(list, func(a, b *Replica) int { return cmp.Compare(a.Group.ID(), b.Group.ID()) })
	return list
}

// List is like All, but omits the replicas that are being removed.
func (m *Manager) List() []*Replica { return slices.DeleteFunc(m.All(), (*Replica).Removed) }

// Len returns the number of replicas that All returns.
func (m *Manager) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.byGroup)
}

// ParkedFull returns how many duplicate batches were refused because their partition already had too many duplicates
// waiting for the original batches to commit.
func (m *Manager) ParkedFull() uint64 { return m.parkedFull.Load() }
