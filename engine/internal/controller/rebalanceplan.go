package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/placement"
)

// freeSpaceDivisor makes a rebalance plan leave a tenth of each node's free disk space unused.
const freeSpaceDivisor = 10

// layout is the current assignment of replicas to nodes, in the form that package placement needs. It does no I/O.
type layout struct {
	configs metadata.View
	view    placement.View
	parts   []placement.Partition
	names   []partitionName // parallel to parts
}

type partitionName struct {
	topic     *metadata.Topic
	partition ids.Partition
}

// newLayout reads the current replica assignment from the metadata. The second argument lists the nodes that must give
// up their replicas.
func newLayout(v metadata.View, empty []ids.NodeID) *layout {
	l := &layout{configs: v}
	for _, b := range v.Image.Brokers() {
		l.view.Nodes = append(l.view.Nodes, placement.Node{
			ID: b.Node, Rack: b.Rack, Fenced: !b.Taking(), Leaves: b.Emptied || slices.Contains(empty, b.Node),
		})
	}
	for _, t := range v.Image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			nodes := metastore.NodesOf(p)
			// A partition that has lost its majority cannot change its Raft membership, so it cannot be moved.
			l.parts = append(l.parts, placement.Partition{
				Nodes: nodes, Busy: stuck(v.Image, p) || !majorityUp(v.Image, nodes),
			})
			l.names = append(l.names, partitionName{t, ids.Partition(i)})
		}
	}
	return l
}

func majorityUp(img *metadata.Image, nodes []ids.NodeID) bool {
	return metastore.CountUp(img, nodes, 0) >= ids.Majority(len(nodes))
}

// stuck reports whether a reassignment cannot proceed until nodes return or a recovery is forced.
func stuck(img *metadata.Image, p *metadata.Partition) bool {
	return p.Base != nil && !majorityUp(img, p.Base)
}

// Moving returns the number of partitions whose reassignments prevent a new rebalance. It ignores a reassignment if the
// partition has no majority, or if the reassignment rebuilds a lost replica on a node that is down.
func Moving(img *metadata.Image) (count int) {
	up := func(r metadata.Replica) bool { return !metastore.Down(img, r.Node) }
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Target == nil || stuck(img, p) {
				continue
			}
			if p.Base != nil || slices.ContainsFunc(p.Lost, up) {
				count++
			}
		}
	}
	return count
}

// check returns an error if no rebalance can be planned now, or if one of the given nodes is unknown.
func (l *layout) check(empty []ids.NodeID) error {
	for _, id := range empty {
		if _, ok := l.configs.Image.Broker(id); !ok {
			return fmt.Errorf("%w: the cluster has no node %d", ErrRebalance, id)
		}
	}
	if moving := Moving(l.configs.Image); moving > 0 {
		return fmt.Errorf("%w: the replicas of %d partitions are already moving: wait for the moves, or cancel them",
			ErrRebalance, moving)
	}
	return nil
}

// plan computes, validates and summarizes the moves of a rebalance. The rate argument is the bytes per second that a
// leader sends to new replicas.
func (l *layout) plan(req admin.Rebalance, s sizes, bestEffort bool, rate int64) ([]placement.Move, admin.Plan, error) {
	if err := l.check(req.Empty); err != nil {
		return nil, admin.Plan{}, err
	}
	for i, name := range l.names {
		if list := s.bytes[name.topic.ID]; int(name.partition) < len(list) {
			l.parts[i].Bytes = list[name.partition]
		}
	}
	if req.DryRun {
		l.addNodes(req.Join)
	}
	moves, err := l.checkSites(l.balance(), bestEffort)
	if err == nil && !bestEffort && !req.FewerRacks {
		err = l.checkRacks(moves, req.Empty)
	}
	if err != nil {
		return nil, admin.Plan{}, err
	}
	plan := l.summarize(moves, rate)
	for _, node := range plan.Nodes {
		free, known := s.free[node.Node]
		if more := node.After.Bytes - node.Before.Bytes; known && more > free-free/freeSpaceDivisor {
			return nil, plan, fmt.Errorf("%w: node %d would get %d MB more, but has room for %d MB",
				ErrRebalance, node.Node, more/1e6, free/1e6)
		}
		if !bestEffort && slices.Contains(req.Empty, node.Node) && node.After.Replicas > 0 {
			return nil, plan, fmt.Errorf("%w: %d replicas of node %d have nowhere to go, in %s: each partition needs "+
				"as many other running nodes as it has replicas, and a majority of its replicas must be up",
				ErrRebalance, node.After.Replicas, node.Node, l.topicsLeftOn(node.Node, moves))
		}
	}
	return moves, plan, nil
}

