package kafka

import (
	"encoding/binary"
	"slices"

	"dyno/engine/ids"
)

// leaders collects, for one response, the current leaders of the partitions that this node does not lead. The client
// can then switch to those leaders without a Metadata request (KIP-951).
type leaders struct {
	nodes []ids.NodeID
	views map[string]Topic // cache of topics by name or id; an uncached lookup visits every partition
}

// leaderAt is a partition's leader and leader epoch. The node id is 0 if the leader is unknown.
type leaderAt struct {
	node  ids.NodeID
	epoch ids.LeaderEpoch
}

// find looks up a partition's leader by topic name, or by id if topic is nil.
func (l *leaders) find(b Backend, topic []byte, id ids.TopicID, p ids.Partition) leaderAt {
	key := topic
	if topic == nil {
		key = id[:]
	}
	t, ok := l.views[string(key)]
	if !ok {
		if topic != nil {
			t, _ = b.Topic(string(topic))
		} else {
			t, _ = b.TopicByID(id)
		}
		if l.views == nil {
			l.views = map[string]Topic{}
		}
		l.views[string(key)] = t // an unknown topic is cached with no partitions
	}
	if p < 0 || int(p) >= len(t.Partitions) {
		return leaderAt{}
	}
	v := &t.Partitions[p]
	return leaderAt{v.Leader, v.Epoch}
}

// tag writes the tagged field CurrentLeader under the given tag number.
func (l *leaders) tag(o *out, number uint32, at leaderAt) {
	if !slices.Contains(l.nodes, at.node) {
		l.nodes = append(l.nodes, at.node)
	}
	o.uvarint(number)
	o.uvarint(9)
	o.i32(int32(at.node))
	o.i32(int32(at.epoch))
	o.tags(true)
}

// encode writes the tagged fields that end the response. If the response names any leader, they include the leaders'
// addresses (NodeEndpoints).
func (l *leaders) encode(o *out, flexible bool, c *conn) {
	if len(l.nodes) == 0 {
		o.tags(flexible)
		return
	}
	var body []byte
	n := 0
	for _, br := range c.cluster().Brokers {
		if slices.Contains(l.nodes, br.ID) {
			body = appendEndpoint(body, br)
			n++
		}
	}
	if n == 0 { // none of the leaders is registered any more
		o.tags(flexible)
		return
	}
	body = append(binary.AppendUvarint(nil, uint64(n+1)), body...)
	o.uvarint(1) // number of tagged fields
	o.uvarint(0) // tag of NodeEndpoints
	o.uvarint(uint32(len(body)))
	o.grow(len(body))
	o.chunk = append(o.chunk, body...)
}

func appendEndpoint(b []byte, br Broker) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(br.ID))
	b = append(binary.AppendUvarint(b, uint64(len(br.Host)+1)), br.Host...)
	b = binary.BigEndian.AppendUint32(b, uint32(br.Port))
	if br.Rack == "" {
		b = append(b, 0)
	} else {
		b = append(binary.AppendUvarint(b, uint64(len(br.Rack)+1)), br.Rack...)
	}
	return append(b, 0)
}
