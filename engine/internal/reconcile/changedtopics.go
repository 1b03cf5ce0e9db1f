package reconcile

import (
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/engine/metadata"
)

// A full round visits every partition. If each new topic caused a full round, the cost of creating many topics would be
// quadratic. So a partial round visits only the topics that have changed since the previous round. A partial round
// never deletes a replica.

// A full round follows each partial round after fullRoundDelayPerReplica for each replica, and at most after
// fullRoundDelayMax. The full round serves the notifications that have arrived meanwhile and did not come from the
// metadata. They cannot be told from late notifications of changes that the partial round has already seen.
const (
	fullRoundDelayPerReplica = 5 * time.Millisecond
	fullRoundDelayMax        = 5 * time.Second
)

// topicsToVisit returns the topics that the round for img must visit, sorted by name, and whether that round is full.
func (c *Reconciler) topicsToVisit(img *metadata.Image) (topics []*metadata.Topic, full bool) {
	old := c.visited
	c.visited = img
	full = old == nil || old.Index == img.Index && c.fullRoundDue.IsZero() || !img.SameNodes(old) ||
		!c.Life.Serving() || len(c.errs) > 0 || len(c.copier.copies) > 0 || c.Replicas.DamagedCount() > 0 ||
		!c.fullRoundDue.IsZero() && !time.Now().Before(c.fullRoundDue)
	if !full {
		topics, full = changedTopics(old, img)
	}
	if full {
		c.fullRoundDue = time.Time{}
		return img.Topics(), true
	}
	if c.fullRoundDue.IsZero() {
		delay := time.Duration(c.Replicas.Len()) * fullRoundDelayPerReplica
		c.fullRoundDue = time.Now().Add(min(delay, fullRoundDelayMax))
	}
	return topics, false
}

// changedTopics returns the topics that were created or changed, apart from changes of their leaders and in-sync sets.
// It returns true instead if a topic was deleted or a replica was moved.
func changedTopics(old, img *metadata.Image) (topics []*metadata.Topic, moved bool) {
	sameReplicas := func(a, b metadata.Partition) bool { return slices.Equal(a.Replicas, b.Replicas) }
	for before, after := range img.ChangedTopics(old) {
		switch {
		case before == nil:
		case after == nil, !slices.EqualFunc(before.Partitions, after.Partitions, sameReplicas):
			return nil, true
		case maps.Equal(before.Configs, after.Configs):
			continue
		}
		topics = append(topics, after)
	}
	slices.SortFunc(topics, func(a, b *metadata.Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics, false
}
