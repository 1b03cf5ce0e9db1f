package leadership

import (
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
)

// CatchingUp appears in the response of /readyz while a serving node's replicas are behind their leaders.
const CatchingUp = "catching up"

const (
	// catchUpMax is how old the leader's commit index may be when a replica reaches it. If catching up took longer,
	// many more records may have been committed meanwhile, so the replica asks for the commit index again.
	catchUpMax = 2 * time.Second
	// electionWait is how long a node waits for a partition that has no leader.
	electionWait = 10 * time.Second
)

// Readiness decides the answer of /readyz. A restarted node is ready only once its replicas have caught up, so that a
// rolling restart does not stop the next node too early. The in-sync sets in the metadata do not prove that: they
// tolerate thousands of missing entries of any size, and may date from before the restart. So each replica also asks
// its leader for the commit index, and must apply its log up to that index. Readiness is safe for concurrent use.
type Readiness struct {
	*Config
	repairStalled func(ids.GroupID) bool
	caughtUp      atomic.Bool // all replicas have been in sync at some time since startup

	mu       sync.Mutex               // guards the map, and the field leaderless of its values
	catchUps map[ids.GroupID]*catchUp // for the partitions that the node had at its start; nil until a replica opens
}

// NewReadiness makes each open replica ask its leader for the commit index. It does not wait for the answers. The
// callback reports whether the repair of a replica waits for another node, or has found no good copy.
func NewReadiness(cfg *Config, repairStalled func(ids.GroupID) bool) *Readiness {
	r := &Readiness{Config: cfg, repairStalled: repairStalled, catchUps: map[ids.GroupID]*catchUp{}}
	for p := range replicatedOn(cfg.Meta.Image(), cfg.Meta.Node) {
		r.catchUps[p.Group] = nil
		if local := cfg.Replicas.Get(p.Group); local != nil {
			r.catchUps[p.Group] = startCatchUp(local.Group)
		}
	}
	return r
}

// catchUp waits until one replica has applied a recent commit index of its leader.
type catchUp struct {
	group      weak.Pointer[multiraft.Group] // the map of the Readiness must not keep a deleted replica alive
	done       atomic.Bool
	leaderless time.Time // since when every check has found no leader; zero if the last check found a leader

	// After the first request, only the group's worker uses these fields.
	asked   time.Time
	applied ids.LogIndex // the index that the replica had applied when it asked
}

func startCatchUp(g *multiraft.Group) *catchUp {
	c := &catchUp{group: weak.Make(g)}
	c.ask(g.Status().Applied)
	return c
}

func (c *catchUp) ask(applied ids.LogIndex) {
	c.asked, c.applied = time.Now(), applied
	if g := c.group.Value(); g != nil {
		g.BeginReadIndex(c)
	}
}

// ReadReady implements replica.ReadWaiter. An error means that the replica has stopped, so it cannot catch up.
func (c *catchUp) ReadReady(index ids.LogIndex, err error) {
	if err == nil && index > c.applied && time.Since(c.asked) > catchUpMax {
		c.ask(index)
		return
	}
	c.done.Store(true)
}

// Check returns nil if the node serves, is not draining, has current metadata, and has caught up since its start.
// A node with a full disk does not have to catch up.
func (r *Readiness) Check() error {
	if err := r.Life.Ready(); err != nil {
		return err
	}
	if d := r.Life.DrainPhase(); d != nil {
		return fmt.Errorf("%w: stopping: phase %s, %d partitions left", lifecycle.ErrNotReady, d.Phase, d.Left)
	}
	if err := r.Health.Outdated(); err != nil {
		return fmt.Errorf("%w: %w", lifecycle.ErrNotReady, err)
	}
	if r.caughtUp.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	img, behind := r.Meta.Image(), 0
	for p := range replicatedOn(img, r.Meta.Node) {
		if r.isBehind(p) {
			behind++
		}
	}
	if behind > 0 && !r.DiskFull() {
		return fmt.Errorf("%w: %s with the leaders of %d partitions", lifecycle.ErrNotReady, CatchingUp, behind)
	}
	r.caughtUp.Store(true)
	return nil
}

// isBehind reports whether the node must wait for its replica of p. The node does not wait for these replicas:
//
//   - a replica that a reassignment adds or removes;
//   - a replica whose group cannot elect a leader, or whose repair has stalled, because the replica may need a node
//     that starts only after this node.
func (r *Readiness) isBehind(p *metadata.Partition) bool {
	self, local := r.Meta.Node, r.Replicas.Get(p.Group)
	up := slices.DeleteFunc(metastore.NodesOf(p), func(n ids.NodeID) bool { return r.Health.Of(n).Down() })
	if slices.Contains(p.Adding, self) || slices.Contains(p.Removing, self) || len(up) < ids.Majority(len(p.Replicas)) {
		return false
	}
	if local == nil { // the replica is being repaired, or copied from a backup
		return !r.repairStalled(p.Group)
	}
	inSync := slices.Contains(p.ISR, self)
	c, atStart := r.catchUps[p.Group]
	if !atStart {
		return !inSync && !r.Health.Of(p.Leader).Down()
	}
	if c == nil || c.group.Value() != local.Group { // the replica has opened, or was reopened after a repair
		c = startCatchUp(local.Group)
		r.catchUps[p.Group] = c
	}
	switch {
	case local.Group.Status().Leader != 0:
		c.leaderless = time.Time{}
	case c.leaderless.IsZero():
		c.leaderless = time.Now()
	case time.Since(c.leaderless) > electionWait:
		return !inSync && !r.Health.Of(p.Leader).Down() // there may be a leader that this node cannot reach
	}
	return !inSync || !c.done.Load()
}

// replicatedOn yields the partitions that have a replica on node and at least one more replica.
func replicatedOn(img *metadata.Image, node ids.NodeID) iter.Seq[*metadata.Partition] {
	return func(yield func(*metadata.Partition) bool) {
		for _, t := range img.Topics() {
			for i := range t.Partitions {
				if p := &t.Partitions[i]; len(p.Replicas) > 1 && p.On(node) != 0 && !yield(p) {
					return
				}
			}
		}
	}
}
