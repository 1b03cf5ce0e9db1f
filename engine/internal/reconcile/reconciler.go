package reconcile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/problem"
)

// Config holds the node components that a Reconciler uses.
type Config struct {
	Life     *lifecycle.State
	Meta     *metastore.Store
	Raft     *multiraft.Manager
	Storage  *hosting.Storage
	Replicas *hosting.Manager
	Client   *admin.Client    // nil for a single node
	Backup   Backup           // may be nil
	Wake     lifecycle.Signal // notified after each change of the metadata
	Recheck  lifecycle.Signal // notified when a replica must be closed or opened without a change of the metadata
	Log      *slog.Logger
}

// Reconciler owns the goroutine that opens, updates and deletes the replicas of a node.
type Reconciler struct {
	*Config
	loop *lifecycle.Loop
	stop chan struct{} // closed by Close
	once sync.Once

	// These fields are used by Start, and afterwards only by the reconciler's goroutine.
	newPartitions []newPartition
	copier        copier
	conflicts     map[ids.GroupID]*conflict
	visited       *metadata.Image // the metadata of the last round
	stranded      failures        // the partitions that can never replay their logs; see awaitSingleVoters

	mu      sync.Mutex    // guards the fields below
	applied ids.LogIndex  // metadata log index that the last reconciliation acted on
	errs    failures      // errors of each topic in the last round that has visited the topic
	round   chan struct{} // closed and replaced after each reconciliation
}

// Start opens the node's replicas, and starts the goroutine that reconciles them with later metadata changes. It
// returns an error if the first reconciliation fails, because the node would otherwise serve only a part of its data.
func Start(cfg Config) (*Reconciler, error) {
	c := &Reconciler{Config: &cfg, stop: make(chan struct{}), round: make(chan struct{})}
	c.copier.Config, c.copier.copies = c.Config, map[ids.GroupID]*copyJob{}
	c.conflicts = map[ids.GroupID]*conflict{}
	img := c.Meta.Image()
	if err := c.loadConflicts(img); err != nil {
		return nil, err
	}
	if err := c.Storage.RemoveLeftovers(img, c.Meta.Node, slices.Collect(maps.Keys(c.conflicts))...); err != nil {
		return nil, err
	}
	if err := c.reconcile(true); err != nil {
		return nil, errors.Join(err, c.closeReplicas())
	}
	c.Storage.WAL.DropHeads()
	c.loop = lifecycle.Go(c.run)
	return c, nil
}

// Close stops the reconciler and closes the files of all replicas. The Raft groups keep running until their
// multiraft.Manager is closed. Close is idempotent.
func (c *Reconciler) Close() (err error) {
	c.once.Do(func() {
		close(c.stop)
		err = errors.Join(c.loop.Close(), c.closeReplicas())
	})
	return err
}

func (c *Reconciler) closeReplicas() error {
	c.copier.close()
	return c.Replicas.Close()
}

// retryPause is the delay before a failed reconciliation is retried.
const retryPause = time.Second

func (c *Reconciler) run(ctx context.Context) {
	var retry <-chan time.Time // nil unless a full round is scheduled
	if c.Meta.SaveLevel() != nil || len(c.conflicts) > 0 {
		retry = time.After(retryPause)
	}
	failing := false
	campaignTick := time.NewTicker(campaignInterval)
	defer campaignTick.Stop()
	for {
		if c.newPartitions = campaign(c.newPartitions); len(c.newPartitions) > 0 {
			campaignTick.Reset(campaignInterval)
		} else {
			campaignTick.Stop()
		}
		full := true
		select {
		case <-c.Wake:
			full = false
		case <-c.Recheck:
		case <-retry:
			retry = nil
		case <-campaignTick.C:
			continue
		case <-ctx.Done():
			return
		}
		err := errors.Join(c.reconcile(full), c.Meta.SaveLevel())
		problem.Attempt(c.Log, problem.TaskFailing, "open and delete replicas", err)
		switch { // a stream of changes must not postpone a retry
		case err != nil && (retry == nil || !failing):
			c.Log.Error("could not apply the metadata to the local replicas; retrying", "err", err)
			retry = time.After(retryPause)
		case err == nil && len(c.conflicts) == 0:
			retry = nil
		case retry == nil:
			retry = time.After(guardInterval)
		}
		failing = err != nil
	}
}

