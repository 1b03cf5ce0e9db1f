package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/placement"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// A cluster is evened out by a plan, which the controller makes at once and records as
// reassignments. From then on it is like any other move: the leaders carry it out (reassign.go), a
// cluster that restarts goes on with it, the status shows what is left, and to stop it is to cancel
// its moves. While replicas move there is no other plan.

// ErrRebalance says why there is no plan.
var ErrRebalance = errors.New("nothing is moved")

// reassignMax bounds the partitions of one record.
const reassignMax = 1000

// Rebalance evens out the cluster, or empties nodes, and returns once the plan is recorded. Any node
// may be asked. Errors: ErrRebalance, and those of a change of the metadata.
func (n *Node) Rebalance(ctx context.Context, r admin.Rebalance) (admin.Plan, error) {
	leader := n.controller()
	switch {
	case n.peers == nil || leader == n.identity.NodeID:
		return n.rebalance(ctx, r, false)
	case leader == 0:
		return admin.Plan{}, fmt.Errorf("%w: the metadata has no leader at the moment; try again", ErrRebalance)
	}
	p, err := n.peers.client.Rebalance(ctx, leader, r)
	return p, fromAdmin(err)
}

// Rebalance implements admin.Node.
func (a adminNode) Rebalance(ctx context.Context, r admin.Rebalance) (admin.Plan, error) {
	p, err := a.rebalance(ctx, r, false)
	if err != nil {
		return p, a.toAdmin(err)
	}
	return p, nil
}

// deposed says why there is no plan of this node.
func (n *Node) deposed() error {
	return fmt.Errorf("%w: node %d does not lead the metadata any more; try again", ErrRebalance, n.identity.NodeID)
}

// rebalance is Rebalance at the controller; the plan is recorded in the term in which it was begun, or not at
// all. With partly, what has nowhere to go may stay.
func (n *Node) rebalance(ctx context.Context, r admin.Rebalance, partly bool) (admin.Plan, error) {
	if !n.planning.CompareAndSwap(false, true) {
		return admin.Plan{}, fmt.Errorf("%w: another plan is being made", ErrRebalance)
	}
	defer n.planning.Store(false)
	leads := n.metaGroup.Status()
	if leads.State != replica.Leader {
		return admin.Plan{}, n.deposed()
	}
	if _, err := n.metaGroup.ReadIndex(ctx); err != nil { // the controller before may have had a plan
		return admin.Plan{}, err
	}
	if err := n.makeWay(ctx, r); err != nil {
		return admin.Plan{}, err
	}
	bytes, free := n.measure(ctx)
	d := draftPlan(n.meta.Image(), r.Empty) // that took a while
	if err := d.check(r.Empty); err != nil {
		return admin.Plan{}, err
	}
	d.weigh(bytes)
	if r.DryRun {
		d.join(r.Join)
	}
	moves, err := d.keepSites(n.configView(), d.balance(), partly)
	if err == nil && !partly && !r.FewerRacks {
		err = d.keepRacks(moves, r.Empty)
	}
	if err != nil {
		return admin.Plan{}, err
	}
	plan := d.plan(moves, n.cfg.Limits.CatchUpBytesPerSecond)
	for _, node := range plan.Nodes {
		room, known := free[node.Node]
		if more := node.After.Bytes - node.Before.Bytes; known && more > room-room/roomKept {
			return plan, fmt.Errorf("%w: node %d would get %d MB more, and has room for %d MB", ErrRebalance, node.Node, more/1e6, room/1e6)
		}
		if !partly && slices.Contains(r.Empty, node.Node) && node.After.Replicas > 0 {
			return plan, fmt.Errorf("%w: %d replicas of node %d have nowhere to go: each partition needs as many other nodes as it has replicas, and a majority of them up",
				ErrRebalance, node.After.Replicas, node.Node)
		}
	}
	if r.DryRun {
		return plan, nil
	}
	if len(r.Empty) > 0 && !partly && n.meta.Image().Level() >= metadata.LevelSites { // before anything else is placed there
		if err := n.changeIn(ctx, leads.Term, &metadata.Empty{Nodes: r.Empty}); err != nil {
			return plan, err
		}
	}
	for part := range slices.Chunk(moves, reassignMax) {
		var list []metadata.PartitionNodes
		for _, m := range part {
			if is := d.names[m.Partition]; n.meta.Image().Unmoved(is.topic, is.partition) { // what an operator has moved meanwhile stays so
				list = append(list, metadata.PartitionNodes{Topic: is.topic.ID, Partition: is.partition, Nodes: m.Nodes})
			}
		}
		if len(list) == 0 {
			continue
		}
		if err := n.changeIn(ctx, leads.Term, &metadata.Reassign{Partitions: list}); err != nil {
			return plan, fmt.Errorf("record the plan: %w", err)
		}
	}
	return plan, nil
}

