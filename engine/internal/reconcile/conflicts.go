package reconcile

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// A replica that has stopped with replica.ErrConflict may hold the only copy of acknowledged records. The reconciler
// closes the replica and writes a guard file. While that file exists, the replica is not deleted. It is not opened
// either, because a snapshot from the leader would replace its log. Only an operator ends this state:
//
//	the operator                                          the replica
//	moves the replica away and deletes the guard file     is deleted
//	deletes the topic                                     is deleted
//	forces a recovery that restarts the partition here    opens with its records

const (
	// guardFile is the name of a guard file, with the ids of the group and of the replica. The node never reads the
	// content, so damage cannot lift the guard.
	guardFile = "conflict-%d-%d.txt"
	// guardInterval is how often the reconciler looks for deleted guard files.
	guardInterval = 5 * time.Second
)

// conflict is a closed replica whose committed entries contradict its leader.
type conflict struct {
	name    string // topic/partition
	topic   ids.TopicID
	number  ids.Partition
	replica ids.ReplicaID
	guarded bool // the guard file has been written
}

func newConflict(name string, topic ids.TopicID, number ids.Partition, id ids.ReplicaID) *conflict {
	return &conflict{name: fmt.Sprintf("%s/%d", name, number), topic: topic, number: number, replica: id}
}

func (c *Reconciler) guardPath(g ids.GroupID, id ids.ReplicaID) string {
	return path.Join(path.Dir(c.Storage.Dir), fmt.Sprintf(guardFile, g, id))
}

// loadConflicts finds the guard files, and deletes the guard files of deleted topics.
func (c *Reconciler) loadConflicts(img *metadata.Image) error {
	names, err := c.Storage.FS.List(path.Dir(c.Storage.Dir))
	if err != nil {
		return fmt.Errorf("list the conflicting replicas: %w", err)
	}
	guarded := map[ids.GroupID]ids.ReplicaID{}
	for _, name := range names {
		var g ids.GroupID
		var id ids.ReplicaID
		if _, err := fmt.Sscanf(name, guardFile+"\n", &g, &id); err == nil { // the newline matches the end
			guarded[g] = max(guarded[g], id)
		}
	}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			if g := t.Partitions[i].Group; guarded[g] != 0 {
				c.conflicts[g] = newConflict(t.Name, t.ID, ids.Partition(i), guarded[g])
				c.conflicts[g].guarded = true
				delete(guarded, g)
			}
		}
	}
	for g, id := range guarded {
		err = errors.Join(err, c.Storage.FS.Remove(c.guardPath(g, id)))
	}
	return err
}

// reconcileConflicts guards the replicas that have found a conflict, and carries out the operator's decisions.
func (c *Reconciler) reconcileConflicts(img *metadata.Image, wanted assignment, errs failures) {
	for _, r := range wanted.hosted(c.Replicas) {
		if !r.Removed() && errors.Is(r.Group.Status().Damage, replica.ErrConflict) {
			c.conflicts[r.Group.ID()] = newConflict(r.Name, r.Topic, r.Number, r.Group.Replica())
		}
	}
	for g, k := range c.conflicts {
		if !wanted.visits(g) {
			continue
		}
		if err := c.reconcileConflict(img, g, k); err != nil {
			errs.add(k.topic, fmt.Errorf("handle the conflict of %s: %w", k.name, err))
		}
	}
}

func (c *Reconciler) reconcileConflict(img *metadata.Image, g ids.GroupID, k *conflict) error {
	if r := c.Replicas.Get(g); r != nil {
		if err := c.Replicas.CloseReplica(r); err != nil {
			return err
		}
	}
	t, exists := img.TopicByID(k.topic)
	if !exists {
		return c.discard(g, k)
	}
	p, file := &t.Partitions[k.number], c.guardPath(g, k.replica)
	id := p.On(c.Meta.Node)
	if recovered(k.replica, p, id) {
		return c.endConflict(g, k)
	}
	_, err := c.Storage.FS.Stat(file)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing && k.guarded && id != k.replica { // a member of the group must not forget its votes
		return c.discard(g, k)
	}
	state := fmt.Errorf("%w; the node keeps its records until the replica is moved away and %s is deleted",
		replica.ErrConflict, file)
	problem.Raise(c.Log, problem.LogsConflict, k.name, state)
	if missing || !k.guarded {
		err = datadir.WriteFile(c.Storage.FS, path.Dir(file), path.Base(file), fmt.Appendln(nil, k.name+":", state))
		k.guarded = err == nil
	}
	return err
}

// discard deletes the records of a conflicting replica.
func (c *Reconciler) discard(g ids.GroupID, k *conflict) error {
	c.Log.Warn("deleting a conflicting replica", "partition", k.name)
	if err := c.Storage.RemoveStream(g); err != nil {
		return err
	}
	if err := c.Storage.RemoveFiles(k.topic, k.number); err != nil {
		return err
	}
	return c.endConflict(g, k)
}

// endConflict durably deletes the guard file, so that the file cannot return and apply to a later replica.
func (c *Reconciler) endConflict(g ids.GroupID, k *conflict) error {
	file := c.guardPath(g, k.replica)
	if err := errors.Join(c.Storage.FS.RemoveAll(file), c.Storage.FS.SyncDir(path.Dir(file))); err != nil {
		return err
	}
	delete(c.conflicts, g)
	problem.Clear(c.Log, problem.LogsConflict, k.name)
	return nil
}