// newPartition is a new partition whose preferred replica is on this node. The replica campaigns at once, and retries
// while the other replicas are not open yet. A new topic thus gets its preferred leaders without waiting for an
// election timeout. The retry interval doubles each time, because the other nodes need seconds to open thousands of
// partitions, and constant vote requests would delay them.
type newPartition struct {
	*hosting.Replica
	ticks int // campaign intervals since the replica was opened
}

const (
	campaignInterval = 25 * time.Millisecond
	campaignTicks    = 1 << 9 // about 13 s
)

// campaign starts elections in new partitions, and returns the partitions that may still need another election.
func campaign(list []newPartition) (again []newPartition) {
	for _, p := range list {
		if p.ticks&(p.ticks-1) == 0 { // 0, 1, 2, 4, 8 and so on
			s := p.Group.Status()
			elected := s.Leader != 0 || s.Commit > 0 // a committed entry proves that a leader has been elected
			if p.ticks == campaignTicks || p.Removed() || elected {
				continue
			}
			p.Group.Campaign()
		}
		again = append(again, newPartition{p.Replica, p.ticks + 1})
	}
	return again
}

// Await waits until the replicas have been reconciled with the metadata up to the given index. It returns the errors of
// that reconciliation for the given topic. If topic is the zero id, such errors are ignored.
func (c *Reconciler) Await(ctx context.Context, index ids.LogIndex, topic ids.TopicID) error {
	for {
		c.mu.Lock()
		applied := c.applied
		err := errors.Join(c.errs[topic]...)
		round := c.round
		c.mu.Unlock()
		if applied >= index {
			return err
		}
		c.Wake.Notify() // An entry that changes nothing advances the index, but does not wake the reconciler.
		select {
		case <-round:
		case <-ctx.Done():
			return fmt.Errorf("%w: waiting for the partitions to open: %w", replica.ErrTimeout, context.Cause(ctx))
		case <-c.stop:
			return replica.ErrStopped
		}
	}
}

// reconcile opens, updates and deletes replicas to match the current metadata, and returns all errors that
// remain. Unless the round is full, it visits only the changed topics.
func (c *Reconciler) reconcile(full bool) error {
	view := c.Meta.Configs()
	if err := c.Meta.CheckMember(view.Image); err != nil {
		c.Life.Fail(err)
		return err
	}
	members := hosting.Members(c.Meta.Members())
	c.Meta.Group.SetMembers(members)
	visit := c.nextScope(view.Image, full)
	wanted, errs := c.wanted(visit), visit.unvisited(c.errs)
	c.reconcileConflicts(view.Image, wanted, errs)
	c.removeUnwanted(wanted, errs)
	c.Replicas.RemoveDamaged(wanted.excludes, errs.add)
	c.copier.dropUnwanted(wanted, errs)
	wantedCount := wanted.count()
	for _, t := range visit.topics {
		settings := partition.Settings(view.TopicSettings(t))
		if hosting.IsInternal(t.Name) { // a coordinator needs the last record of each key, however old it is
			settings.RetentionMS = -1
			settings.RetentionBytes = -1
			settings.Restoring = false
			settings.SegmentBytes = min(settings.SegmentBytes, internalSegmentBytes(&settings))
		}
		minSites := metastore.MinSites(view, t)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.On(c.Meta.Node) == 0 || c.conflicts[p.Group] != nil {
				continue
			}
			if visit.full && !c.Life.Serving() {
				c.Life.SetProgress("opening partitions: %d of %d", c.Replicas.Len(), wantedCount)
			}
			settings := settings // As in Kafka, a partition needs no more copies than its replication factor.
			settings.MinInsyncReplicas = min(settings.MinInsyncReplicas, max(len(p.Replicas), p.Wanted))
			errs.add(t.ID, c.reconcileReplica(hosting.Spec{
				Name: t.Name, Topic: t.ID, Number: ids.Partition(i), Placement: p, Settings: settings,
				Sites: sitesOf(view.Image, minSites, p.Replicas),
			}))
		}
	}
	c.copier.start()
	c.Raft.KeepNodes(members) // groups are opened with their initial members, which may have left the cluster
	c.awaitSingleVoters(visit, errs)
	c.mu.Lock()
	c.applied, c.errs = view.Image.Index, errs
	close(c.round)
	c.round = make(chan struct{})
	c.mu.Unlock()
	return errs.join()
}

