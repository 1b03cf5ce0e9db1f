package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// reconciler makes the replicas of this node match the metadata image: it opens the replicas that
// the image places here, removes all other replicas, and applies changed settings. It retries what
// fails. One goroutine does all of this work; changed only wakes it.
type reconciler struct {
	node *Node
	wake chan struct{} // capacity 1; sent to by changed; never closed
	stop chan struct{} // closed by Close
	done chan struct{} // closed by run
	once sync.Once

	// owner: start, then run
	newPartitions []newPartition // partitions of new topics that this node leads first
	copier        copier         // of replicas that wait for their records

	mu      sync.Mutex    // guards what follows
	applied ids.LogIndex  // image that is applied here
	errs    failures      // of the last round, where there were any
	round   chan struct{} // closed after each round, then replaced
}

func newReconciler(n *Node) *reconciler {
	return &reconciler{
		node: n, copier: copier{node: n, copies: map[ids.GroupID]*copying{}},
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), round: make(chan struct{}),
	}
}

// start does the first round and starts the goroutine. A first round that fails is an error:
// the node would serve less than it holds.
func (c *reconciler) start() error {
	n := c.node
	n.replicas.Attach(hosting.Config{
		Node: n.identity.NodeID, Storage: n.storage, Raft: n.raft,
		VotePromise: n.identity.votePromise(), Variant: n.variant,
	})
	if err := n.storage.RemoveLeftovers(n.meta.Image(), n.identity.NodeID); err != nil {
		return err
	}
	if err := c.reconcile(); err != nil {
		return errors.Join(err, c.closeAll())
	}
	n.log.DropHeads()
	go c.run()
	return nil
}

// Close ends the goroutine and closes every partition's files. The groups
// are stopped by the manager. Idempotent.
func (c *reconciler) Close() error {
	var err error
	c.once.Do(func() {
		close(c.stop)
		<-c.done
		err = c.closeAll()
	})
	return err
}

func (c *reconciler) closeAll() error {
	c.copier.Close()
	return c.node.replicas.Close()
}

// changed says there is a new image. It never blocks; any goroutine may call.
func (c *reconciler) changed() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// hostRetry is how long after a round that failed the next one begins.
const hostRetry = time.Second

func (c *reconciler) run() {
	defer close(c.done)
	retry := time.NewTimer(hostRetry)
	defer retry.Stop()
	if c.node.saveLevel() == nil {
		retry.Stop() // start's round succeeded
	}
	campaignTick := time.NewTicker(campaignEvery)
	defer campaignTick.Stop()
	for {
		if c.newPartitions = c.campaign(c.newPartitions); len(c.newPartitions) > 0 {
			campaignTick.Reset(campaignEvery)
		} else {
			campaignTick.Stop()
		}
		select {
		case <-c.wake:
		case <-retry.C:
		case <-campaignTick.C:
			continue
		case <-c.stop:
			return
		}
		retry.Stop()
		if err := errors.Join(c.reconcile(), c.node.saveLevel()); err != nil {
			c.node.cfg.Log.Error("node out of line with the metadata; it will be tried again",
				"node", c.node.identity.NodeID, "err", err)
			retry.Reset(hostRetry)
		}
	}
}

// newPartition is a partition of a new topic whose preferred replica is here. It campaigns at
// once, and again while the other replicas are not open yet, so that a new topic does not wait
// for an election timeout and gets its preferred leaders. The interval doubles each time: the
// other nodes need seconds to open thousands of partitions, and constant vote requests would
// delay them.
type newPartition struct {
	*hosting.Replica
	ticks int // since its creation
}

const (
	campaignEvery = 25 * time.Millisecond
	campaignTicks = 1 << 9 // for 13 s
)

// campaign starts elections and returns the partitions that should try again.
func (c *reconciler) campaign(list []newPartition) []newPartition {
	var again []newPartition
	for _, f := range list {
		if f.ticks&(f.ticks-1) == 0 { // 0, 1, 2, 4, 8 and so on
			if s := f.Group.Status(); f.ticks == campaignTicks || f.Removed() || s.Leader != 0 || s.Commit > 0 {
				continue // a committed entry proves that there was a leader
			}
			f.Group.Campaign()
		}
		again = append(again, newPartition{f.Replica, f.ticks + 1})
	}
	return again
}

// awaitImage waits until the node has applied the image at index, and returns what failed for
// one topic in that round; the zero id means no topic.
func (c *reconciler) awaitImage(ctx context.Context, index ids.LogIndex, topic ids.TopicID) error {
	for {
		c.mu.Lock()
		settled, err, round := c.applied, errors.Join(c.errs[topic]...), c.round
		c.mu.Unlock()
		if settled >= index {
			return err
		}
		select {
		case <-round:
		case <-ctx.Done():
			return fmt.Errorf("%w: host partitions: %w", replica.ErrTimeout, context.Cause(ctx))
		case <-c.stop:
			return replica.ErrStopped
		}
	}
}

