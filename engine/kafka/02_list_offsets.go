package kafka

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/access"
	"dyno/internal/waits"
)

// ListOffsets (2): versions 1-10.
//
// Behaviour follows ReplicaManager.fetchOffset and UnifiedLog.fetchOffsetByTimestamp of Kafka 4.0. The result depends
// on the requested timestamp:
//   - -1 (latest): the high watermark, or the last stable offset with read_committed. The node first confirms its
//     leadership, either with ReadIndex or with its leader lease.
//   - -2 (earliest) and -4 (earliest local, from version 8): the log start.
//   - -3 (from version 7): the offset and timestamp of the record with the largest timestamp.
//   - -5 (latest tiered, from version 9): -1, because there is no tiered storage.
//   - Any other value: the first record at or after the timestamp. If there is none, offset and timestamp are -1.
//
// Confirming leadership takes a round trip to a quorum, so partitions are handled concurrently. Otherwise a request for
// 300 partitions would wait for 300 round trips.
//
// A new leader answers OFFSET_NOT_AVAILABLE, or LEADER_NOT_AVAILABLE before version 5, if the result depends on records
// that its high watermark has not reached yet (KIP-207).
//
// A special timestamp that the request's version does not support gets UNSUPPORTED_VERSION. A duplicate partition gets
// INVALID_REQUEST. The leader and leader epoch are checked as in Fetch.
var shapeListOffsets = []field{
	i32("ReplicaID"), i8("IsolationLevel").from(2),
	array("Topics", text("Topic"),
		array("Partitions", i32("Partition"), i32("CurrentLeaderEpoch").from(4), i64("Timestamp"))),
	i32("TimeoutMillis").from(10),
}

// These special timestamps request an offset such as the earliest or latest. Source: Kafka's ListOffsetsRequest.
const (
	timeLatest        = -1
	timeEarliest      = -2
	timeMax           = -3
	timeEarliestLocal = -4
	timeLatestTiered  = -5
)

// listOffsetsConcurrency limits how many partitions of one request are handled concurrently.
const listOffsetsConcurrency = 128

// listOffsetsWaitMin is the time that a request with a shorter positive timeout gets. It suffices to confirm the
// leadership, and a leader that is cut off from its followers still answers soon.
const listOffsetsWaitMin = 4 * time.Second