// makeWay checks that there can be a plan. Moves to a node that is down and to be emptied would never end:
// they are taken back.
func (n *Node) makeWay(ctx context.Context, r admin.Rebalance) error {
	img := n.meta.Image()
	for _, id := range r.Join {
		if b, ok := img.Broker(id); ok && !b.Awaited() {
			return fmt.Errorf("%w: the cluster has a node %d already", ErrRebalance, id)
		}
	}
	for _, id := range r.Empty {
		if down(img, id) && !r.DryRun {
			if err := n.giveUpOn(ctx, id); err != nil {
				return err
			}
		}
	}
	return draftPlan(n.meta.Image(), r.Empty).check(r.Empty)
}

// draft is a cluster as placement sees it.
type draft struct {
	view   placement.View
	parts  []placement.Partition
	names  []partitionName // of parts
	moving int
}

type partitionName struct {
	topic     *metadata.Topic
	partition ids.Partition
}

func draftPlan(img *metadata.Image, empty []ids.NodeID) *draft {
	d := &draft{}
	for _, b := range img.Brokers() {
		d.view.Nodes = append(d.view.Nodes, placement.Node{ID: b.Node, Rack: b.Rack, Fenced: !b.Taking(), Leaves: b.Emptied || slices.Contains(empty, b.Node)})
	}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			stuck := p.Base != nil && !majorityUp(img, p.Base) // until they come back, or are given up
			if p.Target != nil && !stuck && (p.Base != nil || slices.ContainsFunc(p.Lost, func(r metadata.Replica) bool { return !down(img, r.Node) })) {
				d.moving++ // a lost replica that waits for its node holds up no plan
			}
			nodes, up := make([]ids.NodeID, len(p.Replicas)), 0
			for j, r := range p.Replicas {
				nodes[j] = r.Node
				if !down(img, r.Node) {
					up++
				}
			}
			d.parts = append(d.parts, placement.Partition{Nodes: nodes, Busy: stuck || 2*up <= len(nodes)}) // else it could not change its members
			d.names = append(d.names, partitionName{t, ids.Partition(i)})
		}
	}
	return d
}

// balance plans the moves. Replicas that were lost with their nodes are on nodes that leave, as far as placement
// knows: so they go to others, as far as there are any. The same mechanism grows the topic that keeps groups, once the
// cluster has enough nodes. It skips two replicas, which would both have to be up.
func (d *draft) balance() []placement.Move {
	view, parts := placement.View{Nodes: slices.Clone(d.view.Nodes)}, slices.Clone(d.parts)
	lost := 0 // such nodes: -1, -2 and so on
	staying := 0
	for _, n := range view.Nodes {
		if !n.Fenced && !n.Leaves {
			staying++
		}
	}
	for i := range parts {
		p := &d.names[i].topic.Partitions[d.names[i].partition]
		wanted := p.Wanted
		if hosting.KeepsGroups(d.names[i].topic.Name) && staying >= groupsReplicas {
			wanted = max(wanted, groupsReplicas)
		}
		for k := 1; len(p.Replicas)+k <= wanted; k++ {
			parts[i].Nodes = append(slices.Clip(parts[i].Nodes), ids.NodeID(-k))
			lost = max(lost, k)
		}
	}
	for k := range lost {
		view.Nodes = append(view.Nodes, placement.Node{ID: ids.NodeID(-k - 1), Leaves: true})
	}
	moves := placement.Balance(view, parts)
	for i := range moves {
		moves[i].Nodes = slices.DeleteFunc(moves[i].Nodes, func(n ids.NodeID) bool { return n < 0 })
	}
	return moves
}

