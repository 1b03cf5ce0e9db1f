package engine

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/hosting"
)

// lags is what the leaders of this node know of replicas that are behind: it is counted, and
// logged in one line a round for each node and reason, however many partitions there are.
// Owner: isr's goroutine, but for what says otherwise.
type lags struct {
	now   map[ids.NodeID]*lagOf   // of this round
	sites map[string]ids.LogIndex // likewise; see noteSites
	moves map[lagMove]*lagMoved   // likewise

	shrinks [outReasons]atomic.Int64 // replicas that fell out of sync; read by any goroutine
	expands atomic.Int64             // replicas that are in sync again; likewise
	last    atomic.Pointer[map[ids.NodeID]*lagOf]
	lastOf  atomic.Pointer[map[string]ids.LogIndex] // by site
}

// outOfSyncReason is why a replica is not in sync.
type outOfSyncReason uint8

const (
	outSilent outOfSyncReason = iota // it did not answer for isrSilence
	outLag                           // it answered since, and lacks more than isrLag entries
	outReasons
	inAgain outOfSyncReason = outReasons // it is
)

func (r outOfSyncReason) String() string { return [...]string{"silence", "lag"}[r] }

// lagOf is what is known of the replicas on one node.
type lagOf struct {
	max ids.LogIndex    // most entries that one lacks of what is committed
	out [outReasons]int // replicas out of sync
}

// lagMove is something that replicas on a node did in one round.
type lagMove struct {
	node ids.NodeID
	what outOfSyncReason
}

type lagMoved struct {
	partitions int
	max        ids.LogIndex
	first      string // one of them
}

func (l *lags) begin() {
	l.now, l.moves, l.sites = map[ids.NodeID]*lagOf{}, map[lagMove]*lagMoved{}, map[string]ids.LogIndex{}
}

// sitesOfNodes gives the site of each node; nil where there is one site only.
func sitesOfNodes(img *metadata.Image) map[ids.NodeID]string {
	sites, several, first := map[ids.NodeID]string{}, false, ""
	for i, b := range img.Brokers() {
		site := ids.Site(b.Rack)
		if i == 0 {
			first = site
		}
		sites[b.Node], several = site, several || site != first
	}
	if !several {
		return nil
	}
	return sites
}

// noteSites finds out what each site lacks of a partition: as much as the replica there that has the
// most of it.
func (l *lags) noteSites(h *hosting.Replica, v *isrView, sites map[ids.NodeID]string) {
	for _, m := range v.members {
		site, ok := sites[h.NodeOf(m.ID)]
		if !ok {
			continue
		}
		least := v.commit
		for _, o := range v.members {
			if at, ok := sites[h.NodeOf(o.ID)]; ok && at == site {
				least = min(least, v.commit-min(o.Match, v.commit))
			}
		}
		l.sites[site] = max(l.sites[site], least)
	}
}

// note compares the in-sync replicas with the ones before, for one partition.
func (l *lags) note(h *hosting.Replica, v *isrView, was, in []ids.NodeID) {
	for _, m := range v.members {
		node := h.NodeOf(m.ID)
		if m.Learner || node == 0 || m.ID == h.Group.Replica() {
			continue
		}
		lag := v.commit - min(m.Match, v.commit)
		of := l.now[node]
		if of == nil {
			of = &lagOf{}
			l.now[node] = of
		}
		of.max = max(of.max, lag)
		inSync := slices.Contains(in, node)
		why := reasonOutOfSync(m.Silent > v.ticks(isrSilence))
		if !inSync {
			of.out[why]++
		}
		switch before := slices.Contains(was, node); {
		case before && !inSync:
			l.shrinks[why].Add(1)
			l.move(lagMove{node, why}, h, lag)
		case !before && inSync:
			l.expands.Add(1)
			l.move(lagMove{node, inAgain}, h, lag)
		}
	}
}

// reasonOutOfSync says why a replica is out of sync. A silent one also lacks entries, but silence is the
// cause.
func reasonOutOfSync(silent bool) outOfSyncReason {
	if silent {
		return outSilent
	}
	return outLag
}

func (l *lags) move(k lagMove, h *hosting.Replica, lag ids.LogIndex) {
	m := l.moves[k]
	if m == nil {
		m = &lagMoved{first: fmt.Sprintf("%s-%d", h.Name, h.Number)}
		l.moves[k] = m
	}
	m.partitions++
	m.max = max(m.max, lag)
}

// end publishes the round and logs what changed.
func (l *lags) end(n *Node) {
	now, sites := l.now, l.sites // the fields go on to the next round's
	l.lastOf.Store(&sites)       // before last, which its readers look for
	l.last.Store(&now)
	log := n.cfg.Log.With("node", n.identity.NodeID)
	order := slices.SortedFunc(maps.Keys(l.moves), func(a, b lagMove) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.what, b.what))
	})
	for _, k := range order {
		m := l.moves[k]
		if k.what == inAgain {
			log.Info("replicas are in sync again", "peer", k.node, "partitions", m.partitions, "one", m.first)
			continue
		}
		log.Warn("replicas fell out of sync", "peer", k.node, "reason", k.what, "partitions", m.partitions, "one", m.first, "lag_entries_max", m.max)
	}
}
