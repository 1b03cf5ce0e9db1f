package enginetest

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// Config describes a cluster. A zero value selects the default given in the field's comment.
type Config struct {
	Nodes      int // default 3
	Partitions int // default 1
	Replicas   int // replicas per partition; default 3, or Nodes if that is lower
	// Seed seeds the network's random choices and determines which unsynced data survives a power cut.
	Seed uint64
	// ByHand makes every node delay each log append until the test calls Node.Pass. Without ByHand, a node writes its
	// appends immediately unless the test has called Node.Hold.
	ByHand bool
	// SegmentBytes is the segment size of each node's log. The default is 256 KiB.
	SegmentBytes int64
	// TailBytes limits the total size of the recent log entries that each node caches in memory. The default is 32 KiB.
	TailBytes int64
	// SendBytesMax is multiraft.Config.SendBytesMax.
	SendBytesMax int64
	// Files lets nodes offload entries to partition files, delete old entries from those files, and send snapshots.
	// FileBytes is the size of each file. The default is 1 KiB.
	Files     bool
	FileBytes int64
	// NoHoles gives the logs a file system that cannot punch holes. The space of deleted records in a shared WAL
	// segment is then freed by rewriting the segment without them.
	NoHoles bool
	// Lag is how many entries a learner may be behind the leader and still be promoted to voter. The default is 16.
	Lag ids.LogIndex
	// MinInsync is how many voters must store a batch before it is acknowledged with acks=all. A majority is always
	// required, even if MinInsync is lower or 0.
	MinInsync int
	// MinSites is how many sites must store an entry before it becomes visible; see replica.Sites. The cluster has two
	// sites: node 2 is in the first, and all other nodes are in the second.
	MinSites int
	// VotePromise is how long a voter refuses to vote after granting the leader a lease; see replica.Config. Zero
	// disables leases. The nodes' clocks run at different rates, so that the leases are tested under clock drift.
	VotePromise time.Duration
	// Replica is the configuration template for every replica. The defaults are an election timeout of 10 ticks, a
	// heartbeat every 2 ticks, a snapshot retry every 50 ticks, 8 KiB of entries per message and 16 KiB in flight per
	// peer. The byte limits are low because segments are small, and the data in flight when a disk becomes full must
	// fit into the log's reserved space.
	Replica replica.Config
}

func (c *Config) setDefaults() {
	c.Nodes = cmp.Or(c.Nodes, 3)
	c.Partitions = cmp.Or(c.Partitions, 1)
	c.Replicas = cmp.Or(c.Replicas, min(3, c.Nodes))
	c.SegmentBytes = cmp.Or(c.SegmentBytes, 256<<10)
	c.TailBytes = cmp.Or(c.TailBytes, 32<<10)
	c.FileBytes = cmp.Or(c.FileBytes, 1<<10)
	c.Lag = cmp.Or(c.Lag, 16)
	c.Replica.ElectionTicks = cmp.Or(c.Replica.ElectionTicks, 10)
	c.Replica.HeartbeatTicks = cmp.Or(c.Replica.HeartbeatTicks, 2)
	c.Replica.SnapshotTicks = cmp.Or(c.Replica.SnapshotTicks, 50)
	c.Replica.MessageBytesMax = cmp.Or(c.Replica.MessageBytesMax, 8<<10)
	c.Replica.InflightBytesMax = cmp.Or(c.Replica.InflightBytesMax, 16<<10)
}

// Cluster consists of the nodes, the network between them, and the invariant checker. Its methods and those of its
// nodes must be called from the goroutine that started the synctest bubble.
type Cluster struct {
	cfg       Config
	net       *transport.Network
	nodes     []*Node
	nowMS     atomic.Int64 // the wall clock of all nodes
	createdAt time.Time    // synctest time of the cluster's creation; zero point of the nodes' lease clocks

	meta        *metadata.State              // cluster metadata, which says which nodes host which replicas
	replicaNode map[ids.ReplicaID]ids.NodeID // node of every replica that ever existed
	moved       int                          // number of completed replica reassignments

	sharing atomic.Bool // whether nodes may keep batches in shared WAL segments

	leaseReads uint64 // reads served under a leader lease; updated when a node stops

	defaultLink transport.Link         // behaviour of every link that is not cut
	cuts        map[[2]ids.NodeID]bool // links that are cut, keyed by sender and receiver
	reads       []*Latest              // pending reads, in start order

	mu sync.Mutex // guards the fields below, which the nodes' Raft workers modify
	trace
	checker
	reclaimed reclaimed
}