// keepSites refuses moves after which a topic would be on too few sites; with partly it leaves them out.
func (d *draft) keepSites(v metadata.View, moves []placement.Move, partly bool) (kept []placement.Move, err error) {
	asked := map[ids.TopicID]int{}
	for _, m := range moves {
		t := d.names[m.Partition].topic
		if _, known := asked[t.ID]; !known {
			asked[t.ID] = sitesAsked(v, t)
		}
		switch why := spans(v.Image, t.Name, asked[t.ID], m.Nodes, d.parts[m.Partition].Nodes); {
		case why == nil:
			kept = append(kept, m)
		case !partly:
			return nil, fmt.Errorf("%w: %w", ErrRebalance, why)
		}
	}
	return kept, nil
}

// keepRacks refuses to empty the last node of a rack or a site where partitions are on fewer of them afterwards.
func (d *draft) keepRacks(moves []placement.Move, empty []ids.NodeID) error {
	racks := map[ids.NodeID]string{}
	for _, n := range d.view.Nodes {
		racks[n.ID] = cmp.Or(n.Rack, fmt.Sprint("node ", n.ID)) // as in package placement
	}
	for _, m := range moves {
		for _, place := range []func(string) string{ids.Site, func(rack string) string { return rack }} {
			before, after := map[string]bool{}, map[string]bool{}
			for _, n := range m.Nodes {
				after[place(racks[n])] = true
			}
			last := ids.NodeID(0)
			for _, n := range d.parts[m.Partition].Nodes {
				if before[place(racks[n])] = true; !after[place(racks[n])] && slices.Contains(empty, n) {
					last = n
				}
			}
			if name := d.names[m.Partition]; last != 0 && len(after) < len(before) {
				return fmt.Errorf("%w: without node %d of rack %q, %s-%d would be on fewer racks or sites: first add or start a node there, or say --fewer-racks",
					ErrRebalance, last, racks[last], name.topic.Name, name.partition)
			}
		}
	}
	return nil
}

// join adds nodes that are not there yet, each in the rack that has the fewest that stay.
func (d *draft) join(nodes []ids.NodeID) {
	for _, id := range nodes {
		d.view.Nodes = slices.DeleteFunc(d.view.Nodes, func(n placement.Node) bool { return n.ID == id }) // added, and not started
		count, rack := map[string]int{}, ""
		for _, n := range d.view.Nodes {
			if count[n.Rack] += 0; !n.Leaves {
				count[n.Rack]++
			}
		}
		for i, r := range slices.Sorted(maps.Keys(count)) {
			if i == 0 || count[r] < count[rack] {
				rack = r
			}
		}
		d.view.Nodes = append(d.view.Nodes, placement.Node{ID: id, Rack: rack})
	}
}

func majorityUp(img *metadata.Image, nodes []ids.NodeID) bool {
	up := 0
	for _, n := range nodes {
		if !down(img, n) {
			up++
		}
	}
	return 2*up > len(nodes)
}

func down(img *metadata.Image, id ids.NodeID) bool {
	b, ok := img.Broker(id)
	return !ok || b.Fenced
}

func (d *draft) check(empty []ids.NodeID) error {
	for _, id := range empty {
		if !slices.ContainsFunc(d.view.Nodes, func(n placement.Node) bool { return n.ID == id }) {
			return fmt.Errorf("%w: the cluster has no node %d", ErrRebalance, id)
		}
	}
	if d.moving > 0 {
		return fmt.Errorf("%w: the replicas of %d partitions are on their way already: wait until they are there, or cancel that", ErrRebalance, d.moving)
	}
	return nil
}

// sizesPatience bounds how long a node may take to say how large its replicas are.
const sizesPatience = 5 * time.Second

// roomKept is the part of a node's free space that a plan leaves: a tenth.
const roomKept = 10