func handleListOffsets(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ListOffsetsRequest)
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	wait := c.srv.cfg.RequestTimeout
	if req.Version >= 10 && req.TimeoutMillis > 0 {
		wait = max(c.srv.timeout(req.TimeoutMillis), listOffsetsWaitMin)
	}
	ctx, cancel := context.WithTimeout(c.ctx, wait)
	defer cancel()
	times := map[seenKey]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			times[seenKey{t.Topic, p.Partition}]++
		}
	}
	slots := make(chan struct{}, listOffsetsConcurrency)
	var wg sync.WaitGroup
	for i := range req.Topics {
		t := &req.Topics[i]
		number := func(p kmsg.ListOffsetsRequestTopicPartition) int32 { return p.Partition }
		t.Partitions, _ = distinct(t.Partitions, number)
		rt := kmsg.NewListOffsetsResponseTopic()
		rt.Topic = t.Topic
		rt.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			p, rp := &t.Partitions[j], &rt.Partitions[j]
			rp.Partition = p.Partition
			rp.Timestamp = -1
			rp.Offset = -1
			rp.LeaderEpoch = -1
			if !c.wr.grant.allows(access.Topic, t.Topic) {
				rp.ErrorCode = c.fail(codeTopicDenied)
				continue
			}
			if times[seenKey{t.Topic, p.Partition}] > 1 {
				rp.ErrorCode = c.fail(codeInvalidRequest)
				continue
			}
			slots <- struct{}{}
			wg.Go(func() {
				waits.Take(waits.Role(kmsg.ListOffsets))
				rp.ErrorCode = c.fail(c.listOffset(ctx, req, t.Topic, p, rp))
				<-slots
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	wg.Wait()
	return resp
}

func (c *conn) listOffset(ctx context.Context, req *kmsg.ListOffsetsRequest, topic string,
	p *kmsg.ListOffsetsRequestTopicPartition, rp *kmsg.ListOffsetsResponseTopicPartition,
) code {
	if !timestampSupported(p.Timestamp, req.Version) {
		return codeUnsupportedVersion
	}
	part, e := c.leaderPartition(topic, p.Partition, p.CurrentLeaderEpoch)
	if e != codeNone {
		return e
	}
	t, err := c.offsetAt(ctx, part, p.Timestamp, req.IsolationLevel == 1)
	e = codeOfRead(err)
	if e == codeOffsetNotAvailable && req.Version < 5 {
		return codeLeaderNotAvailable
	}
	if e != codeNone {
		return e
	}
	rp.Offset = int64(t.Offset)
	rp.Timestamp = t.TimestampMS
	rp.LeaderEpoch = int32(t.Epoch)
	return codeNone
}

// timestampSupported reports whether the given version of ListOffsets allows the timestamp ts. Source:
// KafkaApis.isListOffsetsTimestampUnsupported.
func timestampSupported(ts int64, version int16) bool {
	switch ts {
	case timeMax:
		return version >= 7
	case timeEarliestLocal:
		return version >= 8
	case timeLatestTiered:
		return version >= 9
	}
	return ts >= timeEarliest
}

func (c *conn) offsetAt(ctx context.Context, part Partition, ts int64, committed bool) (partition.TimedOffset, error) {
	if ts != timeLatest && ts != timeLatestTiered && !settled(part) {
		// The requested record, or a new log start offset, may be committed but not yet applied on this node.
		if err := catchUp(ctx, part); err != nil {
			return partition.TimedOffset{}, err
		}
	}
	_, epoch := part.Leader()
	switch ts {
	case timeLatest:
		o, err := part.Latest(ctx)
		if committed {
			o.HighWatermark = o.LastStable
		}
		return partition.TimedOffset{Offset: o.HighWatermark, TimestampMS: -1, Epoch: epoch}, err
	case timeEarliest, timeEarliestLocal:
		start := part.Offsets().LogStart
		return partition.TimedOffset{Offset: start, TimestampMS: -1, Epoch: epochAt(part, start, epoch)}, nil
	case timeLatestTiered:
		return partition.TimedOffset{Offset: -1, TimestampMS: -1, Epoch: -1}, nil
	}
	t, err := c.searchByTime(ctx, part, ts, committed)
	if !errors.Is(err, replica.ErrUnavailable) {
		return t, err
	}
	if _, err := part.Latest(ctx); err != nil { // Latest waits briefly for a new leader's high watermark
		return partition.TimedOffset{}, err
	}
	return c.searchByTime(ctx, part, ts, committed)
}

// catchUp waits until a partition has applied all committed entries, for a caller that needs no end offset.
func catchUp(ctx context.Context, part Partition) error {
	if _, err := part.Latest(ctx); !errors.Is(err, replica.ErrUnavailable) {
		return err
	}
	return nil
}

// searchByTime finds the first record at or after the timestamp ts, or the record with the largest timestamp.
func (c *conn) searchByTime(ctx context.Context, part Partition, ts int64,
	committed bool) (partition.TimedOffset, error) {
	if err := c.acquire(ctx, c.srv.searchDecoders); err != nil { // the search may have to decompress a batch
		return partition.TimedOffset{}, err
	}
	defer release(c.srv.searchDecoders)
	find := part.MaxTime
	if ts != timeMax {
		find = func() (partition.TimedOffset, error) { return part.ByTime(ts) }
	}
	t, err := find()
	if committed && t.Offset >= part.Offsets().LastStable {
		t = partition.TimedOffset{Offset: -1, TimestampMS: -1, Epoch: -1}
	}
	return t, err
}

// epochAt returns the leader epoch of the record at the given start offset, or -1 if the epoch is unknown. It searches
// the epoch table for the earliest epoch that ends after that offset.
func epochAt(part Partition, start ids.Offset, now ids.LeaderEpoch) ids.LeaderEpoch {
	lo, hi := ids.LeaderEpoch(0), now
	for lo < hi {
		mid := lo + (hi-lo)/2
		if e := part.EpochEnd(mid); e.Epoch >= 0 && e.End > start {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if e := part.EpochEnd(lo); e.Epoch >= 0 {
		return e.Epoch
	}
	return -1
}

// leaderPartition looks up a partition and checks that this node leads it in the epoch that the client expects.
func (c *conn) leaderPartition(topic string, p int32, epoch int32) (Partition, code) {
	part, err := c.srv.cfg.Backend.Partition([]byte(topic), ids.Partition(p))
	if err != nil {
		return nil, codeOf(err)
	}
	return part, checkLeader(part, c.srv.self, ids.LeaderEpoch(epoch))
}

// seen is the set of partitions or other items that a request has listed so far. It is used to answer duplicates only
// once. Otherwise a small request could cause a large response by repeating an item.
type seen map[seenKey]struct{}

type seenKey struct {
	topic string
	p     int32
}

func newSeen() seen { return seen{} }

func (s seen) first(topic string, p int32) bool {
	k := seenKey{topic, p}
	if _, ok := s[k]; ok {
		return false
	}
	s[k] = struct{}{}
	return true
}
