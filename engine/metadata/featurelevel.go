package metadata

import (
	"fmt"
	"slices"
	"strings"

	"dyno/engine/ids"
)

// The cluster level identifies the formats that all nodes can read. A record, partition entry or peer
// message that an older dyno cannot read is written only after Image.Level has reached the level that introduced it.
// Levels only increase; see RaiseLevel.
//
// Records and snapshots use their required cluster level as their version, so an older dyno rejects them with
// ErrNewer. To add a level, name it here, make it LevelNewest, and give the new records a level method.
const (
	LevelFirst  = 1 // the level of a cluster that was never upgraded
	LevelGroups = 2 // adds SetGroupConfigs
	LevelNodes  = 3 // adds AddNode, RemoveNode, NodeRemoved and Rebalanced
	// LevelSites adds Empty, NodesLost, ReassignedMany, MinSitesKey and RestoreKey. It also changes how some older
	// records are applied, so their apply methods check the level.
	LevelSites  = 4
	LevelShared = 5 // lets large batches stay in WAL segments, where an older dyno cannot find them
	LevelMixed  = 6 // lets a consumer group have members of both the classic and the consumer protocol
	LevelAccess = 7 // adds ChangeAccess and SetListeners
	// LevelTransactions adds log compaction and transactions: their configs, their log entries, and version 2 of a
	// partition's state.
	LevelTransactions = 8
	LevelBudgets      = 9 // adds limits on the state that clients create
	// LevelSteps adds compaction in steps: its log entries, version 4 of a partition's state, and hollow entries.
	LevelSteps  = 10
	LevelSorted = 11 // lets a node sort its shared segments by partition
	// LevelIdentity gives the cluster a unique identity, which every connection between its nodes must present.
	LevelIdentity = 12
	// LevelMerged adds index format 2 of a partition's files. With it, a node merges the remains of old segments, and
	// drops the expired part of a file.
	LevelMerged  = 13
	LevelNewest  = LevelMerged
	levelCommand = "dyno cluster upgrade"
)

// leveled is implemented by records that may require a cluster level above LevelFirst.
type leveled interface{ level() int }

// levelOf returns the cluster level that r requires. This level is also the version number of the encoded record.
func levelOf(r Record) int {
	if l, ok := r.(leveled); ok {
		return l.level()
	}
	return LevelFirst
}

// levelOfConfigs returns the cluster level that the given configs require.
func levelOfConfigs(set map[string]string) int {
	if _, ok := set[producerExpiryKey]; ok {
		return LevelBudgets
	}
	for key, value := range set {
		if strings.HasPrefix(key, "log.cleaner.") || strings.HasSuffix(key, "cleanup.policy") && compacts(value) {
			return LevelTransactions
		}
	}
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

// Level returns the cluster level. Every current and future node supports that level.
func (m *Image) Level() int { return max(m.Cluster.Level, LevelFirst) }

// Upgrade returns instructions for raising the cluster level, or "" if this build supports no higher level.
func (m *Image) Upgrade() string {
	if m.Level() >= LevelNewest {
		return ""
	}
	return fmt.Sprintf("once every node runs this version of dyno, %s raises the level to %d", levelCommand,
		LevelNewest)
}

// Allows returns ErrLevel, ErrRaise or ErrStaleBroker if some node might be unable to read r. m must be the image of a
// leader that has applied all entries of earlier terms.
func (m *Image) Allows(r Record) error {
	if raise, ok := r.(*RaiseLevel); ok {
		return raise.Check(m)
	}
	if _, ok := r.(*NodesLost); ok {
		return nil // the proposer has checked the cluster levels of the surviving nodes
	}
	if need := levelOf(r); need > m.Level() {
		return fmt.Errorf(
			"%w: the cluster has level %d, and %s needs %d: once every node runs this version of dyno, run: %s",
			ErrLevel, m.Level(), r.kind(), need, levelCommand)
	}
	return nil
}

// RaiseLevel raises the cluster level permanently. Nodes lists every node of the cluster with the highest level
// that the node supports.
//
// Check validates the record before it enters the log. Once the record is in the log, it takes effect unconditionally.
// A node that is later started with an older dyno stops with ErrNewer, at this record or at a later snapshot.
type RaiseLevel struct {
	Level int         `json:"level"`
	Nodes []NodeLevel `json:"nodes"`
}

// NodeLevel is the highest cluster level that a node supports, as reported by one incarnation (process) of the node.
type NodeLevel struct {
	Node        ids.NodeID `json:"node"`
	Incarnation uint64     `json:"incarnation"`
	Level       int        `json:"level"`
}

func (*RaiseLevel) kind() string { return "raise_level" }
func (r *RaiseLevel) level() int { return r.Level }

func (r *RaiseLevel) check() error {
	if r.Level <= LevelFirst || r.Level > LevelNewest || len(r.Nodes) > BrokersMax {
		return fmt.Errorf("%w: cluster level %d or node count %d is out of range", ErrInvalidRecord, r.Level,
			len(r.Nodes))
	}
	return nil
}

// Check verifies that every node of the cluster supports the new cluster level. It fails with ErrRaise, or with
// ErrStaleBroker if a node has restarted since it reported its level. The error names the node and the remedy.
func (r *RaiseLevel) Check(m *Image) error {
	const reserved = "__transaction_state"
	if _, ok := m.Topic(reserved); ok && m.Level() < LevelTransactions && r.Level >= LevelTransactions {
		return fmt.Errorf("%w: transactions need the name of your topic %s: copy its records to another topic, "+
			"delete it, then try again", ErrRaise, reserved)
	}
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
			return fmt.Errorf(
				"%w: node %d can read level %d, not %d: restart it with this version of dyno, then try again",
				ErrRaise, b.Node, r.Nodes[i].Level, r.Level)
		}
	}
	return nil
}

func (r *RaiseLevel) apply(d *draft, _ int64) outcome {
	if r.Level > d.Level() {
		d.Cluster.Level = r.Level
		if r.Level >= LevelIdentity && d.Cluster.Identity == "" {
			d.Cluster.Identity = d.deriveIdentity()
		}
		d.emit(Change{Kind: LevelRaised})
	}
	return outcome{}
}
