package metadata

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
)

// A cluster's level says what all of its nodes can read. What an older dyno cannot read, a
// record, an entry of a partition or a message to a peer, is written only once Image.Level is
// that of the dyno which brought it. Levels only rise: see RaiseLevel.
//
// A level is also the version of the records and snapshots that came with it, so an older dyno
// refuses those with ErrNewer. To add one: name it here, make it LevelNewest, and give the new
// records a level method.
const (
	LevelFirst   = 1 // of clusters that were never raised
	LevelGroups  = 2 // SetGroupConfigs
	LevelNodes   = 3 // AddNode, RemoveNode, NodeRemoved, Rebalanced
	LevelSites   = 4 // Empty, NodesLost, ReassignedMany, MinSitesKey, RestoreKey; what apply does only from here on asks for it
	LevelShared  = 5 // no record: nodes keep large batches in shared segments, which an older dyno cannot read
	LevelMixed   = 6 // no record: a consumer group may have members of both protocols
	LevelNewest  = LevelMixed
	levelCommand = "dyno cluster upgrade"
)

// leveled is a record that came after the first level.
type leveled interface{ level() int }

// levelOf is the level from which on every node reads r, and the version of its envelope.
func levelOf(r Record) int {
	if l, ok := r.(leveled); ok {
		return l.level()
	}
	return LevelFirst
}

// levelOfConfigs is the level that configs need.
func levelOfConfigs(set map[string]string) int {
	for _, key := range []string{MinSitesKey, RestoreKey} {
		if _, ok := set[key]; ok {
			return LevelSites
		}
	}
	return LevelFirst
}

func (r *CreateTopic) level() int      { return levelOfConfigs(r.Configs) }
func (r *SetTopicConfigs) level() int  { return levelOfConfigs(r.Set) }
func (r *SetBrokerConfigs) level() int { return levelOfConfigs(r.Set) }

// Level is what all nodes can read, and will be able to read as long as the cluster lives.
func (m *Image) Level() int { return max(m.Cluster.Level, LevelFirst) }

// Upgrade says how the level can be raised; empty where this dyno knows no higher one.
func (m *Image) Upgrade() string {
	if m.Level() >= LevelNewest {
		return ""
	}
	return fmt.Sprintf("once every node runs this version of dyno, %s raises the level to %d", levelCommand, LevelNewest)
}

// Allows keeps a record out of the log that a node could not read: ErrLevel, ErrRaise,
// ErrStaleBroker. m is a leader's, who has applied all that came before its term.
func (m *Image) Allows(r Record) error {
	if raise, ok := r.(*RaiseLevel); ok {
		return raise.Check(m)
	}
	if _, ok := r.(*NodesLost); ok {
		return nil // the nodes that are left were asked
	}
	if need := levelOf(r); need > m.Level() {
		return fmt.Errorf("%w: the cluster has level %d, and %s needs %d: once every node runs this version of dyno, run: %s",
			ErrLevel, m.Level(), r.kind(), need, levelCommand)
	}
	return nil
}

// RaiseLevel gives the cluster a higher level, for ever. Nodes are all that the cluster has,
// with what each of them can read.
//
// Whether it may be written is asked before, see Check; what has come into the log is in force.
// A node that is started with an older dyno after that stops with ErrNewer, at this record or
// at a snapshot that follows it.
type RaiseLevel struct {
	Level int         `json:"level"`
	Nodes []NodeLevel `json:"nodes"`
}

// NodeLevel is the highest level that a node can read, in the incarnation that it is registered
// with.
type NodeLevel struct {
	Node        ids.NodeID `json:"node"`
	Incarnation uint64     `json:"incarnation"`
	Level       int        `json:"level"`
}

func (*RaiseLevel) kind() string { return "raise_level" }
func (r *RaiseLevel) level() int { return r.Level }

func (r *RaiseLevel) check() error {
	if r.Level <= LevelFirst || r.Level > LevelNewest || len(r.Nodes) > BrokersMax {
		return fmt.Errorf("%w: level %d of %d nodes", ErrInvalidRecord, r.Level, len(r.Nodes))
	}
	return nil
}

// Check says whether every node of the cluster m can read what the level brings. The error names
// one that cannot, and what to do: ErrRaise, or ErrStaleBroker for a node that has started
// again since it was asked.
func (r *RaiseLevel) Check(m *Image) error {
	for _, c := range m.Cluster.Replicas {
		if m.brokers[c.Node] == nil {
			return fmt.Errorf("%w: node %d has never been up: start it", ErrRaise, c.Node)
		}
	}
	for _, b := range m.Brokers() {
		i := slices.IndexFunc(r.Nodes, func(n NodeLevel) bool { return n.Node == b.Node })
		switch {
		case i < 0 || r.Nodes[i].Incarnation != b.Incarnation:
			return fmt.Errorf("%w: node %d: try again", ErrStaleBroker, b.Node)
		case r.Nodes[i].Level < r.Level:
			return fmt.Errorf("%w: node %d can read level %d, not %d: restart it with this version of dyno, then try again",
				ErrRaise, b.Node, r.Nodes[i].Level, r.Level)
		}
	}
	return nil
}

func (r *RaiseLevel) apply(d *draft, _ int64) outcome {
	if r.Level > d.Level() {
		d.Cluster.Level = r.Level
		d.tell(Change{Kind: LevelRaised})
	}
	return outcome{}
}
