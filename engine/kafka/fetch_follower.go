package kafka

import (
	"slices"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// This file lets a consumer read from the nearest replica (KIP-392). It applies to Fetch from version 11. Older
// versions and requests from replicas are served only by the leader.
//
//	consumer, rack r -> leader:    PreferredReadReplica n, no records
//	consumer         -> n:         records up to n's own high watermark
//
// The leader redirects the consumer if a nearer broker is live, is not draining and has an in-sync replica. The
// consumer's own rack is nearest, followed by other racks on the same site (ids.Site). The leader redirects only for
// offsets between the log start and the high watermark, because only the leader knows whether an offset is out of range
// (ReplicaManager's findPreferredReadReplica with RackAwareReplicaSelector).
//
// A follower serves consumers whether or not they name a rack; outdated.go has the exception. An offset above the
// follower's high watermark may simply not have been replicated yet. The follower therefore returns
// OFFSET_NOT_AVAILABLE, because OFFSET_OUT_OF_RANGE would make clients reset their position. A new leader does the same
// until it has applied an entry of its own term, because its high watermark may still be below its predecessor's
// (KIP-207 has this rule for ListOffsets). An offset below the log start is OFFSET_OUT_OF_RANGE. Like the leader, a
// follower checks the request's leader epoch (KIP-320), using the newest epoch that it knows.
//
// Differs from Kafka:
//   - If the rack has several replicas, the first one in the ISR is chosen instead of the most caught-up one, because
//     only the Raft group knows each replica's progress.
//   - OFFSET_NOT_AVAILABLE is returned when the request's wait expires, not immediately. A follower learns the high
//     watermark one Raft message later than the leader, so consumers at the end of the log would otherwise bounce
//     between leader and follower.
//   - Reading by rack is always enabled, whereas Kafka needs replica.selector.class to be set.

// preferReplicas picks a replica that is nearer to the consumer than this node, for each partition that this node
// leads. It allocates memory, so it runs only if the request names a rack.
func (f *fetch) preferReplicas(b Backend) {
	near := nearBrokers(b.Cluster(), f.rack)
	if len(near[0])+len(near[1]) == 0 {
		return
	}
	var of *fetchTopic // the topic whose metadata is cached below; partitions are grouped by topic
	var view Topic
	for _, p := range f.active {
		if p.code != codeNone || p.follower {
			continue
		}
		if p.topic != of {
			of, view = p.topic, topicOf(b, p.topic)
		}
		if int(p.index) >= len(view.Partitions) {
			continue // the topic was deleted concurrently
		}
		if o := p.part.Offsets(); p.offset >= o.LogStart && p.offset <= o.HighWatermark {
			p.preferred = nearest(&view.Partitions[p.index], near)
		}
	}
}

func topicOf(b Backend, t *fetchTopic) Topic {
	var found Topic
	if t.name != nil {
		found, _ = b.Topic(string(t.name))
	} else {
		found, _ = b.TopicByID(t.id)
	}
	return found
}

// nearBrokers returns the live brokers that are nearer to the given rack than this broker is. The first list has the
// brokers in that rack, and the second has the other brokers on the rack's site. Draining brokers are skipped: a broker
// that accepts no records, for example because its disk is full, would show consumers a log that never grows.
func nearBrokers(cl Cluster, rack []byte) (near [2][]ids.NodeID) {
	for i, same := range []func(string) bool{
		func(r string) bool { return r == string(rack) },
		func(r string) bool { return r != string(rack) && ids.Site(r) == ids.Site(string(rack)) },
	} {
		for k := range cl.Brokers {
			switch br := &cl.Brokers[k]; {
			case !same(br.Rack):
			case br.ID == cl.Self:
				near[i] = nil
				return near
			case !br.Fenced && !br.Draining:
				near[i] = append(near[i], br.ID)
			}
		}
	}
	return near
}

// nearest returns the nearest of the given brokers that has an in-sync replica, or -1 if there is none. It skips
// replicas that a reassignment is adding or removing. The ISR is unreliable for them, because it lists every replica
// until its first update.
func nearest(v *PartitionView, near [2][]ids.NodeID) ids.NodeID {
	for _, list := range near {
		for _, n := range v.ISR {
			if slices.Contains(list, n) && !slices.Contains(v.Removing, n) && !slices.Contains(v.Adding, n) {
				return n
			}
		}
	}
	return -1
}

// check determines whether this node may serve p, as leader or follower, in the epoch that the client expects. It sets
// p.code accordingly.
func (p *fetchPart) check(f *fetch, self ids.NodeID) {
	p.code = checkLeader(p.part, self, p.epoch)
	p.follower = false
	p.delayError = false
	if p.code == codeNotLeader && f.anyReplica {
		p.code, p.follower = codeNone, true
	}
	if p.code == codeNone && p.part.Settings().Restoring {
		p.code, p.delayError = codeOf(partition.ErrRestoring), true // delayed like a storage error; see fetchPart.read
	}
}

// offsetMissing reports whether the fetch offset is above this replica's high watermark while that high watermark may
// be stale. It may be stale on a follower, and on a new leader that has not yet applied an entry of its own term.
func (p *fetchPart) offsetMissing() bool {
	return p.offset > p.part.Offsets().HighWatermark && p.mayLackCommitted()
}

// mayLackCommitted reports whether this replica's high watermark may be behind the committed offset.
func (p *fetchPart) mayLackCommitted() bool { return p.follower || !settled(p.part) }

// settled reports whether the partition's leader has applied a Raft entry of its own term. Until then the leader may
// not have applied everything that its predecessor committed, so the end offset that it reports may be too low.
func settled(part Partition) bool {
	_, epoch := part.Leader()
	return part.EpochEnd(epoch).Epoch >= epoch
}

// replicaTag reads the tagged fields that end a Fetch request from version 15. Tag 1 holds the requesting replica's id
// and epoch (KIP-903). It returns the id, or -1 if the tag is absent.
func (d *dec) replicaTag() (replica int32) {
	replica = -1
	n := d.uvarint()
	if int64(n) > int64(len(d.b)/2) {
		d.fail()
		return -1
	}
	for ; n > 0 && !d.bad; n-- {
		tag := d.uvarint()
		field := dec{b: d.span(int(d.uvarint()))}
		if tag != 1 || d.bad {
			continue
		}
		replica = field.i32()
		field.i64()
		field.tags(true)
		d.bad = d.bad || field.bad || len(field.b) > 0
	}
	return replica
}
