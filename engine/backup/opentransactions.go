package backup

import (
	"context"
	"errors"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// addUnstable stores the committed records that follow the start of a transaction that has stayed open. The offsets of
// the groups may count on those records. The broker lists no aborted transactions there, so addUnstable reads the
// offsets twice: first for the markers, and then for the records. It treats each open transaction as aborted.
func (c *partitionCopy) addUnstable(ctx context.Context) error {
	into := c.partition()
	stableEnd := c.end
	end := c.job.unstableEnds[c.topic.Name][c.index]
	if end <= into.End {
		return nil
	}
	defer func() { c.end, c.uncommitted = stableEnd, false }()
	c.at = into.End
	c.end = end
	c.uncommitted = true
	commits := map[ids.ProducerID][]bool{} // the outcomes of each producer's transactions, in order
	err := c.scan(ctx, func(s *fetchedBatch) error {
		if m, ok := partition.ParseMarker(s.raw); ok {
			commits[m.Producer] = append(commits[m.Producer], m.Commit)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.at = into.End
	err = c.scan(ctx, func(s *fetchedBatch) error {
		if s.compacted { // the transaction has ended meanwhile, so the next attempt reads further with read_committed
			return errCompacted
		}
		next := commits[s.ProducerID]
		if _, ok := partition.ParseMarker(s.raw); ok && len(next) > 0 {
			commits[s.ProducerID] = next[1:]
		}
		committed := len(next) > 0 && next[0]
		s.visible = s.visible && (!s.Transactional() || committed)
		c.object.Kind = kindUnstable
		c.take(s)
		if len(c.data) >= c.job.size || s.end >= end {
			return c.store(ctx)
		}
		return nil
	})
	if errors.Is(err, errCompacted) {
		stableEnd = max(stableEnd, c.at+1)
	}
	return err
}