// removalsMax limits the replicas that are deleted at the same time, and thus share the syncs of the WAL.
const removalsMax = 16

// removeUnwanted deletes the open replicas that the metadata does not assign to this node.
func (c *Reconciler) removeUnwanted(wanted assignment, errs failures) {
	unwanted := slices.DeleteFunc(wanted.hosted(c.Replicas), func(r *hosting.Replica) bool {
		return wanted.replicas[r.Group.ID()] != 0 || c.conflicts[r.Group.ID()] != nil
	})
	for chunk := range slices.Chunk(unwanted, removalsMax) {
		results := make([]error, len(chunk))
		var removals sync.WaitGroup
		for i, r := range chunk {
			removals.Go(func() { results[i] = c.Replicas.Remove(r) })
		}
		removals.Wait()
		for i, r := range chunk {
			errs.add(r.Topic, results[i])
		}
	}
}

// internalSegmentBytes returns the limit on segment.bytes for an internal topic. A new coordinator loads its whole
// partition, so compaction must not wait for many uncleaned bytes.
func internalSegmentBytes(s *partition.Settings) int64 {
	if s.Compact {
		return 2 << 20
	}
	return s.SegmentBytes
}

// sitesOf returns the sites of a partition's replicas, or the zero value if the topic requires only one site.
func sitesOf(img *metadata.Image, minSites int, list []metadata.Replica) replica.Sites {
	if minSites <= 1 {
		return replica.Sites{}
	}
	s := replica.Sites{Min: minSites, Of: map[ids.ReplicaID]string{}}
	for _, r := range list {
		s.Of[r.ID] = metastore.SiteOf(img, r.Node)
	}
	return s
}

// reconcileReplica opens or updates this node's replica of the partition that s describes.
func (c *Reconciler) reconcileReplica(s hosting.Spec) error {
	p := s.Placement
	id, r := p.On(c.Meta.Node), c.Replicas.Get(p.Group)
	if r != nil && recovered(r.Group.Replica(), p, id) {
		if err := r.Group.Renew(id, p.Since, hosting.ReplicaIDs(hosting.InitialMembers(p)), p.Term); err != nil {
			return fmt.Errorf("restart %s-%d after a forced recovery: %w", s.Name, s.Number, err)
		}
	} else if r != nil && r.Group.Replica() != id { // the replica moved away and back between two rounds
		if err := c.Replicas.Remove(r); err != nil {
			return err
		}
		r = nil
	}
	if r != nil && r.CloseCause() != nil {
		return c.Replicas.CloseDamaged(r, s)
	}
	if r != nil {
		r.Update(s)
		return nil
	}
	damaged := c.Replicas.Damaged(p.Group)
	if damaged != nil && !damaged.MayReopen() {
		return nil
	}
	if damaged == nil && c.copier.delays(s, id) {
		return nil
	}
	return c.open(s)
}

// recovered reports whether a forced recovery has restarted p's group and has thereby given the local replica a new id.
// The arguments old and id are the previous and the current replica id.
func recovered(old ids.ReplicaID, p *metadata.Partition, id ids.ReplicaID) bool {
	return old < p.Since && isInitialMember(p, id)
}

