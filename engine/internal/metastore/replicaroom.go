package metastore

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
)

// Each node reports how many replicas fit into its memory. The controller refuses a record that would assign more to a
// node. It does so before the record enters the log, so the replicas of the metadata agree whatever the limits are. The
// internal topics are exempt, because groups and transactions must keep working.

// Holding counts the replicas that the metadata assigns to one node, and the preferred leaders among them.
type Holding struct{ Replicas, Leaders int }

// replicaRoom counts the replicas of each node. The zero value is ready for concurrent use.
type replicaRoom struct {
	mu       sync.Mutex      // guards the fields below
	counted  *metadata.Image // the metadata that holdings describes
	holdings map[ids.NodeID]Holding
	proposed []metadata.Record // admitted records that add replicas, until their proposals end
	version  uint64            // see Store.TopicsVersion
}

// update counts only the topics that have changed since the last call. The caller holds r.mu.
func (r *replicaRoom) update(img *metadata.Image) {
	if r.counted == nil {
		r.counted, r.holdings = &metadata.Image{}, map[ids.NodeID]Holding{}
	}
	changed := img.Policy() != r.counted.Policy()
	for before, after := range img.ChangedTopics(r.counted) {
		r.count(before, -1)
		r.count(after, 1)
		if before == nil || after == nil || len(before.Partitions) != len(after.Partitions) {
			changed = true
		}
	}
	if changed {
		r.version++
	}
	r.counted = img
}

// count adds n to the counts for each replica of t, which may be nil.
func (r *replicaRoom) count(t *metadata.Topic, n int) {
	for i := 0; t != nil && i < len(t.Partitions); i++ {
		for j, replica := range t.Partitions[i].Replicas {
			h := r.holdings[replica.Node]
			h.Replicas += n
			if j == 0 {
				h.Leaders += n
			}
			r.holdings[replica.Node] = h
		}
	}
}

// Holdings returns the current metadata, and what that metadata assigns to each node.
func (s *Store) Holdings() (*metadata.Image, map[ids.NodeID]Holding) {
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	s.room.update(s.Image())
	return s.room.counted, maps.Clone(s.room.holdings)
}

// TopicsVersion returns a number that rises when a topic is created or deleted, gains partitions, or may have become
// visible to other users. Leaders, in-sync sets and configs do not affect it.
func (s *Store) TopicsVersion() uint64 {
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	s.room.update(s.Image())
	return s.room.version
}

// ReleaseOldImage lets go of the image that was last counted, and thus of its deleted topics.
func (s *Store) ReleaseOldImage() {
	s.room.mu.Lock()
	defer s.room.mu.Unlock()
	s.room.update(s.Image())
}

// CheckRoom returns metadata.ErrTooMany if a node that holds some replicas has no memory for the added replicas.
func (s *Store) CheckRoom(node ids.NodeID, held, added int) error {
	return s.checkRoom(node, held, added, 100)
}

// plannedPercent is the share of its limit that a node may hold through the controller's own plans. The planner does
// not know the limits, and must be able to replace the replicas of a dead node. A node beyond its limit keeps working
// with smaller caches, and reports a problem.
const plannedPercent = 150

func (s *Store) checkRoom(node ids.NodeID, held, added, percent int) error {
	if s.cfg.ReplicasMax == nil || added == 0 {
		return nil
	}
	if most := s.cfg.ReplicasMax(node); most > 0 && held+added > most*percent/100 {
		return fmt.Errorf("%w: node %d would hold %d replicas, but its memory limit allows %d; delete unused topics, "+
			"add nodes, or raise the memory limit", metadata.ErrTooMany, node, held+added, most)
	}
	return nil
}

// reserveRoom admits an encoded record that this node is about to propose. planned means that the controller has
// chosen the nodes. The caller must call release when the proposal has ended.
func (s *Store) reserveRoom(encoded []byte, planned bool) (release func(), err error) {
	_, _, rec, err := metadata.Decode(encoded)
	if err != nil {
		return nil, err
	}
	r := &s.room
	r.mu.Lock()
	defer r.mu.Unlock()
	img := s.Image()
	added := map[ids.NodeID]int{}
	proposed := map[ids.NodeID]int{}
	countAdded(added, img, rec)
	if len(added) == 0 {
		return func() {}, nil
	}
	r.update(img)
	for _, other := range r.proposed {
		countAdded(proposed, img, other)
	}
	percent := 100
	if planned {
		percent = plannedPercent
	}
	for _, node := range slices.Sorted(maps.Keys(added)) {
		if err := s.checkRoom(node, r.holdings[node].Replicas+proposed[node], added[node], percent); err != nil {
			return nil, err
		}
	}
	r.proposed = append(r.proposed, rec)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.proposed = slices.DeleteFunc(r.proposed, func(other metadata.Record) bool { return other == rec })
	}, nil
}

// countAdded counts the replicas that a record would add to each node. A record that img includes adds none.
func countAdded(added map[ids.NodeID]int, img *metadata.Image, rec metadata.Record) {
	var partitions [][]ids.NodeID
	switch rec := rec.(type) {
	case *metadata.CreateTopic:
		if _, exists := img.Topic(rec.Name); !exists && !hosting.IsInternal(rec.Name) {
			partitions = rec.Partitions
		}
	case *metadata.AddPartitions:
		if t, ok := img.TopicByID(rec.ID); ok && len(t.Partitions) == int(rec.From) {
			partitions = rec.Partitions
		}
	case *metadata.Reassign:
		for _, move := range rec.Partitions {
			partitions = append(partitions, joiningNodes(img, move))
		}
	}
	for _, nodes := range partitions {
		for _, node := range nodes {
			added[node]++
		}
	}
}

// joiningNodes returns the nodes to which a move adds a replica that is not exempt.
func joiningNodes(img *metadata.Image, move metadata.PartitionNodes) []ids.NodeID {
	t, ok := img.TopicByID(move.Topic)
	if !ok || hosting.IsInternal(t.Name) {
		return nil
	}
	if move.Partition < 0 || int(move.Partition) >= len(t.Partitions) {
		return nil
	}
	holds := func(node ids.NodeID) bool { return t.Partitions[move.Partition].On(node) != 0 }
	return slices.DeleteFunc(slices.Clone(move.Nodes), holds)
}
