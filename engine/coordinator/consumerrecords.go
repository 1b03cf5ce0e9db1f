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

// What is kept of a group by the consumer protocol: its epoch, and each member. Kafka's records of
// it are of a dozen kinds and for its coordinator alone; these have kinds that it does not use, and
// are JSON:
//
//	key    kind (2), length of the group's name (2), its name, for a member its id
const (
	kindEpoch    = 32001
	kindConsumed = 32002
)

func epochKey(group string) []byte {
	b := binary.BigEndian.AppendUint16(nil, kindEpoch)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(group))), group...)
}

func consumerKey(group, id string) []byte {
	b := append(epochKey(group), id...)
	binary.BigEndian.PutUint16(b, kindConsumed)
	return b
}

// savedEpoch is the value of an epoch's record, savedConsumer of a member's.
type savedEpoch struct {
	Epoch   int32 `json:"epoch"`
	SinceMS int64 `json:"since_ms,omitempty"` // without members
}

type savedConsumer struct {
	Instance    *string      `json:"instance,omitempty"`
	Rack        string       `json:"rack,omitempty"`
	Client      Client       `json:"client"`
	Names       []string     `json:"topics,omitempty"`
	Regex       string       `json:"regex,omitempty"`
	Assignor    string       `json:"assignor,omitempty"`
	RebalanceMS int64        `json:"rebalance_ms"`
	Epoch       int32        `json:"epoch"`
	Previous    int32        `json:"previous,omitempty"`
	Away        bool         `json:"away,omitempty"`
	Held        []savedShare `json:"held,omitempty"`
	Revoking    []savedShare `json:"revoking,omitempty"`

	Classic *classicState `json:"classic,omitempty"` // from cluster level 6 on
}

type savedShare struct {
	Topic      []byte  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("BUG: a record of a group does not encode: " + err.Error())
	}
	return b
}

func (g *group) epochRecord() []byte { return encode(savedEpoch{g.epoch, g.sinceMS}) }

func (m *consumer) record() []byte {
	return encode(savedConsumer{Instance: m.instance, Rack: m.rack, Client: m.client, Names: m.names, Regex: m.regex, Assignor: m.assignor,
		RebalanceMS: m.rebalance.Milliseconds(), Epoch: m.epoch, Previous: m.previous, Away: m.away,
		Held: m.held.save(), Revoking: m.revoking.save(), Classic: m.classic})
}

func (s shares) save() (out []savedShare) {
	for topic, list := range s.byTopic() {
		out = append(out, savedShare{topic[:], list})
	}
	slices.SortFunc(out, func(a, b savedShare) int { return slices.Compare(a.Topic, b.Topic) })
	return out
}

func restoreShares(list []savedShare) shares {
	out := shares{}
	for _, t := range list {
		var id ids.TopicID
		copy(id[:], t.Topic)
		for _, p := range t.Partitions {
			out[share{id, p}] = true
		}
	}
	return out
}

// resume restores the targets of a group that was read from the log, which does not keep them. The members of a stable
// group hold their targets, so the group keeps its epoch and no commit becomes stale. Any other group needs a new
// epoch: other targets in the same epoch could give a partition to two members.
func (s *Shard) resume(g *group) {
	if len(g.consumers) == 0 {
		return
	}
	version, topics := s.cfg.Version(), s.reads(g)
	if !g.holdsAll(topics) {
		g.bump()
		return
	}
	g.version, g.topics, g.assignedEpoch, g.assignor = version, topics, g.epoch, g.wanted()
	for _, m := range g.consumers {
		m.target = maps.Clone(m.held) // An assignor changes targets in place.
	}
}

// holdsAll reports whether all members are in the group's epoch and together hold exactly the partitions of the topics.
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

// loadConsumer takes one of these records into the state.
func (s *Shard) loadConsumer(kind int, key, value []byte) error {
	if len(key) < 4 || int(binary.BigEndian.Uint16(key[2:])) > len(key)-4 {
		return fmt.Errorf("%w: its key", errRecord)
	}
	n := 4 + int(binary.BigEndian.Uint16(key[2:]))
	g, id := s.group(string(key[4:n])), string(key[n:])
	if kind == kindEpoch {
		var v savedEpoch
		if value != nil {
			if err := json.Unmarshal(value, &v); err != nil {
				return fmt.Errorf("%w: an epoch: %w", errRecord, err)
			}
			g.kind = kindConsumer
			g.dropMembers()
		}
		g.epoch, g.savedEpoch, g.sinceMS = v.Epoch, v.Epoch, max(g.sinceMS, v.SinceMS)
		return nil
	}
	if old := g.consumers[id]; old != nil && old.instance != nil && g.instances[*old.instance] == id {
		delete(g.instances, *old.instance)
	}
	delete(g.consumers, id)
	if value == nil {
		return nil
	}
	var v savedConsumer
	if err := json.Unmarshal(value, &v); err != nil {
		return fmt.Errorf("%w: a member: %w", errRecord, err)
	}
	if v.Classic != nil && len(v.Classic.Protocols) == 0 {
		return fmt.Errorf("%w: a classic member has no protocol", errRecord)
	}
	m := &consumer{id: id, instance: v.Instance, rack: v.Rack, client: v.Client, names: v.Names, regex: v.Regex, assignor: v.Assignor,
		rebalance: time.Duration(v.RebalanceMS) * time.Millisecond, epoch: v.Epoch, previous: v.Previous, away: v.Away,
		held: restoreShares(v.Held), revoking: restoreShares(v.Revoking), classic: v.Classic}
	m.compile()
	g.consumers[id] = m
	if m.instance != nil {
		g.instances[*m.instance] = id
	}
	return nil
}