func isInitialMember(p *metadata.Partition, id ids.ReplicaID) bool {
	return slices.Contains(hosting.ReplicaIDs(hosting.InitialMembers(p)), id)
}

// open opens one replica. A damaged replica stays closed until package repair allows it to open.
func (c *Reconciler) open(s hosting.Spec) error {
	r, err := c.Replicas.Open(s)
	_, hasData := c.Storage.WAL.Info(uint64(s.Placement.Group)) // if not, a disk error is only retried
	corrupt := hosting.IsDamage(err) && hasData || errors.Is(err, store.ErrCorrupt)
	if corrupt || errors.Is(err, replica.ErrDamaged) && c.Replicas.Damaged(s.Placement.Group) != nil {
		c.Replicas.MarkDamaged(s, err, nil)
		return nil
	}
	if err != nil {
		return fmt.Errorf("open %s-%d: %w", s.Name, s.Number, err)
	}
	p := s.Placement
	preferred := p.Initial == nil && len(p.Replicas) > 1 && p.Replicas[0].Node == c.Meta.Node
	if status := r.Group.Status(); preferred && status.Last == 0 && status.Term == 0 {
		c.newPartitions = append(c.newPartitions, newPartition{r, 0})
	}
	return nil
}

// wanted returns the replicas that the metadata assigns to this node. After a forced recovery it also gives damaged and
// partly copied replicas their new ids, so that the reconciler does not delete them.
func (c *Reconciler) wanted(visit scope) assignment {
	wanted := assignment{full: visit.full, replicas: map[ids.GroupID]ids.ReplicaID{}}
	for _, t := range visit.deleted {
		for i := range t.Partitions {
			wanted.replicas[t.Partitions[i].Group] = 0
		}
	}
	for _, t := range visit.topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			id := p.On(c.Meta.Node)
			wanted.replicas[p.Group] = id
			if id == 0 {
				continue
			}
			c.copier.stopIfRecovered(p, id)
			if old := c.Replicas.DamagedID(p.Group); old != 0 && recovered(old, p, id) {
				c.Replicas.RenewDamaged(p.Group, id)
			}
		}
	}
	return wanted
}

// failures holds the errors of one reconciliation by topic. It is immutable once that reconciliation has ended.
type failures map[ids.TopicID][]error

func (f failures) add(t ids.TopicID, err error) {
	if err != nil {
		f[t] = append(f[t], err)
	}
}

// example returns one of the errors, and the same error for the same failures. It returns nil if there is none.
func (f failures) example() error {
	if len(f) == 0 {
		return nil
	}
	byID := func(a, b ids.TopicID) int { return bytes.Compare(a[:], b[:]) }
	return f[slices.MinFunc(slices.Collect(maps.Keys(f)), byID)][0]
}

func (f failures) join() error {
	var all []error
	for _, list := range f {
		all = append(all, list...)
	}
	return errors.Join(all...)
}

// awaitSingleVoters waits until every single-replica partition of the visited topics has replayed its log. A partition
// that can never do so is only reported, because it must not keep the node from serving its other partitions.
func (c *Reconciler) awaitSingleVoters(visit scope, errs failures) {
	c.stranded = visit.unvisited(c.stranded)
	ctx, cancel := context.WithTimeout(context.Background(), lifecycle.StartTimeout)
	defer cancel()
	for _, t := range visit.topics {
		for i := range t.Partitions {
			r := c.Replicas.Directory.ByID(t.ID, ids.Partition(i))
			if r == nil {
				continue
			}
			if err := r.AwaitReplay(ctx); errors.Is(err, hosting.ErrStranded) {
				c.stranded.add(t.ID, err)
			} else if !hosting.IsDamage(err) { // the next reconciliation closes a damaged replica
				errs.add(t.ID, err)
			}
		}
	}
	problem.Raise(c.Log, problem.FilesLost, "a partition with one replica", c.stranded.example())
}