// namedTopicsMax limits the number of topics that an error names.
const namedTopicsMax = 5

// topicsLeftOn names the topics that still have a replica on a node after the moves.
func (l *layout) topicsLeftOn(node ids.NodeID, moves []placement.Move) string {
	placed := slices.Clone(l.parts)
	for _, m := range moves {
		placed[m.Partition].Nodes = m.Nodes
	}
	topics := map[string]string{}
	for i, p := range placed {
		if slices.Contains(p.Nodes, node) {
			name := l.names[i].topic.Name
			topics[name] = fmt.Sprintf("topic %s (replication factor %d)", name, len(p.Nodes))
		}
	}
	list := slices.Sorted(maps.Values(topics))
	if more := len(list) - namedTopicsMax; more > 0 {
		list = append(list[:namedTopicsMax], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(list, ", ")
}

// balance computes the moves of a rebalance. Each missing replica is presented to package placement as a replica on a
// leaving placeholder node, so the replica moves to a real node if one is available. The same mechanism adds replicas
// to the consumer offsets topic once the cluster has enough nodes. That topic never grows to exactly two replicas,
// because both would then have to be up.
func (l *layout) balance() []placement.Move {
	view := placement.View{Nodes: slices.Clone(l.view.Nodes)}
	parts := slices.Clone(l.parts)
	placeholders, staying := 0, 0 // placeholders have the ids -1, -2 and so on
	for _, n := range view.Nodes {
		if !n.Fenced && !n.Leaves {
			staying++
		}
	}
	for i, name := range l.names {
		p := &name.topic.Partitions[name.partition]
		wanted := p.Wanted
		if hosting.IsInternal(name.topic.Name) && staying >= hosting.GroupsReplicas {
			wanted = max(wanted, hosting.GroupsReplicas)
		}
		for k := 1; len(p.Replicas)+k <= wanted; k++ {
			parts[i].Nodes = append(slices.Clip(parts[i].Nodes), ids.NodeID(-k))
			placeholders = max(placeholders, k)
		}
	}
	for k := range placeholders {
		view.Nodes = append(view.Nodes, placement.Node{ID: ids.NodeID(-k - 1), Leaves: true})
	}
	moves := placement.Balance(view, parts)
	for i := range moves {
		moves[i].Nodes = slices.DeleteFunc(moves[i].Nodes, func(n ids.NodeID) bool { return n < 0 })
	}
	return moves
}

// checkSites refuses a move that leaves a partition on too few sites. If bestEffort is true, it drops the move instead.
func (l *layout) checkSites(moves []placement.Move, bestEffort bool) (kept []placement.Move, err error) {
	minSites := map[ids.TopicID]int{}
	for _, m := range moves {
		t := l.names[m.Partition].topic
		if _, known := minSites[t.ID]; !known {
			minSites[t.ID] = metastore.SitesToSpan(l.configs, t)
		}
		switch err := metastore.CheckSites(l.configs.Image, t.Name, minSites[t.ID], m.Nodes,
			l.parts[m.Partition].Nodes); {
		case err == nil:
			kept = append(kept, m)
		case !bestEffort:
			return nil, fmt.Errorf("%w: %w", ErrRebalance, err)
		}
	}
	return kept, nil
}

// checkRacks returns an error if moving all replicas off the given nodes would make a partition span fewer racks or
// sites.
func (l *layout) checkRacks(moves []placement.Move, empty []ids.NodeID) error {
	racks := map[ids.NodeID]string{}
	for _, n := range l.view.Nodes {
		racks[n.ID] = cmp.Or(n.Rack, fmt.Sprint("node ", n.ID)) // a node without a rack is its own rack
	}
	for _, m := range moves {
		for _, domain := range []func(string) string{ids.Site, func(rack string) string { return rack }} {
			before, after := map[string]bool{}, map[string]bool{}
			for _, n := range m.Nodes {
				after[domain(racks[n])] = true
			}
			last := ids.NodeID(0)
			for _, n := range l.parts[m.Partition].Nodes {
				before[domain(racks[n])] = true
				if !after[domain(racks[n])] && slices.Contains(empty, n) {
					last = n
				}
			}
			if last != 0 && len(after) < len(before) {
				name := l.names[m.Partition]
				return fmt.Errorf("%w: without node %d of rack %q, %s-%d would be on fewer racks or sites: "+
					"first add or start a node in that rack, or use --fewer-racks",
					ErrRebalance, last, racks[last], name.topic.Name, name.partition)
			}
		}
	}
	return nil
}

// addNodes adds nodes that do not exist yet, for a dry run. Each node joins the rack with the fewest remaining nodes.
func (l *layout) addNodes(nodes []ids.NodeID) {
	for _, id := range nodes {
		// Drop any existing entry: the node may have been added to the cluster without having started.
		l.view.Nodes = slices.DeleteFunc(l.view.Nodes, func(n placement.Node) bool { return n.ID == id })
		count, rack := map[string]int{}, ""
		for _, n := range l.view.Nodes {
			count[n.Rack]++
			if n.Leaves {
				count[n.Rack]-- // do not count the node, but keep its rack in the map
			}
		}
		for i, r := range slices.Sorted(maps.Keys(count)) {
			if i == 0 || count[r] < count[rack] {
				rack = r
			}
		}
		l.view.Nodes = append(l.view.Nodes, placement.Node{ID: id, Rack: rack})
	}
}

// summarize returns how much data the moves copy, and what each node holds before and after the moves.
func (l *layout) summarize(moves []placement.Move, rate int64) admin.Plan {
	p := admin.Plan{Count: len(moves), Moves: []admin.PlannedMove{}}
	placed := slices.Clone(l.parts)
	sent, mostSent := map[ids.NodeID]int64{}, int64(0) // sent has the bytes that each leader must send
	for _, m := range moves {
		part, name := &l.parts[m.Partition], l.names[m.Partition]
		placed[m.Partition].Nodes = m.Nodes
		for _, id := range m.Nodes {
			if !slices.Contains(part.Nodes, id) {
				p.Replicas++
				p.Bytes += part.Bytes
				leader := name.topic.Partitions[name.partition].Leader
				sent[leader] += part.Bytes
				mostSent = max(mostSent, sent[leader])
			}
		}
		if len(p.Moves) < admin.PlanMovesMax {
			p.Moves = append(p.Moves, admin.PlannedMove{
				Topic: name.topic.Name, Partition: name.partition, From: part.Nodes, To: m.Nodes, Bytes: part.Bytes,
			})
		}
	}
	before, after := holdings(l.parts), holdings(placed)
	for _, n := range l.view.Nodes {
		p.Nodes = append(p.Nodes, admin.PlannedNode{Node: n.ID, Before: before[n.ID], After: after[n.ID]})
	}
	if rate > 0 {
		p.Seconds = float64(mostSent) / float64(rate)
	}
	return p
}

// holdings sums the replicas, the preferred leaders and the bytes of each node.
func holdings(parts []placement.Partition) map[ids.NodeID]admin.Holding {
	out := map[ids.NodeID]admin.Holding{}
	for _, p := range parts {
		for i, node := range p.Nodes {
			h := out[node]
			h.Replicas++
			h.Bytes += p.Bytes
			if i == 0 {
				h.Leaders++
			}
			out[node] = h
		}
	}
	return out
}