// measure asks the nodes how large the partitions are, and what room they have. A node that does not say,
// such as one that is down or of an older dyno, is left out: what it alone holds counts as empty.
func (n *Node) measure(ctx context.Context) (bytes map[ids.TopicID][]int64, free map[ids.NodeID]int64) {
	ctx, cancel := context.WithTimeout(ctx, sizesPatience)
	defer cancel()
	type answer struct {
		node ids.NodeID
		admin.Sizes
	}
	nodes := slices.DeleteFunc(n.meta.Image().Brokers(), func(b *metadata.Broker) bool { return b.Fenced })
	answers := make(chan answer, len(nodes))
	for _, b := range nodes {
		go func() { // all are waited for
			s, err := n.sizesOf(ctx, b.Node)
			if err != nil {
				n.cfg.Log.Warn("a plan is made without the sizes of a node's replicas", "node", n.identity.NodeID, "of", b.Node, "err", err)
				s.Free = -1
			}
			answers <- answer{b.Node, s}
		}()
	}
	bytes, free = map[ids.TopicID][]int64{}, map[ids.NodeID]int64{}
	for range nodes {
		a := <-answers
		if a.Free >= 0 {
			free[a.node] = a.Free
		}
		for _, t := range a.Topics {
			known := bytes[t.Topic]
			for p, b := range t.Bytes {
				if p == len(known) {
					known = append(known, 0)
				}
				known[p] = max(known[p], b)
			}
			bytes[t.Topic] = known
		}
	}
	return bytes, free
}

// weigh notes how large the partitions are.
func (d *draft) weigh(bytes map[ids.TopicID][]int64) {
	for i := range d.parts {
		if list := bytes[d.names[i].topic.ID]; int(d.names[i].partition) < len(list) {
			d.parts[i].Bytes = list[d.names[i].partition]
		}
	}
}

func (n *Node) sizesOf(ctx context.Context, node ids.NodeID) (admin.Sizes, error) {
	if node == n.identity.NodeID {
		return adminNode{n}.Sizes(ctx)
	}
	return n.peers.client.Sizes(ctx, node)
}

// Sizes implements admin.Node.
func (a adminNode) Sizes(context.Context) (admin.Sizes, error) {
	var s admin.Sizes
	_, s.Free = backend(a).DataDir()
	for _, t := range a.meta.Image().Topics() {
		list := make([]int64, len(t.Partitions))
		for p := range list {
			if h := a.replicas.Directory.ByID(t.ID, ids.Partition(p)); h != nil {
				list[p] = h.Bytes()
			}
		}
		s.Topics = append(s.Topics, admin.TopicSizes{Topic: t.ID, Bytes: list})
	}
	return s, nil
}

// plan tells what moves come to.
func (d *draft) plan(moves []placement.Move, rate int64) admin.Plan {
	p := admin.Plan{Count: len(moves), Moves: []admin.PlannedMove{}}
	at := map[ids.NodeID]int{}
	for i, n := range d.view.Nodes {
		at[n.ID] = i
		p.Nodes = append(p.Nodes, admin.PlannedNode{Node: n.ID})
	}
	hold := func(part int, nodes []ids.NodeID, of func(*admin.PlannedNode) *admin.Holding, sign int) {
		for i, id := range nodes {
			if n, ok := at[id]; ok {
				h := of(&p.Nodes[n])
				h.Replicas += sign
				h.Bytes += int64(sign) * d.parts[part].Bytes
				if i == 0 {
					h.Leaders += sign
				}
			}
		}
	}
	before := func(n *admin.PlannedNode) *admin.Holding { return &n.Before }
	after := func(n *admin.PlannedNode) *admin.Holding { return &n.After }
	for i := range d.parts {
		hold(i, d.parts[i].Nodes, before, 1)
		hold(i, d.parts[i].Nodes, after, 1)
	}
	sends, most := map[ids.NodeID]int64{}, int64(0) // by leader
	for _, m := range moves {
		part, name := &d.parts[m.Partition], d.names[m.Partition]
		hold(m.Partition, part.Nodes, after, -1)
		hold(m.Partition, m.Nodes, after, 1)
		for _, id := range m.Nodes {
			if !slices.Contains(part.Nodes, id) {
				p.Replicas++
				p.Bytes += part.Bytes
				leader := name.topic.Partitions[name.partition].Leader
				sends[leader] += part.Bytes
				most = max(most, sends[leader])
			}
		}
		if len(p.Moves) < admin.PlanMovesMax {
			p.Moves = append(p.Moves, admin.PlannedMove{Topic: name.topic.Name, Partition: name.partition, From: part.Nodes, To: m.Nodes, Bytes: part.Bytes})
		}
	}
	if rate > 0 {
		p.Seconds = float64(most) / float64(rate)
	}
	return p
}

