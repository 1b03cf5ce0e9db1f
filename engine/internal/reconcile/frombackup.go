package reconcile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/store"
)

// A new replica normally receives all records from its leader. If a Backup is configured, the replica first copies the
// older records from the backup. These are the records that the other replicas have already moved from their WALs to
// their files. The copy takes four steps:
//
//  1. Another replica sends an outline of its files, which holds everything except the record batches.
//  2. The backup supplies the batches.
//  3. This node writes the files as the offloader would have written them.
//  4. The replica is opened, and its leader sends the newer records.
//
// The backup and the other replica must agree on the newest batch that they both hold. All earlier batches are then
// identical too, even if the cluster has lost records and reused their offsets. Any failure ends the copy. The files
// written so far are complete, and the leader sends the rest.
//
// A backup lacks some entries of a partition that is compacted or has had transactions. The outline of such a partition
// is empty, so nothing is copied and the leader sends all records.

// Backup holds record batches of the cluster's topics, as the nodes stored them. It must be safe for concurrent use.
type Backup interface {
	// Range returns the offsets [from, to) that the backup holds for a partition, or 0 and 0 if it holds none.
	Range(topic ids.TopicID, p ids.Partition) (from, to ids.Offset)
	// Read returns consecutive batches, starting with the batch that contains the given offset. It returns at least one
	// batch, and at most a few tens of MiB.
	Read(ctx context.Context, topic ids.TopicID, p ids.Partition, at ids.Offset) ([]byte, error)
}

const (
	// copiesMax limits how many partitions are copied from the backup at a time, because each copy buffers batches.
	copiesMax = 4
	// copyTimeout bounds one read of the backup. It also bounds one admin.Outline request, which makes another node
	// read its index files.
	copyTimeout = time.Minute
)

// copier copies partitions from the backup. The run method and its callees execute on one goroutine per copy. Only the
// reconciler's goroutine calls the other methods.
type copier struct {
	*Config
	copies  map[ids.GroupID]*copyJob // copies from the backup that have been started
	waiting []*copyJob               // copies that are queued but not started
	running atomic.Int64
	failed  atomic.Bool // a read of the backup has failed, so no more copies start
}

// copyJob is the task of copying one replica's records from the backup.
type copyJob struct {
	hosting.Spec
	replica ids.ReplicaID
	cancel  context.CancelFunc
	done    chan struct{} // closed when the copy has ended
}

// delays reports whether opening the given replica must wait until the replica has been copied from the backup. It
// queues that copy if necessary. An initial member is never delayed, because the group may need its vote to elect a
// leader.
func (c *copier) delays(s hosting.Spec, id ids.ReplicaID) bool {
	group := s.Placement.Group
	if job := c.copies[group]; job != nil {
		select {
		case <-job.done:
			if job.replica != id {
				return true // the files of the old copy must be deleted first
			}
			delete(c.copies, group)
			return false
		default:
			return true
		}
	}
	canCopy := c.Backup != nil && c.Client != nil && !c.failed.Load()
	if !canCopy || isInitialMember(s.Placement, id) {
		return false
	}
	if _, known := c.Storage.WAL.Info(uint64(group)); known { // the replica has voted or has records
		return false
	}
	if from, to := c.Backup.Range(s.Topic, s.Number); from == to {
		return false
	}
	c.waiting = append(c.waiting, &copyJob{Spec: s, replica: id, done: make(chan struct{})})
	return true
}

// start starts queued copies from the backup until copiesMax are running. It takes them in the order in which the
// leaders carry out the reassignments. Each copy wakes the reconciler when it ends.
func (c *copier) start() {
	slices.SortFunc(c.waiting, func(a, b *copyJob) int {
		return cmp.Or(cmp.Compare(a.Placement.Move, b.Placement.Move),
			cmp.Compare(a.Placement.Group, b.Placement.Group))
	})
	for _, job := range c.waiting[:min(len(c.waiting), copiesMax-int(c.running.Load()))] {
		var ctx context.Context
		ctx, job.cancel = context.WithCancel(context.Background())
		c.copies[job.Placement.Group] = job
		c.running.Add(1)
		go c.run(ctx, job)
	}
	c.waiting = nil
}

// stopIfRecovered stops copying a replica from the backup if a forced recovery has made the replica an initial member
// of its group. The files copied so far are kept.
func (c *copier) stopIfRecovered(p *metadata.Partition, id ids.ReplicaID) {
	if job := c.copies[p.Group]; job != nil && recovered(job.replica, p, id) {
		job.stop()
		delete(c.copies, p.Group)
	}
}

// dropUnwanted stops copying the replicas that are no longer assigned to this node, and deletes their files.
func (c *copier) dropUnwanted(wanted assignment, errs failures) {
	for g, job := range c.copies {
		if !wanted.excludes(g, job.replica) {
			continue
		}
		job.stop()
		if err := c.Storage.RemoveFiles(job.Topic, job.Number); err != nil {
			errs.add(job.Topic, fmt.Errorf("remove the partial copy of %s-%d: %w", job.Name, job.Number, err))
			continue
		}
		delete(c.copies, g)
	}
}

// close stops all copies from the backup. The copies resume when the node restarts.
func (c *copier) close() {
	for _, job := range c.copies {
		job.stop()
	}
}

