package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// isr is the node's round of housekeeping. It watches the replicas of every partition
// that this node leads and publishes leaders and in-sync replicas in the metadata. Produce and
// the answers to clients use the leader's own view at once; the metadata follows. The same
// round handles a full disk (diskfull.go), fences silent nodes (controller.go), transfers
// leaderships (leaders.go, damaged.go) and takes the steps of reassignments (reassign.go).
//
// In sync is a voter of a node that is not fenced, which answered within isrSilence and lacks at most isrLag
// entries of what the leader has committed; one that fell out comes back when it
// lacks at most isrBack. A new leader does not know yet what the others hold: a replica that
// was in sync, and answers, stays so until it does.
//
// One goroutine runs a round every isrEvery, and soon after this node became a leader.
type isr struct {
	node    *Node
	trimmer memoryTrimmer // owner: run
	wake    chan struct{} // capacity 1; sent to by wakeUp; never closed

	ctx    context.Context // of the goroutine's rounds
	cancel context.CancelFunc
	done   chan struct{} // closed by run

	ledGroups   *ledGroups         // owner: round; reused while no call uses it
	in          []ids.NodeID       // owner: changes; scratch
	leading     []leading          // owner: round; the partitions of this round
	transferred []*hosting.Replica // owner: transferDamaged; transfers under way
	disk        fullDisk           // owner: run
	lags        lags
	abandoned   uint64 // leaderships given up without a majority, as last logged; owner: run
}

const (
	isrEvery   = time.Second
	isrSoon    = 20 * time.Millisecond  // after a new leadership: more may follow
	isrMoving  = 100 * time.Millisecond // while replicas are moved
	isrLag     = 10_000                 // entries
	isrBack    = isrLag / 10
	isrSilence = 10 * time.Second
	// isrFirst is for how many rounds a new leader trusts the metadata for a replica whose log
	// it does not know yet.
	isrFirst = 10
	// isrPatience bounds one attempt to update the metadata.
	isrPatience = 5 * time.Second
)

func newISR(n *Node) *isr {
	i := &isr{node: n, trimmer: newMemoryTrimmer(n), wake: make(chan struct{}, 1), done: make(chan struct{})}
	i.ctx, i.cancel = context.WithCancel(context.Background())
	return i
}

func (i *isr) start() { go i.run() }

// Close ends the goroutine. Idempotent.
func (i *isr) Close() error {
	i.cancel()
	<-i.done
	return nil
}

// wakeUp makes the next round come soon, for example after a new leadership. It never blocks.
func (i *isr) wakeUp() {
	select {
	case i.wake <- struct{}{}:
	default:
	}
}

func (i *isr) run() {
	defer close(i.done)
	timer := time.NewTimer(isrEvery)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			i.trimmer.check(i.node.raft.Stats().Appends)
			if i.round(i.ctx) {
				timer.Reset(isrMoving)
			} else {
				timer.Reset(isrEvery)
			}
		case <-i.wake:
			timer.Reset(isrSoon)
		case <-i.ctx.Done():
			return
		}
	}
}

// round compares what the leaders of this node know with the metadata, publishes the
// difference, and takes the steps that follow. moving says that more steps are due soon.
func (i *isr) round(ctx context.Context) (moving bool) {
	n := i.node
	ctx, cancel := context.WithTimeout(ctx, isrPatience)
	defer cancel()
	if i.ledGroups == nil {
		i.ledGroups = &ledGroups{tick: n.cfg.Timeouts.tick()}
	}
	ledGroups := i.ledGroups
	ledGroups.reset()
	if err := n.raft.Led(ctx, ledGroups.add); err != nil {
		i.ledGroups = nil // a worker may still add to it
		return false      // the node is closing, or so busy that it looks again later
	}
	i.leading = findLeading(n.replicas, ledGroups.views, i.leading)
	i.logAbandoned()
	i.checkDisk(ctx)
	i.fence(ctx, ledGroups.of(ids.MetadataGroup))
	i.publish(ctx, i.changes())
	i.transferDamaged()
	i.transferToPreferred()
	return i.move(ctx, ledGroups.of(ids.MetadataGroup))
}

// logAbandoned logs in one line how many leaderships were given up.
func (i *isr) logAbandoned() {
	if now := i.node.raft.Stats().Abandoned; now != i.abandoned {
		i.node.cfg.Log.Warn("gave up leading: no majority of the replicas answers", "node", i.node.identity.NodeID, "groups", now-i.abandoned)
		i.abandoned = now
	}
}

// ledGroups is what one round found of the groups that this node leads. Rounds reuse it:
// otherwise it would fill the heap of an idle node with many partitions.
type ledGroups struct {
	tick    time.Duration
	mu      sync.Mutex // guards what follows while workers add
	views   []isrView
	members []replica.Progress // of all views
}

