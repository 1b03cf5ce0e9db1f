package coordinator

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// kept is what the shard knows of one offset. It answers with what is committed; what is on its way
// to the log is what compact has to write, for the log holds it already.
type kept struct {
	now  *offset // nil: none yet
	next *offset // nil: nothing is on its way
}

// newest is what the log says, or will say.
func (k *kept) newest() *offset { return cmp.Or(k.next, k.now) }

func (g *group) keep(p place, o *offset) { g.offsets[p] = &kept{now: o} }
func (g *group) forget(p place)          { delete(g.offsets, p) }

// commitBytesMax bounds the records of one request: a long name of a group stands in each.
const commitBytesMax = 8 << 20

// Commit answers an OffsetCommit request once the offsets are committed.
func (s *Shard) Commit(ctx context.Context, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	done := make(chan int16, 1)
	list, code := s.commit(req, resp, done)
	refused := code != codeNone // The error of the group comes before that of an offset's metadata.
	if code == codeNone && len(list) > 0 && !forced().has(mutEarlyCommit) {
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

// await waits until the log has answered. It returns at once if done is nil.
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

// commit hands the offsets of a request to the log, and gives those that are on their way. The
// answer has a code for each partition that is refused alone.
func (s *Shard) commit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, done chan int16) (map[place]*offset, int16) {
	w := newBatch(s.cfg.NowMS())
	list := s.asked(req, resp, w.nowMS)
	bytes := 0
	for at, o := range list {
		bytes += len(req.Group) + len(at.topic) + len(o.metadata)
	}
	if bytes > commitBytesMax {
		return nil, codeInvalidCommitSize
	}
	for at, o := range list {
		w.add(offsetKey(req.Group, at), o.record())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g, code := s.committer(req)
	if code != codeNone {
		return nil, code
	}
	if g == nil && namesPartition(resp) {
		g = s.group(req.Group)
		g.lingers = len(list) == 0
	}
	if len(list) == 0 {
		return nil, codeNone
	}
	defer s.schedule(g)
	err := s.append(w, func(_ ids.Offset, err error) {
		for at, o := range list {
			k := g.offsets[at]
			if k == nil {
				continue // deleted meanwhile
			}
			if err == nil {
				k.now = o
			}
			if k.next == o {
				k.next = nil
			}
			if k.now == nil && k.next == nil {
				g.forget(at)
			}
		}
		s.schedule(g)
		if err == nil {
			s.counts.Commits++
		}
		done <- CodeOf(err)
	})
	if err != nil {
		return nil, CodeOf(err)
	}
	for at, o := range list {
		if g.offsets[at] == nil {
			g.offsets[at] = &kept{}
		}
		g.offsets[at].next = o
	}
	return list, codeNone
}

// namesPartition reports whether a request has named a partition that exists.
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

// asked are the offsets of a request that can be kept; the answer has the codes of all.
func (s *Shard) asked(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, nowMS int64) map[place]*offset {
	list, metadataMax := map[place]*offset{}, s.cfg.Settings().MetadataBytesMax
	for _, t := range req.Topics {
		info, known := s.cfg.Topics(t.Topic)
		rt := kmsg.NewOffsetCommitResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetCommitResponseTopicPartition()
			rp.Partition = p.Partition
			o := &offset{at: p.Offset, epoch: p.LeaderEpoch, committedMS: nowMS, topic: info.ID}
			if keep := req.RetentionTimeMillis; req.Version <= 4 && keep != -1 {
				o.expireMS = max(1, nowMS+min(keep, math.MaxInt64-nowMS))
			}
			if p.Metadata != nil {
				o.metadata = *p.Metadata
			}
			switch {
			case !known || p.Partition < 0 || int(p.Partition) >= info.Partitions:
				rp.ErrorCode = codeUnknownTopic
			case len(o.metadata) > metadataMax:
				rp.ErrorCode = codeOffsetMetadataLarge
			default:
				list[place{t.Topic, p.Partition}] = o
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return list
}

// consumerCommitVersion is the first version of OffsetCommit that knows the consumer protocol.
const consumerCommitVersion = 9

// committer is the group that an OffsetCommit request may write to: its member does, or a client
// that assigns itself partitions, while there are no members.
func (s *Shard) committer(req *kmsg.OffsetCommitRequest) (*group, int16) {
	switch {
	case len(req.Group) > groupBytesMax: // Old clients that assign partitions themselves commit without a name.
		return nil, codeInvalidGroup
	case s.state != nil:
		return nil, CodeOf(s.state)
	}
	alone := req.Generation < 0
	g := s.groups[req.Group]
	switch {
	case forced().has(mutZombies):
		return g, codeNone
	case g == nil && !alone && req.Version >= consumerCommitVersion:
		return nil, codeGroupNotFound
	case g == nil && !alone:
		return nil, codeIllegalGeneration
	case g == nil:
		return nil, codeNone // it begins with this
	case alone && g.vacant():
		return g, codeNone
	case len(g.consumers) > 0:
		if m := g.consumers[req.MemberID]; m != nil && m.classic == nil && req.Version < consumerCommitVersion {
			return nil, codeUnsupportedVersion
		}
		_, code := g.reader(req.MemberID, req.Generation)
		return g, code
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return nil, code
	}
	m.seen = time.Now()
	if g.phase == completing {
		return nil, codeRebalancing
	}
	return g, codeNone
}

// Offsets answers for one group of an OffsetFetch request: of the topics that it names, or of all
// that the group has.
func (s *Shard) Offsets(ctx context.Context, req *kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = req.Group
	if err := s.State(); err != nil {
		resp.ErrorCode = CodeOf(err)
		return resp
	}
	// Another node may lead by now, and have newer ones.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if _, _, err := s.cfg.Log.Bounds(ctx); err != nil {
		resp.ErrorCode = codeNotCoordinator // the one answer that every client takes for "ask again"
		return resp
	}
	current := s.knowsTopics(ctx, func() bool { return s.missesTopic(s.groups[req.Group], true) })
	s.mu.Lock()
	defer s.mu.Unlock()
	// Whoever takes over a partition must begin behind what its last owner commits, even if that is on its
	// way to the log while the new generation begins. Differs from Kafka, which answers at once.
	if s.groups[req.Group].commits() {
		if err := s.awaitSent(ctx); err != nil && s.state == nil {
			resp.ErrorCode = codeNotCoordinator
			return resp
		}
	}
	if s.state != nil {
		resp.ErrorCode = CodeOf(s.state)
		return resp
	}
	g, topics := s.groups[req.Group], req.Topics
	// With stale metadata a hidden offset may be valid. A client that is told of no offset would skip or repeat records.
	if !current && s.missesTopic(g, false) {
		resp.ErrorCode = codeLoading
		return resp
	}
	if (req.MemberID != nil || req.MemberEpoch >= 0) && g != nil && g.byCoordinator() {
		if _, resp.ErrorCode = g.reader(*cmp.Or(req.MemberID, new("")), req.MemberEpoch); resp.ErrorCode != codeNone {
			return resp
		}
	}
	if topics == nil && g != nil {
		topics = s.committed(g, current)
	}
	for _, t := range topics {
		rt := kmsg.NewOffsetFetchResponseGroupTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch, rp.Metadata = p, -1, -1, new(string)
			if o := s.offsetAt(g, place{t.Topic, p}, current); o != nil {
				rp.Offset, rp.LeaderEpoch, rp.Metadata = o.at, o.epoch, &o.metadata
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// commits says that an offset of the group is on its way to the log.
func (g *group) commits() bool {
	if g != nil {
		for _, k := range g.offsets {
			if k.next != nil {
				return true
			}
		}
	}
	return false
}

// offsetAt returns a committed offset, or nil if there is none or its topic was deleted. current is the result of
// knowsTopics: without it, a topic that this node does not know may be new.
func (s *Shard) offsetAt(g *group, p place, current bool) *offset {
	if g == nil || g.offsets[p] == nil || g.offsets[p].now == nil {
		return nil
	}
	o := g.offsets[p].now
	if info, known := s.cfg.Topics(p.topic); o.stranger(info) || !known && current {
		return nil
	}
	return o
}

// stranger says that an offset is of another topic than the one that has its name now.
func (o *offset) stranger(info TopicInfo) bool {
	var none ids.TopicID
	return info.ID != none && o.topic != none && o.topic != info.ID
}

// committed lists what the group has offsets of.
func (s *Shard) committed(g *group, current bool) (list []kmsg.OffsetFetchRequestGroupTopic) {
	by := map[string][]int32{}
	for p := range g.offsets {
		if s.offsetAt(g, p, current) != nil {
			by[p.topic] = append(by[p.topic], p.partition)
		}
	}
	for topic, partitions := range by {
		slices.Sort(partitions)
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		t.Topic, t.Partitions = topic, partitions
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b kmsg.OffsetFetchRequestGroupTopic) int { return cmp.Compare(a.Topic, b.Topic) })
	return list
}

// refreshTimeout bounds the wait until this node has the cluster's current topic metadata.
const refreshTimeout = 5 * time.Second

// knowsTopics reports whether this node has heard of every topic that the shard has offsets of. A topic that it does
// not know is then deleted. It asks the cluster only if doubt, which is called with mu held, returns true. One answer
// holds for the life of the shard, because a commit needs a topic that this node knows.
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

// missesTopic reports whether a group, which may be nil, has an offset that offsetAt hides.
func (s *Shard) missesTopic(g *group, current bool) bool {
	if g != nil {
		for p, k := range g.offsets {
			if k.now != nil && s.offsetAt(g, p, current) == nil {
				return true
			}
		}
	}
	return false
}

// expire drops the offsets that nobody has renewed for as long as they are kept, and those of
// topics that are no more. Source: Kafka's OffsetExpirationCondition: of a group with members those of
// topics that it reads stay, of one without all run from when the last member left. An offset that was
// committed with a retention time expires at the end of that time instead.
func (s *Shard) expire() {
	nowMS, sure := s.cfg.PastMS()
	keepMS := s.cfg.Settings().Retention.Milliseconds()
	if !sure {
		return
	}
	current := s.knowsTopics(s.ctx, func() bool {
		misses := func(g *group) bool { return s.missesTopic(g, true) }
		return slices.ContainsFunc(slices.Collect(maps.Values(s.groups)), misses)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		return
	}
	for _, g := range s.groups {
		reads, all := g.subscribed()
		var old []place
		for p, k := range g.offsets {
			if k.now == nil || k.next != nil {
				continue
			}
			since := k.now.committedMS
			if g.vacant() && g.kind != "" {
				since = max(since, g.sinceMS)
			}
			deleted := current && s.offsetAt(g, p, true) == nil
			busy := !g.vacant() && (all || reads[p.topic])
			if deleted || !busy && nowMS >= cmp.Or(k.now.expireMS, since+keepMS) {
				old = append(old, p)
			}
		}
		if err := s.drop(g, old, true, make(chan int16, 1)); err != nil {
			s.cfg.Logger.Warn("old offsets of a consumer group were not deleted; it will be tried again", "group", g.name, "err", err)
			return
		}
	}
}

// drop deletes offsets. With orGroup it also deletes a group that then has neither offsets nor members. done, of
// capacity 1, receives the result, unless drop returns an error.
func (s *Shard) drop(g *group, list []place, orGroup bool, done chan<- int16) error {
	last := orGroup && g.vacant() && len(list) == len(g.offsets)
	whole := last && (g.stored != nil || g.savedEpoch != 0)
	if last {
		g.lingers = false
		defer s.schedule(g)
	}
	if len(list) == 0 && !whole {
		done <- codeNone
		return nil
	}
	w, none := newBatch(s.cfg.NowMS()), &offset{gone: true}
	for _, p := range list {
		w.add(offsetKey(g.name, p), nil)
	}
	if whole {
		w.add(groupKey(g.name), nil)
		w.add(epochKey(g.name), nil)
	}
	err := s.append(w, func(_ ids.Offset, err error) {
		for _, p := range list {
			if k := g.offsets[p]; k != nil && k.next == none {
				if k.next = nil; err == nil {
					g.forget(p)
				}
			}
		}
		if whole && err == nil && g.vacant() && len(g.offsets) == 0 {
			g.stored, g.savedEpoch, g.assignedEpoch, g.epoch = nil, 0, 0, 0
		}
		s.schedule(g)
		done <- CodeOf(err)
	})
	if err != nil {
		return err
	}
	for _, p := range list {
		g.offsets[p].next = none
	}
	return nil
}
