package coordinator

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/engine/ids"
)

// A group that uses the consumer protocol is stored as one record for its epoch and one record per member. Kafka uses a
// dozen record kinds for such a group, and only Kafka's own coordinator reads them. dyno's records have JSON values,
// and kind numbers that Kafka does not use. The key is:
//
//	kind (2 bytes), length of the group name (2 bytes), group name, member id (only for a member)
const (
	kindEpoch  = 32001
	kindMember = 32002
)

func epochKey(group string) []byte {
	b := binary.BigEndian.AppendUint16(nil, kindEpoch)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(group))), group...)
}

func consumerKey(group, id string) []byte {
	b := append(epochKey(group), id...)
	binary.BigEndian.PutUint16(b, kindMember)
	return b
}

// savedEpoch is the value of the log record that stores a group's epoch. savedConsumer is the value for a member.
type savedEpoch struct {
	Epoch int32 `json:"epoch"`
	// SinceMS is when a member last left. If the group is empty, the retention of its offsets runs from that time.
	SinceMS int64 `json:"since_ms,omitempty"`
}

type savedConsumer struct {
	Instance    *string           `json:"instance,omitempty"`
	Rack        string            `json:"rack,omitempty"`
	Client      Client            `json:"client"`
	Names       []string          `json:"topics,omitempty"`
	Regex       string            `json:"regex,omitempty"`
	Assignor    string            `json:"assignor,omitempty"`
	RebalanceMS int64             `json:"rebalance_ms"`
	Epoch       int32             `json:"epoch"`
	Previous    int32             `json:"previous,omitempty"`
	Away        bool              `json:"away,omitempty"`
	Held        []savedPartitions `json:"held,omitempty"`
	Revoking    []savedPartitions `json:"revoking,omitempty"`

	Classic *classicState `json:"classic,omitempty"` // written only from cluster level 6
}

type savedPartitions struct {
	Topic      []byte  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("BUG: encode group record: " + err.Error())
	}
	return b
}

func (g *group) epochRecord() []byte { return encode(savedEpoch{g.epoch, g.sinceMS}) }

func (m *consumer) record() []byte {
	return encode(savedConsumer{Instance: m.instance, Rack: m.rack, Client: m.client, Names: m.names, Regex: m.regex,
		Assignor: m.assignor, RebalanceMS: m.rebalance.Milliseconds(), Epoch: m.epoch, Previous: m.previous,
		Away: m.away, Held: m.held.save(), Revoking: m.revoking.save(), Classic: m.classic})
}

func (s partitionSet) save() (out []savedPartitions) {
	for topic, list := range s.byTopic() {
		out = append(out, savedPartitions{topic[:], list})
	}
	slices.SortFunc(out, func(a, b savedPartitions) int { return slices.Compare(a.Topic, b.Topic) })
	return out
}

func restorePartitions(list []savedPartitions) partitionSet {
	out := partitionSet{}
	for _, t := range list {
		var id ids.TopicID
		copy(id[:], t.Topic)
		for _, p := range t.Partitions {
			out[partitionID{id, p}] = true
		}
	}
	return out
}

// resume restores the target assignments of a group that was loaded from the log, which does not store them. In a
// stable group, each member's target is the set of partitions that it holds. Such a group keeps its epoch, so the
// members' offset commits stay valid. Any other group needs a new epoch, because computing different targets in the
// same epoch could give a partition to two members.
func (s *Shard) resume(g *group) {
	if len(g.consumers) == 0 {
		return
	}
	version, topics := s.cfg.Version(), s.subscribedTopics(g)
	if !g.holdsAll(topics) {
		g.bump()
		return
	}
	g.setTopics(topics)
	g.version = version
	g.assignedEpoch = g.epoch
	g.assignor = g.preferredAssignor()
	for _, m := range g.consumers {
		m.target = maps.Clone(m.held) // Clone the set, because an assignor modifies the target in place.
	}
}

// holdsAll reports whether every member has reached the group's epoch, and the partitions that the members hold are
// exactly those of the given topics.
func (g *group) holdsAll(topics map[string]TopicInfo) bool {
	partitions, missing := map[ids.TopicID]int{}, 0
	for _, t := range topics {
		partitions[t.ID], missing = t.Partitions, missing+t.Partitions
	}
	for _, m := range g.consumers {
		if m.epoch != g.epoch || len(m.revoking) > 0 {
			return false
		}
		for p := range m.held {
			if int(p.partition) >= partitions[p.topic] {
				return false
			}
		}
		missing -= len(m.held)
	}
	return missing == 0
}

// loadConsumer applies a log record with a consumer group's epoch or with one of its members to the shard's state.
func (s *Shard) loadConsumer(kind int, key, value []byte) error {
	if len(key) < 4 || int(binary.BigEndian.Uint16(key[2:])) > len(key)-4 {
		return fmt.Errorf("%w: key of %d bytes is too short", errRecord, len(key))
	}
	n := 4 + int(binary.BigEndian.Uint16(key[2:]))
	g, id := s.group(string(key[4:n])), string(key[n:])
	defer s.prune(g)
	if kind == kindEpoch {
		var v savedEpoch
		if value != nil {
			if err := json.Unmarshal(value, &v); err != nil {
				return fmt.Errorf("%w: decode epoch of group %q: %w", errRecord, g.name, err)
			}
			g.kind = kindConsumer
			g.dropMembers()
		}
		g.epoch = v.Epoch
		g.savedEpoch = v.Epoch
		g.sinceMS = max(g.sinceMS, v.SinceMS)
		return nil
	}
	if old := g.consumers[id]; old != nil && old.instance != nil && g.instances[*old.instance] == id {
		delete(g.instances, *old.instance)
	}
	delete(g.consumers, id)
	delete(g.dropped, id)
	if value == nil {
		release(&g.consumers)
		return nil
	}
	var v savedConsumer
	if err := json.Unmarshal(value, &v); err != nil {
		return fmt.Errorf("%w: decode member %q of group %q: %w", errRecord, id, g.name, err)
	}
	if v.Classic != nil && len(v.Classic.Protocols) == 0 {
		return fmt.Errorf("%w: classic member %q of group %q has no protocol", errRecord, id, g.name)
	}
	if len(id) > stringBytesMax { // An older dyno accepted this id, but no request can name it any more.
		put(&g.dropped, id, true)
		return nil
	}
	v.shortenStrings()
	m := &consumer{id: id, instance: v.Instance, rack: v.Rack, client: v.Client, names: v.Names, regex: v.Regex,
		assignor: v.Assignor, rebalance: time.Duration(v.RebalanceMS) * time.Millisecond, epoch: v.Epoch,
		previous: v.Previous, away: v.Away, held: restorePartitions(v.Held), revoking: restorePartitions(v.Revoking),
		classic: v.Classic, namesBytes: namesSize(v.Names)}
	m.compile()
	put(&g.consumers, id, m)
	if m.instance != nil {
		put(&g.instances, *m.instance, id)
	}
	return nil
}