// New creates a cluster and starts all nodes. There is no leader yet; see Node.Campaign and Node.Tick.
func New(cfg Config) *Cluster {
	cfg.setDefaults()
	c := &Cluster{cfg: cfg, createdAt: time.Now(), net: transport.NewNetwork(cfg.Seed), cuts: map[[2]ids.NodeID]bool{},
		replicaNode: map[ids.ReplicaID]ids.NodeID{}}
	c.trace.init()
	c.initMetadata()
	c.checker.init(c)
	c.nowMS.Store(1_000_000)
	for i := range cfg.Nodes {
		c.nodes = append(c.nodes, newNode(c, ids.NodeID(i+1)))
	}
	for _, n := range c.nodes {
		n.Start()
	}
	return c
}

// Close stops all nodes, so that every goroutine in the bubble exits.
func (c *Cluster) Close() {
	for _, n := range c.nodes {
		if n.up {
			n.Crash()
		}
	}
	c.net.Close()
}

// Node returns the node with the given id. Ids start at 1.
func (c *Cluster) Node(id ids.NodeID) *Node { return c.nodes[id-1] }

// Nodes returns all nodes, sorted by id.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// group returns the Raft group id of partition p. The partitions' ids start right after the metadata group's id.
func group(p int) ids.GroupID { return ids.MetadataGroup + 1 + ids.GroupID(p) }

func partitionOf(g ids.GroupID) int { return int(g - ids.MetadataGroup - 1) }

// Replicas returns the nodes that host partition p according to the metadata, including joining and leaving replicas.
func (c *Cluster) Replicas(p int) (list []*Node) {
	for _, r := range c.Placed(p).Replicas {
		list = append(list, c.Node(r.Node))
	}
	return list
}

// holders returns the nodes that have a replica of partition p or are assigned one in the metadata, sorted by id.
func (c *Cluster) holders(p int) (list []*Node) {
	placed := c.Placed(p)
	for _, n := range c.nodes {
		if n.parts[p] != nil || placed.On(n.id) != 0 {
			list = append(list, n)
		}
	}
	return list
}

// Leader returns the node that leads partition p in the highest term, or nil if no node considers itself the leader.
func (c *Cluster) Leader(p int) (leader *Node) {
	best := ids.Term(0)
	for _, n := range c.nodes {
		if st, ok := n.Status(p); ok && st.State == replica.Leader && st.Term > best {
			leader, best = n, st.Term
		}
	}
	return leader
}

// settle waits until the cluster is idle, writes the pending log appends unless the test holds them back, and collects
// the completed reads.
func (c *Cluster) settle() {
	for {
		c.waitIdle()
		if !c.passOne() {
			break
		}
	}
	c.finishReads()
}

func (c *Cluster) passOne() bool {
	if c.cfg.ByHand {
		return false
	}
	for _, n := range c.nodes {
		if n.up && !n.slow && n.store.waiting() > 0 {
			n.pass()
			return true
		}
		if n.up && n.grant() {
			return true
		}
	}
	return false
}

// Advance advances the clocks of the network, the synctest bubble and the logs by d. It delivers the messages that
// become due, one batch at a time. It does not tick any node.
func (c *Cluster) Advance(d time.Duration) {
	c.net.Advance(d)
	c.sleep(d)
	c.settle()
}

// sleep advances the synctest bubble's clock by d. Each log needs time to pass in order to confirm its last write.
func (c *Cluster) sleep(d time.Duration) {
	c.nowMS.Add(d.Milliseconds())
	time.Sleep(d)
	c.waitIdle()
}

// waitIdle waits until all goroutines are blocked, and then checks each replica's view of its Raft membership.
func (c *Cluster) waitIdle() {
	synctest.Wait()
	for _, n := range c.nodes {
		if n.up {
			n.recycling.finish()
			n.store.sampleFull()
			for p := range c.cfg.Partitions {
				if m := n.parts[p]; m != nil {
					c.checkMembers(m)
				}
			}
		}
	}
}