func (s *ledGroups) reset() {
	s.views, s.members = s.views[:0], s.members[:0]
}

// of gives the view of a group, nil where this node does not lead it.
func (s *ledGroups) of(g ids.GroupID) *isrView {
	for i := range s.views {
		if s.views[i].group == g {
			return &s.views[i]
		}
	}
	return nil
}

// add takes one group; workers call it at once. The members' slice is the worker's.
func (s *ledGroups) add(g *multiraft.Group, lead multiraft.Lead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := len(s.members)
	s.members = append(s.members, lead.Members...) // where it moves, earlier views keep the old memory
	s.views = append(s.views, isrView{group: g.ID(), tick: s.tick, term: lead.Term, commit: lead.Commit, members: s.members[from:len(s.members):len(s.members)]})
}

// leading is a partition that this node leads, as one round found it.
type leading struct {
	*hosting.Replica
	view *isrView
}

// findLeading returns the local replicas of views, each with its view. It reuses the memory of an
// earlier result.
func findLeading(replicas *hosting.Manager, views []isrView, earlier []leading) []leading {
	clear(earlier)
	list := earlier[:0]
	for i := range views {
		if r := replicas.Get(views[i].group); r != nil && !r.Removed() {
			list = append(list, leading{r, &views[i]})
		}
	}
	return list
}

// isrView is what a leader knows of its members at one moment.
type isrView struct {
	group   ids.GroupID
	tick    time.Duration // the unit of Progress.Silent; 0: multiraft.TickDefault
	term    ids.Term
	commit  ids.LogIndex
	members []replica.Progress
}

func (v *isrView) ticks(d time.Duration) int { return int(d / cmp.Or(v.tick, multiraft.TickDefault)) }

// changes updates the partitions from the views and gives what the metadata lacks.
func (i *isr) changes() []metadata.PartitionISR {
	n := i.node
	img := n.meta.Image()
	var out []metadata.PartitionISR
	i.lags.begin()
	defer i.lags.end(n)
	sites := sitesOfNodes(img)
	for _, site := range sites {
		i.lags.sites[site] = 0
	}
	for _, l := range i.leading {
		h, v := l.Replica, l.view
		h.Leadership.Count(v.term)
		t, ok := img.TopicByID(h.Topic)
		if !ok || int(h.Number) >= len(t.Partitions) {
			continue
		}
		said := &t.Partitions[h.Number]
		in := v.inSync(i.in[:0], h, said.ISR, func(node ids.NodeID) bool {
			b, ok := img.Broker(node)
			return ok && b.Fenced && node != n.identity.NodeID
		})
		i.in = in
		i.lags.note(h, v, h.WasInSync(said.ISR), in)
		i.lags.noteSites(h, v, sites)
		h.SetInSync(in)
		if said.Leader == n.identity.NodeID && said.Term == v.term && slices.Equal(said.ISR, in) {
			continue
		}
		out = append(out, metadata.PartitionISR{Topic: h.Topic, Partition: h.Number, Term: v.term, ISR: slices.Clone(in)})
	}
	return out
}

// inSync appends the nodes in sync to in, which is empty, ascending. before are those that were
// in sync. A fenced node is not: it is gone, or has just come back and has to catch up first.
func (v *isrView) inSync(
	in []ids.NodeID, h *hosting.Replica, before []ids.NodeID, fenced func(ids.NodeID) bool,
) []ids.NodeID {
	silence := v.ticks(isrSilence)
	for _, m := range v.members {
		node := h.NodeOf(m.ID)
		if m.Learner || node == 0 || fenced(node) {
			continue
		}
		lag, unheard := ids.LogIndex(isrBack), false
		if slices.Contains(before, node) {
			lag, unheard = isrLag, m.Match == 0 && m.Silent <= drainSilence && h.Leadership.Rounds() <= isrFirst
		}
		if m.Silent <= silence && (unheard || m.Match+lag >= v.commit) {
			in = append(in, node)
		}
	}
	slices.Sort(in)
	return in
}

// publish writes changes to the metadata. What fails is published with the next round.
func (i *isr) publish(ctx context.Context, list []metadata.PartitionISR) {
	n := i.node
	for part := range slices.Chunk(list, metadata.ISRChangesMax) {
		_, err := n.change(ctx, &metadata.SetISR{Node: n.identity.NodeID, Partitions: part})
		if err != nil {
			if !errors.Is(err, replica.ErrStopped) && ctx.Err() == nil {
				n.cfg.Log.Warn("in-sync replicas could not be published; it will be tried again", "node", n.identity.NodeID, "partitions", len(part), "err", err)
			}
			return
		}
		for _, p := range part {
			n.notices.Event(events.ISRChanged{Topic: p.Topic, Partition: p.Partition, Term: p.Term, ISR: p.ISR})
		}
	}
}
