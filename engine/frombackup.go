package engine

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
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/internal/hosting"
)

// A replica that is new here gets its records from the other nodes. With Config.Backup it first takes those from there that have left
// the others' logs:
//
//	another replica   an outline of its files: all but the record batches
//	the backup        the batches
//	here              the files, as the offloader would have written them; then the replica is opened,
//	                  and its leader sends what follows
//
// The newest batch that both have must be the same: then all before it is, too, also where the cluster lost records and gave others
// the same offsets. Whatever fails ends the copy. What is there by then is whole, and the other nodes send the rest.

// Backup has record batches of this cluster's topics, as its nodes stored them. Its methods are called from several goroutines.
type Backup interface {
	// Range gives the offsets [from, to) that it has of a partition; 0 and 0 where it has none.
	Range(topic ids.TopicID, p ids.Partition) (from, to ids.Offset)
	// Read gives batches, back to back, from the one on that has offset at: at least one, and some tens of MiB at most.
	Read(ctx context.Context, topic ids.TopicID, p ids.Partition, at ids.Offset) ([]byte, error)
}

const (
	copiesMax      = 4           // partitions that are copied at once: each has a piece of the backup in memory
	copierPatience = time.Minute // bounds one read of the backup, and one outline, for which a node reads its index files
)

// copier copies partitions from the backup. Its methods belong to the reconciler's goroutine, except for
// run and the methods that run calls.
type copier struct {
	node    *Node
	copies  map[ids.GroupID]*copying
	waiting []*copying // of this round, for their turn
	running atomic.Int64
	failed  atomic.Bool // the backup: it is not asked again
}

// copying is a partition whose replica here waits for its records.
type copying struct {
	name     string
	topic    ids.TopicID
	part     ids.Partition
	group    ids.GroupID
	replica  ids.ReplicaID
	others   []ids.NodeID // who have replicas, the leader first
	settings partition.Settings
	move     ids.LogIndex // what its leader goes by, see isr.due
	cancel   context.CancelFunc
	done     chan struct{} // closed at its end
}

// waits says that a replica is not to be opened yet. A member that votes from the start is always opened: without it there may be no leader.
func (c *copier) waits(t *metadata.Topic, p ids.Partition, id ids.ReplicaID, s partition.Settings) bool {
	n, part := c.node, &t.Partitions[p]
	if cp := c.copies[part.Group]; cp != nil {
		select {
		case <-cp.done:
			if cp.replica != id {
				return true // what it has written is to be deleted first
			}
			delete(c.copies, part.Group)
			return false
		default:
			return true
		}
	}
	if n.cfg.Backup == nil || n.peers == nil || c.failed.Load() ||
		slices.Contains(replicaIDs(hosting.InitialMembers(part)), id) {
		return false
	}
	if _, known := n.log.Info(uint64(part.Group)); known { // it has voted, or has records
		return false
	}
	if from, to := n.cfg.Backup.Range(t.ID, p); from == to {
		return false
	}
	cp := &copying{name: t.Name, topic: t.ID, part: p, group: part.Group, replica: id, settings: s, move: part.Move, done: make(chan struct{})}
	for _, r := range part.Replicas {
		if r.Node == part.Leader {
			cp.others = slices.Insert(cp.others, 0, r.Node)
		} else if r.Node != n.identity.NodeID {
			cp.others = append(cp.others, r.Node)
		}
	}
	c.waiting = append(c.waiting, cp)
	return true
}

// start begins copies, as many as there may be: first the copies whose leaders wait for them. The
// end of a copy wakes the reconciler.
func (c *copier) start() {
	slices.SortFunc(c.waiting, func(a, b *copying) int { return cmp.Or(cmp.Compare(a.move, b.move), cmp.Compare(a.group, b.group)) })
	for _, cp := range c.waiting[:min(len(c.waiting), copiesMax-int(c.running.Load()))] {
		var ctx context.Context
		ctx, cp.cancel = context.WithCancel(context.Background())
		c.copies[cp.group] = cp
		c.running.Add(1)
		go c.run(ctx, cp)
	}
	c.waiting = nil
}

// renewed ends the copy of a replica that its group begins again with. What is there may be all that is left, so it is opened.
func (c *copier) renewed(p *metadata.Partition, id ids.ReplicaID) {
	if cp := c.copies[p.Group]; cp != nil && renews(cp.replica, p, id) {
		cp.end()
		delete(c.copies, p.Group)
	}
}

// keep ends the copies of replicas that are not wanted any more, and deletes what they have written.
func (c *copier) keep(wanted map[ids.GroupID]ids.ReplicaID, errs failures) {
	for g, cp := range c.copies {
		if wanted[g] == cp.replica {
			continue
		}
		cp.end()
		if err := c.node.storage.RemoveFiles(cp.topic, cp.part); err != nil {
			errs.add(cp.topic, fmt.Errorf("remove what was copied of %s-%d: %w", cp.name, cp.part, err))
			continue
		}
		delete(c.copies, g)
	}
}

