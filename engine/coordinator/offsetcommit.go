package coordinator

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"
	"unique"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// commitBytesMax limits the total size of the records for one OffsetCommit request. The records can be much larger than
// the request, because each record repeats the group name.
const commitBytesMax = 8 << 20

// Commit answers an OffsetCommit request once a quorum has stored the offsets.
func (s *Shard) Commit(ctx context.Context, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	return s.answerCommit(ctx, req, newBatch(s.cfg.NowMS()))
}

// answerCommit writes the offsets of a request into an empty batch, and appends that batch.
func (s *Shard) answerCommit(ctx context.Context, req *kmsg.OffsetCommitRequest, w *batch) *kmsg.OffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	done := make(chan int16, 1)
	list, code := s.commit(req, resp, w, done)
	refused := code != codeNone // A group-level error takes precedence over a partition's metadata error.
	if code == codeNone && len(list) > 0 && !mutant.EarlyCommit.On() {
		code = s.await(ctx, done)
	}
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			p := &resp.Topics[i].Partitions[j]
			if p.ErrorCode == codeNone || refused && p.ErrorCode != codeUnknownTopic {
				p.ErrorCode = code
			}
		}
	}
	return resp
}

// await waits for the result of an append. It returns immediately if the given channel is nil.
func (s *Shard) await(ctx context.Context, done <-chan int16) int16 {
	if done == nil {
		return codeNone
	}
	select {
	case code := <-done:
		return code
	case <-s.ctx.Done():
		return codeNotCoordinator
	case <-ctx.Done():
		return codeNotAvailable
	}
}

// commit submits a request's offsets to the log and returns those offsets. It sets per-partition errors in resp.
func (s *Shard) commit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, w *batch,
	done chan int16) (map[topicPartition]*offset, int16) {
	list := s.validOffsets(req, resp, w.nowMS)
	bytes := 0
	for at, o := range list {
		bytes += len(req.Group) + len(at.topic) + len(o.metadata)
	}
	if bytes > commitBytesMax {
		return nil, codeInvalidCommitSize
	}
	w.setOffsets(req.Group, list)
	s.mu.Lock()
	defer s.mu.Unlock()
	committer := s.committer
	if w.verifiedMS != 0 {
		committer = s.transactionCommitter
	}
	g, code := committer(req)
	if code != codeNone {
		return nil, code
	}
	createsEmptyGroup := len(list) == 0 && g == nil && namesPartition(resp)
	if createsEmptyGroup && s.admitsGroup(req.Group) {
		s.group(req.Group).retained = true
	}
	growth, refused := s.admitOffsets(req.Group, g, list)
	if refused != nil {
		refuseOffsets(resp, refused)
		maps.DeleteFunc(list, func(at topicPartition, _ *offset) bool { return refused[at] })
		w.setOffsets(req.Group, list)
	}
	if len(list) == 0 {
		return nil, codeNone
	}
	g = s.group(req.Group)
	defer s.prune(g)
	submit := s.appendOffsets
	if w.verifiedMS != 0 {
		submit = s.appendStaged
	}
	err := submit(g, w, list, func(err error) {
		s.cfg.OffsetMemory.Charge(-growth)
		if err == nil && w.verifiedMS == 0 {
			s.counts.Commits++
		}
		done <- CodeOf(err)
	})
	if err == nil {
		s.cfg.OffsetMemory.Charge(growth) // until the offsets themselves are charged
	}
	return list, CodeOf(err)
}

// setOffsets replaces the records of a batch.
func (w *batch) setOffsets(group string, list map[topicPartition]*offset) {
	w.b, w.n = w.b[:batchHeadBytes], 0
	for at, o := range list {
		w.add(offsetKey(group, at), o.record())
	}
}

// refuseOffsets sets the error of the partitions for which the memory budget has no room.
func refuseOffsets(resp *kmsg.OffsetCommitResponse, refused map[topicPartition]bool) {
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			if refused[topicPartition{t.Topic, p.Partition}] {
				t.Partitions[i].ErrorCode = codeInvalidCommitSize
			}
		}
	}
}

// appendOffsets submits offsets or tombstones that belong to no transaction. mu must be held.
func (s *Shard) appendOffsets(g *group, w *batch, list map[topicPartition]*offset, done func(error)) error {
	err := s.append(w, func(_ ids.Offset, err error) {
		for at, o := range list {
			if g.unwritten[at] == o {
				delete(g.unwritten, at)
			}
			if err != nil {
				continue
			}
			s.setStaged(g, at, nil)
			if o.isTombstone() {
				s.forget(g, at)
			} else {
				s.keep(g, o)
			}
		}
		g.committing--
		release(&g.unwritten)
		s.prune(g)
		done(err)
	})
	if err == nil {
		g.committing++
		for at, o := range list {
			put(&g.unwritten, at, o)
		}
	}
	return err
}

