package coordinator

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// Offsets returns one group's part of an OffsetFetch response. It covers the requested topics, or all offsets of the
// group if the topic list is nil.
func (s *Shard) Offsets(ctx context.Context, req *kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	return s.offsets(ctx, req, false)
}

func (s *Shard) offsets(ctx context.Context, req *kmsg.OffsetFetchRequestGroup,
	stable bool) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = req.Group
	if err := s.State(); err != nil {
		resp.ErrorCode = CodeOf(err)
		return resp
	}
	// Confirm leadership, because a new leader may have newer offsets.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if _, _, err := s.cfg.Log.Bounds(ctx); err != nil {
		resp.ErrorCode = codeNotCoordinator // the only error code that all clients retry here
		return resp
	}
	current := s.knowsTopics(ctx, func() bool { return s.missesTopic(s.groups[req.Group], req.Topics, true) })
	s.mu.Lock()
	defer s.mu.Unlock()
	// A partition's new owner must start at the previous owner's last commit, even if that commit is still pending when
	// the new generation begins. Differs from Kafka, which answers immediately.
	if s.groups[req.Group].hasPendingOffsets() {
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
	// If this node's metadata is stale, an offset that seems to belong to a deleted topic may be valid. Reporting that
	// offset as missing would make the client skip or repeat records.
	if !current && s.missesTopic(g, topics, false) {
		resp.ErrorCode = codeLoading
		return resp
	}
	namesMember := req.MemberID != nil || req.MemberEpoch >= 0
	if namesMember && g != nil && g.usesConsumerProtocol() {
		_, resp.ErrorCode = g.checkMember(*cmp.Or(req.MemberID, new("")), req.MemberEpoch)
		if resp.ErrorCode != codeNone {
			return resp
		}
	}
	if topics == nil && g != nil {
		topics = s.committed(g, current)
	}
	for _, t := range topics {
		resp.Topics = append(resp.Topics, s.topicOffsets(g, &t, current, stable))
	}
	return resp
}

// topicOffsets returns one topic's part of an OffsetFetch response. g may be nil.
func (s *Shard) topicOffsets(g *group, t *kmsg.OffsetFetchRequestGroupTopic,
	current, stable bool) kmsg.OffsetFetchResponseGroupTopic {
	rt := kmsg.NewOffsetFetchResponseGroupTopic()
	rt.Topic = t.Topic
	for _, p := range t.Partitions {
		rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
		at := topicPartition{t.Topic, p}
		rp.Partition = p
		rp.Offset = -1
		rp.LeaderEpoch = -1
		rp.Metadata = new(string)
		if stable && g != nil && len(g.staged[at]) > 0 {
			rp.ErrorCode = codeUnstableOffset
		} else if o := s.offsetAt(g, at, current); o != nil {
			rp.Offset = o.at
			rp.LeaderEpoch = o.epoch
			*rp.Metadata = o.metadata
		}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}

// hasPendingOffsets reports whether an append of one of the group's offsets is pending. g may be nil.
func (g *group) hasPendingOffsets() bool {
	return g != nil && g.committing+g.staging > 0
}

// offsetAt returns a committed offset, or nil if there is none or its topic was deleted. The boolean argument says
// whether this node's metadata is up to date (see knowsTopics). If the metadata is stale, a topic that it does not list
// may be new rather than deleted.
func (s *Shard) offsetAt(g *group, p topicPartition, current bool) *offset {
	if g == nil {
		return nil
	}
	o := g.offsets.get(p)
	info, known := s.cfg.Topics(p.topic)
	topicDeleted := !known && current
	if o == nil || o.isOfOtherTopic(info) || topicDeleted {
		return nil
	}
	return o
}

// isOfOtherTopic reports whether the offset was committed for a topic with the same name but a different topic id.
func (o *offset) isOfOtherTopic(info TopicInfo) bool {
	var none ids.TopicID
	return info.ID != none && o.topic.Value().id != none && o.topic.Value().id != info.ID
}

// committed lists the partitions for which the group has committed offsets.
func (s *Shard) committed(g *group, current bool) (list []kmsg.OffsetFetchRequestGroupTopic) {
	for p := range g.offsets.all {
		if s.offsetAt(g, p, current) == nil {
			continue
		}
		if len(list) == 0 || list[len(list)-1].Topic != p.topic {
			list = append(list, kmsg.OffsetFetchRequestGroupTopic{Topic: p.topic})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, p.partition)
	}
	return list
}