// reconcile runs one round and returns all errors of the round.
func (c *reconciler) reconcile() error {
	n := c.node
	view := n.configView()
	if err := n.replaced(view.Image); err != nil {
		n.fail(err)
		return err
	}
	reached := hosting.Members(n.metaReached())
	n.metaGroup.SetMembers(reached)
	wanted := c.wanted(view.Image)
	// Removals come first: the image may already have a new topic of the same name.
	errs := failures{}
	for _, r := range n.replicas.All() {
		if wanted[r.Group.ID()] == 0 {
			errs.add(r.Topic, n.replicas.Remove(r))
		}
	}
	n.replicas.RemoveDamaged(wanted, errs.add)
	c.copier.keep(wanted, errs)
	for _, t := range view.Image.Topics() {
		settings := partition.Settings(view.TopicSettings(t))
		if hosting.KeepsGroups(t.Name) { // Only a coordinator knows which of these records are still needed.
			settings.RetentionMS, settings.RetentionBytes, settings.Restoring = -1, -1, false
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.On(n.identity.NodeID) == 0 {
				continue
			}
			if !n.ready.Load() {
				n.progress("opening partitions: %d of %d", n.replicas.Len(), len(wanted))
			}
			settings := settings // As in Kafka, a partition needs no more copies than its replication factor.
			settings.MinInsyncReplicas = min(settings.MinInsyncReplicas, max(len(p.Replicas), p.Wanted))
			errs.add(t.ID, c.reconcileReplica(t, hosting.Spec{
				Name: t.Name, Topic: t.ID, Number: ids.Partition(i), Placement: p, Settings: settings,
				Sites: sitesOf(view.Image, t.Name, settings.MinInsyncSites, p.Replicas),
			}))
		}
	}
	c.copier.start()
	n.raft.KeepNodes(reached) // groups are opened with their initial members, which may have left
	c.awaitSingleVoters(errs)
	c.mu.Lock()
	c.applied, c.errs = view.Image.Index, errs
	close(c.round)
	c.round = make(chan struct{})
	c.mu.Unlock()
	return errs.join()
}

// reconcileReplica opens or updates the replica that s places on this node.
func (c *reconciler) reconcileReplica(t *metadata.Topic, s hosting.Spec) error {
	replicas, p := c.node.replicas, s.Placement
	id, r := p.On(c.node.identity.NodeID), replicas.Get(p.Group)
	if r != nil && renews(r.Group.Replica(), p, id) {
		if err := r.Group.Renew(id, p.Since, replicaIDs(hosting.InitialMembers(p)), p.Term); err != nil {
			return fmt.Errorf("renew %s-%d: %w", s.Name, s.Number, err)
		}
	} else if r != nil && r.Group.Replica() != id { // it moved away and back between two rounds
		if err := replicas.Remove(r); err != nil {
			return err
		}
		r = nil
	}
	if r != nil {
		r.Update(s)
		return nil
	}
	if replicas.DamagedID(p.Group) != 0 || c.copier.waits(t, s.Number, id, s.Settings) {
		return nil
	}
	return c.open(s)
}

// open opens one replica. A node with peers leaves a damaged replica closed and continues. A single
// node reports the damage instead, because it would serve less than it holds.
func (c *reconciler) open(s hosting.Spec) error {
	n, p := c.node, s.Placement
	r, err := n.replicas.Open(s)
	if n.peers != nil && hosting.IsDamage(err) {
		n.replicas.MarkDamaged(s)
		n.cfg.Log.Error("the files of a partition are damaged: this replica stays away; "+
			"move it to another node, or restore its files and start again",
			"node", n.identity.NodeID, "topic", s.Name, "partition", s.Number, "err", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("host %s-%d: %w", s.Name, s.Number, err)
	}
	preferred := p.Initial == nil && len(p.Replicas) > 1 && p.Replicas[0].Node == n.identity.NodeID
	if status := r.Group.Status(); preferred && status.Last == 0 && status.Term == 0 {
		c.newPartitions = append(c.newPartitions, newPartition{r, 0})
	}
	return nil
}

// wanted gives the replicas that the image places here, by group.
func (c *reconciler) wanted(img *metadata.Image) map[ids.GroupID]ids.ReplicaID {
	replicas, wanted := c.node.replicas, map[ids.GroupID]ids.ReplicaID{}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			id := p.On(c.node.identity.NodeID)
			if id == 0 {
				continue
			}
			wanted[p.Group] = id
			c.copier.renewed(p, id)
			// After a forced recovery a damaged replica may be the only copy, so it is kept under its new id.
			if old := replicas.DamagedID(p.Group); old != 0 && renews(old, p, id) {
				replicas.MarkDamaged(hosting.Spec{Topic: t.ID, Number: ids.Partition(i), Placement: p})
			}
		}
	}
	return wanted
}

// failures are the errors of a round by topic. It is not changed after it.
type failures map[ids.TopicID][]error

func (f failures) add(t ids.TopicID, err error) {
	if err != nil {
		f[t] = append(f[t], err)
	}
}

func (f failures) join() error {
	var all []error
	for _, list := range f {
		all = append(all, list...)
	}
	return errors.Join(all...)
}

// awaitSingleVoters waits until every replica without peers has replayed its log.
func (c *reconciler) awaitSingleVoters(errs failures) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	for _, r := range c.node.replicas.List() {
		errs.add(r.Topic, r.AwaitReplay(ctx))
	}
}