// namesPartition reports whether the request listed at least one partition that exists.
func namesPartition(resp *kmsg.OffsetCommitResponse) bool {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != codeUnknownTopic {
				return true
			}
		}
	}
	return false
}

// validOffsets returns the valid offsets of a request. It adds every requested partition to resp, and sets an error
// code for each invalid partition.
func (s *Shard) validOffsets(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse,
	nowMS int64) map[topicPartition]*offset {
	list := map[topicPartition]*offset{}
	metadataMax := min(s.cfg.Settings().MetadataBytesMax, stringBytesMax)
	var expireMS int64
	if keep := req.RetentionTimeMillis; req.Version <= 4 && keep != -1 {
		expireMS = max(1, nowMS+min(keep, math.MaxInt64-nowMS))
	}
	for _, t := range req.Topics {
		info, known := s.cfg.Topics(t.Topic)
		rt := kmsg.NewOffsetCommitResponseTopic()
		topic := unique.Make(namedTopic{t.Topic, info.ID})
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetCommitResponseTopicPartition()
			rp.Partition = p.Partition
			var metadata string
			if p.Metadata != nil {
				metadata = *p.Metadata
			}
			o := &offset{topic: topic, partition: p.Partition, at: p.Offset, epoch: p.LeaderEpoch, committedMS: nowMS,
				offsetExtras: newExtras(metadata, expireMS)}
			switch {
			case !known || p.Partition < 0 || int(p.Partition) >= info.Partitions:
				rp.ErrorCode = codeUnknownTopic
			case len(o.metadata) > metadataMax:
				rp.ErrorCode = codeOffsetMetadataLarge
			default:
				list[topicPartition{t.Topic, p.Partition}] = o
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return list
}

// consumerCommitVersion is the first version of OffsetCommit that supports the consumer protocol.
const consumerCommitVersion = 9

// committer checks that an OffsetCommit request may write to its group, and returns the group. Group members are
// allowed to commit. A client that assigns its own partitions may commit only while the group has no members.
func (s *Shard) committer(req *kmsg.OffsetCommitRequest) (*group, int16) {
	switch {
	case len(req.Group) > stringBytesMax: // An empty group name is valid: old standalone clients commit with it.
		return nil, codeInvalidGroup
	case s.state != nil:
		return nil, CodeOf(s.state)
	}
	alone := req.Generation < 0
	g := s.groups[req.Group]
	switch {
	case mutant.Zombies.On():
		return g, codeNone
	case g == nil && !alone && req.Version >= consumerCommitVersion:
		return nil, codeGroupNotFound
	case g == nil && !alone:
		return nil, codeIllegalGeneration
	case g == nil:
		return nil, codeNone // this commit creates the group
	case alone && g.vacant():
		return g, codeNone
	case len(g.consumers) > 0:
		if m := g.consumers[req.MemberID]; m != nil && m.classic == nil && req.Version < consumerCommitVersion {
			return nil, codeUnsupportedVersion
		}
		_, code := g.checkMember(req.MemberID, req.Generation)
		return g, code
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return nil, code
	}
	m.lastSeen = time.Now()
	if g.phase == completing {
		return nil, codeRebalancing
	}
	return g, codeNone
}

// refreshTimeout bounds the wait until this node has the cluster's current topic metadata.
const refreshTimeout = 5 * time.Second

// knowsTopics reports whether this node's metadata is new enough to cover every topic for which the shard has offsets.
// If so, a topic that the metadata does not list has been deleted. knowsTopics calls the given callback with mu held,
// and refreshes the metadata only if the callback returns true. One refresh suffices for the life of the shard, because
// later offset commits are accepted only for topics that the metadata lists.
func (s *Shard) knowsTopics(ctx context.Context, doubt func() bool) bool {
	s.mu.Lock()
	ask := !s.topicsKnown.Load() && doubt()
	s.mu.Unlock()
	if ask {
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		if s.cfg.Refresh(ctx) == nil {
			s.topicsKnown.Store(true)
		}
	}
	return s.topicsKnown.Load()
}

// missesTopic reports whether a group has an offset whose topic seems to be deleted (see offsetAt). g may be nil.
// It checks only the listed partitions, unless the list is nil.
func (s *Shard) missesTopic(g *group, only []kmsg.OffsetFetchRequestGroupTopic, current bool) bool {
	if g == nil {
		return false
	}
	misses := func(p topicPartition) bool { return g.offsets.get(p) != nil && s.offsetAt(g, p, current) == nil }
	if only == nil {
		for p := range g.offsets.all {
			if misses(p) {
				return true
			}
		}
	}
	return slices.ContainsFunc(only, func(t kmsg.OffsetFetchRequestGroupTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p int32) bool { return misses(topicPartition{t.Topic, p}) })
	})
}