// CancelMoves takes back every move of replicas that is under way, and gives how many there were. Nodes
// that were emptied may get replicas again.
func (n *Node) CancelMoves(ctx context.Context) (count int, err error) {
	if _, err := n.metaGroup.ReadIndex(ctx); err != nil { // this node may not know of the moves yet
		return 0, err
	}
	if slices.ContainsFunc(n.meta.Image().Brokers(), func(b *metadata.Broker) bool { return b.Emptied }) {
		if _, err := n.change(ctx, &metadata.Empty{}); err != nil {
			return 0, err
		}
	}
	return n.takeBack(ctx, func(*metadata.Partition) bool { return true })
}

// giveUpOn takes back the moves that wait for a node which has lost what it got, or is gone.
func (n *Node) giveUpOn(ctx context.Context, node ids.NodeID) error {
	count, err := n.takeBack(ctx, func(p *metadata.Partition) bool { return slices.Contains(p.Adding, node) })
	if count > 0 {
		n.cfg.Log.Warn("moves of replicas to a node that is gone are taken back", "node", n.identity.NodeID, "gone", node, "moves", count)
	}
	return err
}

func (n *Node) takeBack(ctx context.Context, which func(*metadata.Partition) bool) (count int, err error) {
	var list []metadata.PartitionNodes
	for _, t := range n.meta.Image().Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Base != nil && which(p) { // a lost replica that is made again has none
				list = append(list, metadata.PartitionNodes{Topic: t.ID, Partition: ids.Partition(i)})
			}
		}
	}
	for _, p := range list { // one by one: a move that has ended meanwhile is refused
		_, err := n.change(ctx, &metadata.Reassign{Partitions: []metadata.PartitionNodes{p}})
		if errors.Is(err, metadata.ErrNoReassignment) || errors.Is(err, metadata.ErrUnknownTopic) {
			continue
		}
		if err != nil {
			return count, err
		}
		count++
	}
	return count, nil
}

// rebalance is POST /cluster/rebalance?empty=3,4&dry=true, and with cancel=true the way back. With dry, join=5 counts a node that
// is not there yet; fewer_racks=true is admin.Rebalance.FewerRacks.
func (a *adminServer) rebalance(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), operationPatience)
	defer cancel()
	if r.FormValue("cancel") != "" {
		count, err := a.node.CancelMoves(ctx)
		if err != nil {
			http.Error(w, fmt.Sprintf("%d moves are taken back, the others go on: %v", count, err), http.StatusConflict)
			return
		}
		fmt.Fprintf(w, "%d moves are taken back\n", count)
		return
	}
	empty, err := nodeList(r.FormValue("empty"))
	join, bad := nodeList(r.FormValue("join"))
	if err = cmp.Or(err, bad); err == nil && len(join) > 0 && r.FormValue("dry") == "" {
		err = errors.New("join goes with dry=true")
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	plan, err := a.node.Rebalance(ctx, admin.Rebalance{Empty: empty, Join: join, DryRun: r.FormValue("dry") != "", FewerRacks: r.FormValue("fewer_racks") != ""})
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	writeJSON(w, plan)
}

// nodeList reads ids such as 1,2,3.
func nodeList(text string) (nodes []ids.NodeID, err error) {
	for _, s := range strings.FieldsFunc(text, func(c rune) bool { return c == ',' }) {
		n, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("node %q: want a number", s)
		}
		nodes = append(nodes, ids.NodeID(n))
	}
	return nodes, nil
}
