package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A partition is copied as a consumer with read_committed reads it. Compaction may run during or between backups. It
// leaves gaps in the offsets, and three rules apply once the copy meets a gap:
//
//   - The record that has replaced a missing record may be newer than the backup. So the copy continues up to the last
//     stable offset of the response that had the gap.
//   - A missing record may be a tombstone for a record in an earlier backup. So the copy starts again without reusing
//     objects, and later backups never reuse an object with such a gap.
//   - A missing record may be a tombstone for a record that this copy has read. That is possible only if the copy takes
//     about as long as delete.retention.ms, or if a replica that was behind has served a part of it. Such a copy is
//     valid only if the leader still has all copied records.

// partitionCopy is the state of the backup of one partition. One worker owns it.
type partitionCopy struct {
	job *backupJob
	partRef
	end         int64 // the offset to copy up to
	counted     int64 // the offset up to which the progress has been reported
	uncommitted bool  // fetches read beyond the last stable offset

	at      int64  // the offset that is read next
	records int64  // the number of records that add has copied
	lateGap bool   // add has met a gap, and records before the gap came from an earlier response or backup
	leader  int32  // the broker that was the leader when the current scan of the partition began
	mixed   bool   // another broker has answered a fetch since then
	object  Object // the object that is being filled
	data    []byte // the batches of that object
}

// copyAttemptsMax limits how often compaction may invalidate the copy of one partition.
const copyAttemptsMax = 4

var errCompacted = errors.New("compaction removed records during each attempt, and may have removed tombstones " +
	"before they were copied: raise the topic's delete.retention.ms")

// run copies the partition. It starts again if retention or compaction interferes.
func (c *partitionCopy) run(ctx context.Context) error {
	if !hasPolicy(c.topic.Configs[policyKey], "compact") { // otherwise the backup would keep all replaced records
		if err := c.reuse(ctx); err != nil {
			return err
		}
	}
	for attempt := 1; ; {
		err := c.add(ctx)
		if err == nil {
			err = c.addUnstable(ctx)
		}
		start := c.partition().Start
		switch {
		case errors.Is(err, errCompacted) && attempt < copyAttemptsMax:
			attempt++
		case errors.Is(err, kerr.OffsetOutOfRange): // retention has deleted records that were not copied yet
			if start, err = c.job.offset(ctx, c.topic.Name, int32(c.index), startOffset); err != nil {
				return err
			}
			if start <= c.at {
				return fmt.Errorf("the cluster has lost records: the partition starts at offset %d, but offset %d is "+
					"out of range", start, c.at)
			}
		default:
			return err
		}
		*c.partition() = Partition{Start: start, End: start}
	}
}

// reportProgress counts each offset once, up to the end that the backup has planned.
func (c *partitionCopy) reportProgress() {
	if now := min(c.partition().End, c.job.ends[c.topic.Name][c.index]); now > c.counted {
		c.job.done.records.Add(now - c.counted)
		c.counted = now
	}
}

// reuse adds to the manifest the existing objects that match the partition's current log, and are intact or can be
// repaired.
func (c *partitionCopy) reuse(ctx context.Context) error {
	for {
		chain, err := c.findChain(ctx)
		intact := true
		for i := 0; i < len(chain) && intact && err == nil; i++ {
			intact, err = c.job.ensure(ctx, objectRef{c.partRef, chain[i]})
		}
		if err != nil || len(chain) == 0 {
			return err
		}
		if intact {
			c.partition().Objects, c.partition().End = chain, chain[len(chain)-1].End
			c.reportProgress()
			return nil
		}
	}
}

