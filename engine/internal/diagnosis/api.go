package diagnosis

import (
	"iter"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
	"dyno/internal/problem"
)

const (
	// StuckAfter is the least age of admin.Led.OldEnd.
	StuckAfter = stuckAfter
	// BlockedMargin is the age from which a leader must report an open transaction in admin.Led.Blocker.
	BlockedMargin = blockedMargin
	// StateAdded is the state of a node that was added and has not started yet.
	StateAdded = stateAdded
)

var (
	// ErrNotAsked is the answer of the other nodes while this node has not opened its peer port.
	ErrNotAsked = errNotAsked
	// NoMajority is the Problem.Kind of a cluster that has no majority.
	NoMajority = kinds[noMajority].Kind
)

// Damage describes stored records that a replica cannot read.
type Damage = admin.Damage

// Input is what one node has gathered about the cluster.
type Input struct {
	Now     time.Time
	Self    ids.NodeID
	Image   *metadata.Image
	Configs *metadata.View // nil early in the start
	Gossip  []gossip.Member
	Answers map[ids.NodeID]*Answer // one for each node of the cluster, including Self
}

// Answer is the result of asking one node for its report. If Err is not nil, the report is empty.
type Answer struct {
	admin.Report
	Lags admin.Lags
	Err  error
}

func (in *Input) facts() *facts {
	answers := make(map[ids.NodeID]*answer, len(in.Answers))
	for id, a := range in.Answers {
		answers[id] = &answer{a.Report, a.Lags, a.Err}
	}
	return &facts{in.Now, in.Self, in.Image, in.Configs, in.Gossip, answers}
}

// Ends collects what the leaders have reported about their partitions.
func (in *Input) Ends() admin.Ends { return in.facts().ends() }

// Assess derives the health of the cluster.
func Assess(in *Input) *Health { return assess(in.facts()) }

// ProblemCounts returns the number of cases of each kind of problem that this version knows, including the zeros.
func ProblemCounts(h *Health) map[string]int {
	counts := map[string]int{}
	for _, k := range kinds {
		counts[k.Kind] = h.problemCount(k.Kind)
	}
	for _, k := range problem.Kinds {
		counts[k.Name] = h.problemCount(k.Name)
	}
	return counts
}

// OwnGroupsLeftOut returns the part of h.GroupsLeftOut that node h.Seen coordinates.
func OwnGroupsLeftOut(h *Health) int { return h.ownGroupsLeftOut }

// RankLags describes the consumer groups of one coordinator. The positions of a group must be adjacent.
func RankLags(positions iter.Seq[coordinator.Position], ends admin.Ends) admin.Lags {
	lags := rankLags(positions, ends, lagsMax)
	for i := range lags.Groups {
		lags.Groups[i].Name = displayName(lags.Groups[i].Name)
	}
	return lags
}

// DescribeTransactions returns the oldest of the given open transactions.
func DescribeTransactions(open map[string]txn.State, nowMS int64) []admin.Transaction {
	return describeTransactions(open, nowMS)
}

// BrokerState returns the state of a node according to the metadata.
func BrokerState(b *metadata.Broker) string { return brokerState(b) }

// DisplayName makes a name that a client has chosen safe for JSON, metric labels and terminals.
func DisplayName(name string) string { return displayName(name) }