func (j *copyJob) stop() {
	j.cancel()
	<-j.done
}

func (c *copier) run(ctx context.Context, job *copyJob) {
	defer c.Recheck.Notify()
	defer close(job.done)
	defer c.running.Add(-1)
	defer job.cancel()
	log := c.Log.With("topic", job.Name, "partition", job.Number)
	switch end, err := c.copy(ctx, job); {
	case ctx.Err() != nil:
	case err != nil:
		log.Warn("could not copy all records from the backup; the leader sends the rest", "end", end, "err", err)
	case end > 0:
		log.Info("copied records from the backup; the leader sends the newer records", "end", end)
	}
}

// copy writes a partition's files from the backup, and returns the end offset of the copied records.
func (c *copier) copy(ctx context.Context, job *copyJob) (end ids.Offset, err error) {
	files, err := c.Storage.OpenFiles(job.Topic, job.Number, job.Placement.Group, &job.Settings)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	_, to := c.Backup.Range(job.Topic, job.Number)
	o, err := c.outline(ctx, job)
	for err == nil {
		_, last := files.Bounds()
		end = last.End
		at := max(last.End, o.After.End)
		if last.Index >= o.Last.Index || at >= to {
			return end, nil
		}
		var batches []byte
		if batches, err = c.read(ctx, job, at); err != nil {
			break
		}
		err = files.Follow(&o, batches)
		if err == nil && files.Last() == last.Index {
			err = fmt.Errorf("the backup returned no complete batch at offset %d", at)
		}
	}
	return end, err
}

// read reads batches from the backup. If the backup fails or hangs, no more copies are started.
func (c *copier) read(ctx context.Context, job *copyJob, at ids.Offset) ([]byte, error) {
	limited, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	type result struct {
		batches []byte
		err     error
	}
	done := make(chan result, 1)
	go func() { // this goroutine outlives the call only if the backup ignores its context
		b, err := c.Backup.Read(limited, job.Topic, job.Number, at)
		done <- result{b, err}
	}()
	var r result
	select {
	case r = <-done:
	case <-limited.Done():
		r.err = limited.Err()
	}
	if r.err != nil && ctx.Err() == nil {
		c.failed.Store(true)
	}
	return r.batches, r.err
}

// outline fetches everything in the log except the record batches from another replica, trying the leader first. It
// checks that the result matches the backup.
func (c *copier) outline(ctx context.Context, job *copyJob) (o store.Outline, err error) {
	var sources []ids.NodeID
	for _, r := range job.Placement.Replicas {
		if r.Node == job.Placement.Leader {
			sources = slices.Insert(sources, 0, r.Node)
		} else if r.Node != c.Meta.Node {
			sources = append(sources, r.Node)
		}
	}
	req := admin.Outline{Group: job.Placement.Group}
	req.From, req.To = c.Backup.Range(job.Topic, job.Number)
	var r admin.Outlined
	err = fmt.Errorf("%w: no other node has a replica", lifecycle.ErrNotReady)
	for i := 0; i < len(sources) && err != nil; i++ {
		limited, cancel := context.WithTimeout(ctx, copyTimeout)
		r, err = c.Client.Outline(limited, sources[i], req)
		cancel()
	}
	if err != nil || len(r.Sample) == 0 {
		return o, err
	}
	at, _ := partition.BatchRange(r.Sample)
	batches, err := c.read(ctx, job, at)
	if err != nil {
		return o, err
	}
	if !bytes.HasPrefix(batches, r.Sample) {
		return o, fmt.Errorf("the backup and the other replica have different batches at offset %d", at)
	}
	o = store.Outline{After: store.Boundary(r.After), Last: store.Boundary(r.Last), State: r.State}
	for _, e := range r.Others {
		o.Others = append(o.Others, store.Entry(e))
	}
	return o, nil
}

// ServeOutline returns everything in a local replica's log except the record batches, for a node that reads the batches
// from a backup. The self argument is this node's id.
func ServeOutline(
	ctx context.Context, self ids.NodeID, replicas *hosting.Manager, req admin.Outline,
) (out admin.Outlined, err error) {
	r := replicas.Get(req.Group)
	if r == nil || r.Removed() {
		text := fmt.Sprintf("node %d has no replica of group %d", self, req.Group)
		return out, &admin.Error{Kind: admin.Unknown, Text: text}
	}
	if !r.Plain() {
		return out, nil
	}
	start := r.Offsets().LogStart
	if req.From > start {
		return out, fmt.Errorf("the partition begins at offset %d, but the backup begins later, at offset %d", start,
			req.From)
	}
	o, err := r.Files.Outline(ctx, start) // earlier batches may be hollow
	if err != nil || !r.Plain() {         // checked again, so that the check covers all entries of the outline
		return out, err
	}
	if last := min(req.To, o.Last.End); last > o.After.End {
		b, err := r.Files.ReadOffset(last-1, 0, true)
		if err != nil {
			return out, err
		}
		out.Sample = b[0][:partition.HeadBytes]
	}
	out.After = admin.Position(o.After)
	out.Last = admin.Position(o.Last)
	out.State = o.State
	for _, e := range o.Others {
		out.Others = append(out.Others, admin.Entry(e))
	}
	return out, nil
}