// findChain returns the longest sequence of existing objects that begins at the log start and has no known damage. A
// cluster may have lost records and then written different records at the same offsets. Therefore findChain looks for
// the newest object whose last batch is still in the cluster's log. From that object, it follows the Object.After links
// back to the earlier objects.
func (c *partitionCopy) findChain(ctx context.Context) (chain []Object, err error) {
	type spot struct {
		end  int64
		last uint64
	}
	var linked []Object // the objects whose links lead to the log start, oldest first
	start, at := c.partition().Start, map[spot]Object{}
	for _, o := range c.job.existing[objectsDir(c.topic, c.index)] {
		_, follows := at[spot{o.Base, o.After}]
		leadsToStart := follows || o.Base <= start
		endsInLog := o.End > start && o.End <= c.end
		reusable := o.Kind != kindCompacted && o.Kind != kindUnstable
		if !leadsToStart || !endsInLog || !reusable {
			continue
		}
		if c.job.objects.damageOf(objectRef{c.partRef, o}.name()) == nil {
			linked = append(linked, o)
			at[spot{o.End, o.Last}] = o
		}
	}
	for _, o := range slices.Backward(linked) {
		got, err := c.fetch(ctx, o.End-1, 1)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return nil, nil // retention has deleted the batch in the meantime
		}
		if err != nil {
			return nil, err
		}
		if s, _, err := nextBatch(got.RecordBatches); err != nil || s.id() != o.Last {
			continue
		}
		for chain = []Object{o}; o.Base > start; chain = append(chain, o) {
			o = at[spot{o.Base, o.After}]
		}
		slices.Reverse(chain)
		break
	}
	return chain, nil
}

// add stores the records that are not in any reused object. It returns errCompacted if the copy might bring a deleted
// key back.
func (c *partitionCopy) add(ctx context.Context) error {
	into, begun := c.partition(), time.Now()
	reused := len(into.Objects) > 0
	c.at = into.End
	c.records = 0
	c.lateGap = false
	c.object = Object{}
	c.data = nil
	if err := c.confirmLeader(ctx); err != nil {
		return err
	}
	err := c.scan(ctx, func(s *fetchedBatch) error {
		if s.compacted {
			c.end, c.lateGap = max(c.end, s.lastStable), c.lateGap || s.fetchOffset > into.Start
			if reused {
				return errCompacted
			}
		}
		c.take(s)
		if len(c.data) >= c.job.size {
			return c.store(ctx)
		}
		return nil
	})
	if err == nil && len(c.data) > 0 {
		err = c.store(ctx)
	}
	if err != nil {
		return err
	}
	into.End = c.at
	c.reportProgress()
	// The margin allows for a cleaner that counts a tombstone's time from the start of a long pass.
	if c.lateGap && (c.mixed || time.Since(begun) >= c.job.tombstoneLife[c.topic.Name]/2) {
		return c.recount(ctx)
	}
	return nil
}

// confirmLeader finds the leader with a request that only the leader answers. A follower answers fetches too, and may
// still have records that compaction has removed long ago.
func (c *partitionCopy) confirmLeader(ctx context.Context) (err error) {
	c.mixed = false
	if c.at < c.end {
		_, c.leader, err = c.job.leaderOffset(ctx, c.topic.Name, int32(c.index), endOffset)
	}
	return err
}

// take adds a batch to the current object. It replaces a marker or an aborted batch with placeholders.
func (c *partitionCopy) take(s *fetchedBatch) {
	o, into := &c.object, c.partition()
	if s.compacted {
		o.Kind = kindCompacted
	} else if o.Kind == "" && (s.Transactional() || !s.visible) {
		o.Kind = kindCommitted
	}
	if s.Records == 0 {
		return
	}
	if len(c.data) == 0 {
		o.Base, o.MaxMS = min(into.End, s.base), -1
		if n := len(into.Objects); n > 0 {
			o.After = into.Objects[n-1].Last
		}
	}
	o.End, o.Last = s.end, s.id()
	if !s.visible {
		c.data, o.Placeholders = s.appendPlaceholders(c.data, max(c.at, s.base)), true
		return
	}
	c.data, c.records = append(c.data, s.raw...), c.records+int64(s.Records)
	o.MaxMS = max(o.MaxMS, s.MaxTimestampMS)
}

// store adds the current object to the manifest. It writes the object unless the backup location has an intact copy.
func (c *partitionCopy) store(ctx context.Context) (err error) {
	o := objectRef{c.partRef, c.object}
	into := c.partition()
	intact := false
	o.Bytes, o.SHA256 = int64(len(c.data)), hashOf(c.data)
	if c.job.objects.has(o.name()) {
		intact, err = c.job.isIntact(ctx, o)
	}
	if err == nil && !intact {
		err = c.job.objects.put(ctx, o.name(), c.data)
	}
	if err != nil {
		return err
	}
	into.Objects, into.End = append(into.Objects, o.Object), o.End
	c.object, c.data = Object{}, nil
	c.reportProgress()
	return nil
}

