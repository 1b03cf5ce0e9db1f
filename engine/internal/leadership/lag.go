package leadership

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// Lags tracks the lagging followers of the partitions that a node leads. Each round of the leadership loop logs the
// changes of the in-sync sets as one line per node and reason, however many partitions are affected. Any goroutine may
// read the exported fields.
type Lags struct {
	Shrinks [Reasons]atomic.Int64     // number of times a replica left an in-sync set
	Expands atomic.Int64              // number of times a replica joined an in-sync set
	Last    atomic.Pointer[LagReport] // the latest report; nil until the first is complete

	// These fields describe the report that is being built.
	report  *LagReport
	sites   map[ids.NodeID]string // nil if the cluster has only one site
	changes map[isrChange]*isrChangeSum
}

// LagReport describes how far the followers of this node's partitions lag behind, counted in committed entries.
type LagReport struct {
	Nodes map[ids.NodeID]*NodeLag
	Sites map[string]ids.LogIndex // the largest lag of each site in any partition
}

// NodeLag describes how far the follower replicas on one node lag behind.
type NodeLag struct {
	Max       ids.LogIndex // the largest lag of any follower on the node
	OutOfSync [Reasons]int // the number of replicas that are not in sync
}

// Reason is why a replica is not in sync.
type Reason uint8

const (
	reasonSilence Reason = iota // the replica has not answered for isrSilence
	reasonLag                   // the replica answers, but lacks too many entries
	// Reasons is the number of reasons.
	Reasons
	backInSync = Reasons // used in isrChange for a replica that is in sync again
)

func (r Reason) String() string { return [...]string{"silence", "lag"}[r] }

// isrChange groups the changes of in-sync sets that are logged together in one line.
type isrChange struct {
	node   ids.NodeID
	reason Reason
}

type isrChangeSum struct {
	partitions int
	maxLag     ids.LogIndex
	example    string // name of the first affected partition
}

// begin starts a new lag report.
func (l *Lags) begin(img *metadata.Image) {
	l.report = &LagReport{Nodes: map[ids.NodeID]*NodeLag{}, Sites: map[string]ids.LogIndex{}}
	l.changes, l.sites = map[isrChange]*isrChangeSum{}, map[ids.NodeID]string{}
	for _, b := range img.Brokers() {
		l.sites[b.Node] = ids.Site(b.Rack)
		l.report.Sites[ids.Site(b.Rack)] = 0
	}
	if len(l.report.Sites) < 2 {
		l.sites, l.report.Sites = nil, nil
	}
}

// record adds one partition to the round's report. The two node lists are the partition's previous and
// current in-sync sets, and silence is isrSilence in ticks.
func (l *Lags) record(r ledReplica, before, now []ids.NodeID, silence int) {
	l.recordSites(r)
	for _, m := range r.view.Members {
		node := r.NodeOf(m.ID)
		if m.Learner || node == 0 || m.ID == r.Group.Replica() {
			continue
		}
		lag := r.view.Commit - min(m.Match, r.view.Commit)
		sum := l.report.Nodes[node]
		if sum == nil {
			sum = &NodeLag{}
			l.report.Nodes[node] = sum
		}
		sum.Max = max(sum.Max, lag)
		reason := reasonLag
		if m.Silent > silence { // a silent replica lags too, but the silence is the cause
			reason = reasonSilence
		}
		was, is := slices.Contains(before, node), slices.Contains(now, node)
		if !is {
			sum.OutOfSync[reason]++
		}
		switch {
		case was && !is:
			l.Shrinks[reason].Add(1)
			l.recordChange(isrChange{node, reason}, r, lag)
		case !was && is:
			l.Expands.Add(1)
			l.recordChange(isrChange{node, backInSync}, r, lag)
		}
	}
}

// recordSites records each site's lag in one partition, which is the lag of the site's most up-to-date replica.
func (l *Lags) recordSites(r ledReplica) {
	v := r.view
	for _, m := range v.Members {
		site, ok := l.sites[r.NodeOf(m.ID)]
		if !ok {
			continue
		}
		least := v.Commit
		for _, other := range v.Members {
			if at, ok := l.sites[r.NodeOf(other.ID)]; ok && at == site {
				least = min(least, v.Commit-min(other.Match, v.Commit))
			}
		}
		l.report.Sites[site] = max(l.report.Sites[site], least)
	}
}

func (l *Lags) recordChange(c isrChange, r ledReplica, lag ids.LogIndex) {
	sum := l.changes[c]
	if sum == nil {
		sum = &isrChangeSum{example: fmt.Sprintf("%s-%d", r.Name, r.Number)}
		l.changes[c] = sum
	}
	sum.partitions++
	sum.maxLag = max(sum.maxLag, lag)
}

// end logs the changes of the in-sync sets. It publishes the lag report if the report covers all partitions.
func (l *Lags) end(log *slog.Logger, complete bool) {
	if complete {
		l.Last.Store(l.report)
	}
	for _, c := range slices.SortedFunc(maps.Keys(l.changes), func(a, b isrChange) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.reason, b.reason))
	}) {
		sum := l.changes[c]
		if c.reason == backInSync {
			log.Info("replicas are in sync again", "peer", c.node, "partitions", sum.partitions, "one", sum.example)
		} else {
			log.Warn("replicas fell out of sync", "peer", c.node, "reason", c.reason, "partitions", sum.partitions,
				"one", sum.example, "lag_entries_max", sum.maxLag)
		}
	}
}