// Close ends all copies. A node that starts again goes on with them.
func (c *copier) Close() {
	for _, cp := range c.copies {
		cp.end()
	}
}

func (cp *copying) end() {
	cp.cancel()
	<-cp.done
}

func (c *copier) run(ctx context.Context, cp *copying) {
	defer c.node.reconciler.changed()
	defer close(cp.done)
	defer c.running.Add(-1)
	defer cp.cancel()
	log := c.node.cfg.Log.With("node", c.node.identity.NodeID, "topic", cp.name, "partition", cp.part)
	switch end, err := c.copy(ctx, cp); {
	case ctx.Err() != nil:
	case err != nil:
		log.Warn("not all records could come from the backup; the other nodes send the rest", "end", end, "err", err)
	case end > 0:
		log.Info("records came from the backup; the other nodes send what is newer", "end", end)
	}
}

// copy writes a partition's files, and gives the offset where they end.
func (c *copier) copy(ctx context.Context, cp *copying) (end ids.Offset, err error) {
	n := c.node
	files, err := n.storage.OpenFiles(cp.topic, cp.part, cp.group, &cp.settings)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	_, to := n.cfg.Backup.Range(cp.topic, cp.part)
	o, err := c.outline(ctx, cp)
	for err == nil {
		_, last := files.Bounds()
		end = last.End
		at := max(last.End, o.After.End)
		if last.Index >= o.Last.Index || at >= to {
			return end, nil
		}
		var batches []byte
		if batches, err = c.read(ctx, cp, at); err != nil {
			break
		}
		err = files.Follow(&o, batches)
		if err == nil && files.Last() == last.Index {
			err = fmt.Errorf("the backup gives no whole batch at offset %d", at)
		}
	}
	return end, err
}

// read asks the backup. One that fails, or hangs, is not asked again, for any partition.
func (c *copier) read(ctx context.Context, cp *copying, at ids.Offset) ([]byte, error) {
	limited, cancel := context.WithTimeout(ctx, copierPatience)
	defer cancel()
	type answer struct {
		batches []byte
		err     error
	}
	got := make(chan answer, 1)
	go func() { // waited for, unless the backup does not heed limited
		b, err := c.node.cfg.Backup.Read(limited, cp.topic, cp.part, at)
		got <- answer{b, err}
	}()
	var a answer
	select {
	case a = <-got:
	case <-limited.Done():
		a.err = limited.Err()
	}
	if a.err != nil && ctx.Err() == nil {
		c.failed.Store(true)
	}
	return a.batches, a.err
}

// outline asks the other nodes, one after the other, what the partition's files hold, and makes sure that the backup has the same.
func (c *copier) outline(ctx context.Context, cp *copying) (o store.Outline, err error) {
	n := c.node
	ask := admin.Outline{Group: cp.group}
	ask.From, ask.To = n.cfg.Backup.Range(cp.topic, cp.part)
	var r admin.Outlined
	err = fmt.Errorf("%w: no other node has a replica", ErrNotReady)
	for i := 0; i < len(cp.others) && err != nil; i++ {
		limited, cancel := context.WithTimeout(ctx, copierPatience)
		r, err = n.peers.client.Outline(limited, cp.others[i], ask)
		cancel()
	}
	if err != nil || len(r.Sample) == 0 {
		return o, err
	}
	at, _ := partition.BatchRange(r.Sample)
	batches, err := c.read(ctx, cp, at)
	if err != nil {
		return o, err
	}
	if !bytes.HasPrefix(batches, r.Sample) {
		return o, fmt.Errorf("the batch at offset %d is another one in the backup", at)
	}
	o = store.Outline{After: store.Boundary(r.After), Last: store.Boundary(r.Last), State: r.State}
	for _, e := range r.Others {
		o.Others = append(o.Others, store.Entry(e))
	}
	return o, nil
}

// Outline implements admin.Node.
func (a adminNode) Outline(ctx context.Context, r admin.Outline) (out admin.Outlined, err error) {
	h := a.replicas.Get(r.Group)
	if h == nil || h.Removed() {
		return out, &admin.Error{Kind: admin.Unknown, Text: fmt.Sprintf("node %d has no replica of group %d", a.identity.NodeID, r.Group)}
	}
	if start := h.Offsets().LogStart; r.From > start {
		return out, fmt.Errorf("the partition begins at offset %d, the backup at %d", start, r.From)
	}
	o, err := h.Files.Outline(ctx, r.From)
	if err != nil {
		return out, err
	}
	if last := min(r.To, o.Last.End); last > o.After.End {
		b, err := h.Files.ReadOffset(last-1, 0, true)
		if err != nil {
			return out, err
		}
		out.Sample = b[0][:partition.HeadBytes]
	}
	out.After, out.Last, out.State = admin.Position(o.After), admin.Position(o.Last), o.State
	for _, e := range o.Others {
		out.Others = append(out.Others, admin.Entry(e))
	}
	return out, nil
}