// recount reads the copied offsets again, and returns errCompacted if any record has disappeared since it was copied.
func (c *partitionCopy) recount(ctx context.Context) error {
	left := c.records
	c.at, c.end = c.partition().Start, c.partition().End
	if err := c.confirmLeader(ctx); err != nil {
		return err
	}
	err := c.scan(ctx, func(s *fetchedBatch) error {
		if s.visible && s.base < c.end {
			left -= int64(s.Records)
		}
		return nil
	})
	if err == nil && (left != 0 || c.mixed) {
		err = errCompacted
	}
	return err
}

// fetchedBatch is a batch from the cluster, with the facts that follow from its fetch response.
type fetchedBatch struct {
	storedBatch
	visible     bool // the batch has records, and is neither a marker nor part of an aborted transaction
	compacted   bool // records are missing before or within the batch
	fetchOffset int64
	lastStable  int64
}

// scan calls the callback for each batch from c.at on, and advances c.at until it reaches c.end.
func (c *partitionCopy) scan(ctx context.Context, each func(*fetchedBatch) error) error {
	for c.at < c.end {
		got, err := c.fetch(ctx, c.at, int32(min(fetchBytes, c.job.size)))
		if err != nil {
			return err
		}
		s := fetchedBatch{fetchOffset: c.at, lastStable: got.LastStableOffset}
		aborted := newAbortFilter(got.AbortedTransactions)
		for data := got.RecordBatches; len(data) > 0 && c.at < c.end; {
			if s.storedBatch, data, err = nextBatch(data); errors.Is(err, errTruncated) {
				break // a fetch response may end with a partial batch
			}
			if err != nil {
				return err
			}
			s.visible = !aborted.hides(&s.storedBatch) && s.Records > 0
			if s.end <= c.at {
				continue
			}
			if s.base < c.at && c.at > c.partition().Start { // only the log start may lie within a batch
				return fmt.Errorf("the batch at offset %d overlaps the previous batch, which ends at %d", s.base, c.at)
			}
			s.compacted = s.base > c.at || int64(s.Records) != s.end-s.base
			if err := each(&s); err != nil {
				return err
			}
			c.at = s.end
		}
		if c.at == s.fetchOffset {
			return fmt.Errorf("the leader returned no complete batch for offset %d", c.at)
		}
	}
	return nil
}

const (
	fetchBytes    = 8 << 20 // limits the size of a fetch response
	readCommitted = 1       // the isolation level of a fetch
)

// fetch reads batches, starting with the batch that contains the given offset. The argument named most limits the size
// of the result in bytes, but a single batch can exceed that limit.
func (c *partitionCopy) fetch(ctx context.Context, at int64, most int32) (got *kmsg.FetchResponseTopicPartition,
	err error) {
	node, err := c.job.requestLeader(ctx, c.topic.Name, int32(c.index), func(kadm.TopicID) kmsg.Request {
		id := c.job.all[c.topic.Name].ID // use the original id, so that a recreated topic is not read
		req := kmsg.NewPtrFetchRequest()
		rt := kmsg.NewFetchRequestTopic()
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition = int32(c.index)
		rp.FetchOffset = at
		rp.PartitionMaxBytes = most
		rt.Topic = c.topic.Name
		rt.TopicID = id
		rt.Partitions = append(rt.Partitions, rp)
		req.MaxWaitMillis = 1000
		req.MinBytes = 1
		req.MaxBytes = most
		req.Topics = append(req.Topics, rt)
		if !c.uncommitted {
			req.IsolationLevel = readCommitted
		}
		return req
	}, func(r kmsg.Response) error {
		resp := r.(*kmsg.FetchResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errNoAnswer
		}
		got = &resp.Topics[0].Partitions[0]
		if len(got.RecordBatches) == 0 && got.ErrorCode == 0 {
			return fmt.Errorf("the leader returned no records at offset %d", at)
		}
		return kerr.ErrorForCode(got.ErrorCode)
	})
	c.mixed = c.mixed || node != c.leader
	return got, err
}