// Stabilize delivers messages and their responses until none are left.
func (c *Cluster) Stabilize() {
	c.settle()
	for {
		before := c.net.Stats()
		c.Advance(max(c.defaultLink.DelayMax, time.Millisecond))
		after := c.net.Stats()
		if before == after {
			return
		}
	}
}

// SetLinks applies the network behaviour l to every link that is not cut.
func (c *Cluster) SetLinks(l transport.Link) {
	c.defaultLink = l
	c.applyLinks()
}

// Cut cuts the link from one node to another, in that direction only.
func (c *Cluster) Cut(from, to ids.NodeID) {
	c.cuts[[2]ids.NodeID{from, to}] = true
	c.applyLinks()
}

// Join restores the link from one node to another after Cut.
func (c *Cluster) Join(from, to ids.NodeID) {
	delete(c.cuts, [2]ids.NodeID{from, to})
	c.applyLinks()
}

// Heal restores all links.
func (c *Cluster) Heal() {
	clear(c.cuts)
	c.applyLinks()
}

func (c *Cluster) applyLinks() {
	c.net.SetLinks(c.defaultLink)
	for way := range c.cuts {
		c.net.SetLink(way[0], way[1], transport.Link{Cut: true})
	}
}

// Rest repairs all links, nodes and disks, and then ticks the cluster until it has converged: all reassignments are
// complete, every partition has a leader, and all replicas have applied the same entries. Rest also calls the given
// callback in each round, and does not finish before the callback returns true. Rest returns an error if the cluster
// has not converged after the given number of rounds.
func (c *Cluster) Rest(rounds int, also func() bool) error {
	c.Heal()
	c.SetLinks(transport.Link{})
	for _, n := range c.nodes {
		n.slow = false
		n.FreeDisk()
		if !n.up {
			n.Start()
		}
	}
	c.Advance(2 * time.Second) // gives a full log time to notice the free disk space
	for range rounds {
		for _, n := range c.nodes {
			n.Tick()
			for n.Release(); n.Grant(); n.Release() {
			}
			n.See()
			c.Advance(time.Millisecond)
		}
		for p := range c.cfg.Partitions {
			if leader := c.Leader(p); leader != nil {
				leader.Step(p)
			}
		}
		if content := also(); content && c.converged() {
			return nil
		}
	}
	return fmt.Errorf("cluster did not converge after %d rounds:\n%s", rounds, c.StatusText())
}

// converged reports whether no reassignment is in progress, every partition has a leader, and all replicas have applied
// all committed entries and made them visible to readers.
func (c *Cluster) converged() bool {
	for p := range c.cfg.Partitions {
		leader, end := false, c.committed(p)
		if c.Placed(p).Target != nil {
			return false
		}
		for _, n := range c.nodes {
			st, ok := n.Status(p)
			if n.leaving[p] != nil || ok != slices.Contains(c.Replicas(p), n) {
				return false
			}
			if !ok {
				continue
			}
			o := n.parts[p].Offsets()
			caughtUp := st.Applied == end && st.Last == end
			if !caughtUp || n.store.waiting() > 0 || o.HighWatermark != o.LogEnd {
				return false
			}
			leader = leader || st.State == replica.Leader
		}
		if !leader {
			return false
		}
	}
	return true
}

// StatusText returns one status line per partition and node.
func (c *Cluster) StatusText() (text string) {
	for p := range c.cfg.Partitions {
		for _, n := range c.holders(p) {
			st, ok := n.Status(p)
			if !ok {
				text += fmt.Sprintf("p%d node %d: %s\n", p, n.id,
					map[bool]string{true: "not open", false: "down"}[n.up])
				continue
			}
			o := n.parts[p].Offsets()
			text += fmt.Sprintf("p%d node %d: %s term=%d leader=%d commit=%d applied=%d last=%d hw=%d leo=%d",
				p, n.id, st.State, st.Term, c.replicaNode[st.Leader], st.Commit, st.Applied, st.Last, o.HighWatermark,
				o.LogEnd)
			if held := n.store.waiting(); held > 0 {
				text += fmt.Sprintf(" held=%d", held)
			}
			if st.Damage != nil {
				text += fmt.Sprintf(" damage=%v", st.Damage)
			}
			text += "\n"
		}
	}
	return text
}
