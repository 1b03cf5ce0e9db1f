package metadata

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/access"
	"dyno/internal/mutant"
)

// Image is the cluster metadata after a given log entry has been applied. An Image and everything reachable from it is
// immutable. Any goroutine may keep and read it indefinitely, but must not modify it.
type Image struct {
	Index   ids.LogIndex // index of the last applied log entry
	Cluster Cluster

	topics  trie[ids.TopicID, Topic]
	names   trie[string, Topic] // topics by the collisionKey of their names
	brokers map[ids.NodeID]*Broker
	configs map[ids.NodeID]map[string]string // dynamic broker configs; key 0 holds the cluster-wide ones
	groups  trie[string, groupConfigs]       // configs of consumer groups
	access  *access.Policy                   // nil until the first ChangeAccess

	bytes        int64 // the part of Bytes that topics and configs take
	partitions   int   // number of partitions in all topics
	nextGroup    ids.GroupID
	nextReplica  ids.ReplicaID
	nextProducer ids.ProducerID
}

// Cluster holds the cluster's identity and the membership of the metadata group. ID is empty until ClusterCreated is
// applied.
type Cluster struct {
	ID        string    `json:"id"`
	Format    int       `json:"format"`
	CreatedMS int64     `json:"created_ms"`
	Replicas  []Replica `json:"replicas"` // target membership of the metadata group
	// Initial lists the metadata group's original members. It is nil until the membership first changes.
	Initial []Replica `json:"initial,omitempty"`
	Level   int       `json:"level,omitempty"` // cluster level; 0 if never raised; see Image.Level
	// Leaving lists the replicas of nodes that are being removed. These replicas may vote until the group has committed
	// their removal. See RemoveNode.
	Leaving []Replica `json:"leaving,omitempty"`
	// Voters lists the nodes that vote in the metadata group. If it is nil, all nodes vote.
	Voters []ids.NodeID `json:"voters,omitempty"`
	// Since is the first replica id that the group used after it lost its majority and a forced recovery recreated it.
	// See NodesLost.
	Since ids.ReplicaID `json:"since,omitempty"`
	// Identity is unique among all clusters, even if their IDs are equal. It is set at LevelIdentity and never changes.
	Identity string `json:"identity,omitempty"`
}

// Broker is a registered node.
type Broker struct {
	Node         ids.NodeID `json:"node"`
	Kafka        string     `json:"kafka"` // Kafka, Raft and Admin are host:port addresses
	Raft         string     `json:"raft"`
	Admin        string     `json:"admin"`
	Rack         string     `json:"rack,omitempty"`
	Incarnation  uint64     `json:"incarnation"`
	Directory    string     `json:"directory,omitempty"`
	RegisteredMS int64      `json:"registered_ms"`
	Fenced       bool       `json:"fenced,omitempty"`
	Draining     bool       `json:"draining,omitempty"`
	// New is set if the node was added and has not received its share of the replicas yet; see Rebalanced.
	New bool `json:"new,omitempty"`
	// Emptied is set if the node is marked to hold no replicas, in preparation for its removal. See the Empty record.
	Emptied bool `json:"emptied,omitempty"`
	// Listeners holds the advertised address of each named listener, as NAME://host:port,NAME://host:port. It is empty
	// if the node has only the address in Kafka.
	Listeners string `json:"listeners,omitempty"`
}

// MayLead reports whether the node may take over the leadership of partitions. Taking reports whether the node may also
// receive new replicas.
func (b *Broker) MayLead() bool { return !b.Fenced && !b.Draining }
func (b *Broker) Taking() bool  { return b.MayLead() && !b.Emptied }

// Topic describes one topic. Its partitions are sorted by partition number.
type Topic struct {
	Name       string            `json:"name"`
	ID         ids.TopicID       `json:"id"`
	CreatedMS  int64             `json:"created_ms"`
	Partitions []Partition       `json:"partitions"`
	Configs    map[string]string `json:"configs,omitempty"` // configs set explicitly on the topic
}

// RF returns the topic's replication factor, which is the number of replicas that new partitions get. Existing
// partitions may have a different number.
func (t *Topic) RF() (rf int) {
	for i := range t.Partitions {
		rf = max(rf, t.Partitions[i].Wanted, t.Partitions[i].settledReplicas())
	}
	return rf
}

// minReplicas returns the smallest replica count among the topic's partitions.
func (t *Topic) minReplicas() (least int) {
	for i := range t.Partitions {
		if n := t.Partitions[i].settledReplicas(); i == 0 || n < least {
			least = n
		}
	}
	return least
}

// settledReplicas returns the partition's number of replicas, ignoring a reassignment in progress.
func (p *Partition) settledReplicas() int {
	if p.Base != nil {
		return len(p.Base)
	}
	return len(p.Replicas)
}

// Partition holds a partition's Raft group and replicas, the preferred leader first. Leader, Term and ISR come from the
// leader's last report. Before the first report, Leader is 0 and ISR is empty.
//
// During a move, Replicas includes both the joining and the leaving replicas. Target lists the nodes after the move, in
// order. Base lists the nodes that the partition had before the move's first Reassign record. Adding and Removing list
// the nodes that join and leave. Until the Reassigned record is applied, only the partition's Raft group knows which
// replicas vote.
type Partition struct {
	Group    ids.GroupID `json:"group"`
	Replicas []Replica   `json:"replicas"`
	// Initial lists the Raft group's original members, from which a replica with an empty log bootstraps. It is nil
	// until the membership first changes.
	Initial  []Replica    `json:"initial,omitempty"`
	Target   []ids.NodeID `json:"target,omitempty"`
	Base     []ids.NodeID `json:"base,omitempty"`
	Move     ids.LogIndex `json:"move,omitempty"` // index of the entry that set Target
	Adding   []ids.NodeID `json:"adding,omitempty"`
	Removing []ids.NodeID `json:"removing,omitempty"`
	// Lost lists the former replicas of nodes that lost their logs. These replicas may still be Raft group members.
	Lost     []Replica    `json:"lost,omitempty"`
	Leader   ids.NodeID   `json:"leader,omitempty"`
	Term     ids.Term     `json:"term,omitempty"`
	ISR      []ids.NodeID `json:"isr,omitempty"` // in-sync nodes, in ascending order
	ISREpoch int32        `json:"isr_epoch,omitempty"`
	// Since is the first replica id that the group used after it lost its majority and a forced recovery recreated it.
	// Wanted is the number of replicas that the partition had before nodes were lost. Wanted is cleared when the
	// partition has that many replicas again. See NodesLost.
	Since  ids.ReplicaID `json:"since,omitempty"`
	Wanted int           `json:"wanted,omitempty"`
}

// On returns the id of the replica on node n, or 0 if there is none.
func (p *Partition) On(n ids.NodeID) ids.ReplicaID {
	for _, r := range p.Replicas {
		if r.Node == n {
			return r.ID
		}
	}
	return 0
}

func emptyImage() *Image {
	return &Image{nextGroup: ids.MetadataGroup + 1, nextReplica: 1}
}

// Topic finds a topic by name.
func (m *Image) Topic(name string) (*Topic, bool) {
	t := m.names.get(collisionKey(name))
	if t == nil || t.Name != name {
		return nil, false
	}
	return t, true
}

// TopicByID finds a topic by id.
func (m *Image) TopicByID(id ids.TopicID) (*Topic, bool) {
	t := m.topics.get(id)
	return t, t != nil
}

// Topics returns all topics, sorted by name. The caller owns the slice.
func (m *Image) Topics() []*Topic {
	return slices.SortedFunc(m.topics.all, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
}

// Broker finds a registered node.
func (m *Image) Broker(n ids.NodeID) (*Broker, bool) {
	b, ok := m.brokers[n]
	return b, ok
}

// Brokers returns the nodes that have ever registered, sorted by id. The caller owns the slice.
func (m *Image) Brokers() []*Broker {
	return slices.DeleteFunc(m.nodes(), func(b *Broker) bool { return !b.hasRegistered() })
}

// Expected returns the nodes that were added but have never registered.
func (m *Image) Expected() []*Broker { return slices.DeleteFunc(m.nodes(), (*Broker).hasRegistered) }

// hasRegistered reports whether the node has ever registered.
func (b *Broker) hasRegistered() bool { return b.Kafka != "" }

func (m *Image) nodes() []*Broker {
	return slices.SortedFunc(maps.Values(m.brokers), func(a, b *Broker) int { return cmp.Compare(a.Node, b.Node) })
}

// BrokerConfigs returns the configs set at run time for node n, or the cluster-wide ones if n is 0.
func (m *Image) BrokerConfigs(n ids.NodeID) map[string]string { return m.configs[n] }

// CheckNewTopic checks whether a topic of that name could be created now. It returns ErrTopicExists, ErrNameCollision
// or nil.
func (m *Image) CheckNewTopic(name string) error {
	old := m.names.get(collisionKey(name))
	switch {
	case old == nil:
		return nil
	case old.Name == name:
		return fmt.Errorf("%w: %q", ErrTopicExists, name)
	}
	return fmt.Errorf("%w: %q and %q", ErrNameCollision, name, old.Name)
}

// snapshot is the serialized form of an Image and the remembered requests. Every list is sorted, so that equal states
// encode to equal bytes. V is the cluster level. A field that was introduced with a later level is omitted
// until the cluster reaches that level.
type snapshot struct {
	V            int              `json:"v"`
	Index        ids.LogIndex     `json:"index"`
	Cluster      Cluster          `json:"cluster"`
	Brokers      []*Broker        `json:"brokers"`
	Configs      []nodeConfigs    `json:"broker_configs"`
	Groups       []groupConfigs   `json:"group_configs,omitempty"`
	Access       *access.Stored   `json:"access,omitempty"`
	Topics       []*Topic         `json:"topics"`
	NextGroup    ids.GroupID      `json:"next_group"`
	NextReplica  ids.ReplicaID    `json:"next_replica"`
	NextProducer ids.ProducerID   `json:"next_producer"`
	Remembered   []appliedRequest `json:"remembered"` // recent requests, oldest first
}

type nodeConfigs struct {
	Node ids.NodeID        `json:"node"`
	Set  map[string]string `json:"set"`
}

// encode serializes m, together with the recent requests that are kept for deduplication.
func (m *Image) encode(remembered []appliedRequest) ([]byte, error) {
	s := snapshot{
		V: m.Level(), Index: m.Index, Cluster: m.Cluster, Brokers: m.nodes(), Topics: m.Topics(), Groups: m.groupList(),
		NextGroup: m.nextGroup, NextReplica: m.nextReplica, NextProducer: m.nextProducer, Remembered: remembered,
	}
	if m.access != nil {
		s.Access = m.access.Stored()
	}
	if mutant.ForgetLevel.On() {
		s.V, s.Cluster.Level = LevelFirst, 0
	}
	for _, n := range slices.Sorted(maps.Keys(m.configs)) {
		s.Configs = append(s.Configs, nodeConfigs{Node: n, Set: m.configs[n]})
	}
	const nodeBytes, requestBytes = 1024, 64
	room := m.Bytes() + int64(nodeBytes*len(s.Brokers)+requestBytes*len(remembered))
	b, err := appendJSON(make([]byte, 0, room), reflect.ValueOf(&s))
	if err != nil {
		return nil, fmt.Errorf("encode metadata snapshot: %w", err)
	}
	return b, nil
}

// readSnapshot parses a snapshot. It fails with ErrNewer or ErrCorrupt.
func readSnapshot(b []byte) (s *snapshot, err error) {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	err = readJSON(dec, reflect.ValueOf(&s).Elem())
	if _, end := dec.Token(); err == nil && (end != io.EOF || s == nil) {
		err = errors.New("want exactly one JSON object")
	}
	if err == nil && s.V <= LevelNewest {
		return s, nil
	}
	var v struct {
		V int `json:"v"`
	}
	if json.Unmarshal(b, &v) == nil && v.V > LevelNewest {
		return nil,
			fmt.Errorf("%w: snapshot has version %d, but this dyno supports at most %d", ErrNewer, v.V, LevelNewest)
	}
	return nil, fmt.Errorf("%w: snapshot: %w", ErrCorrupt, err)
}

// decodeImage decodes a snapshot written by encode. It fails with ErrNewer or ErrCorrupt.
func decodeImage(b []byte) (*Image, []appliedRequest, error) {
	s, err := readSnapshot(b)
	if err != nil {
		return nil, nil, err
	}
	m := emptyImage()
	m.Index, m.Cluster = s.Index, s.Cluster
	if s.Access != nil {
		if m.access, err = s.Access.Policy(); err != nil {
			return nil, nil, fmt.Errorf("%w: snapshot: %w", ErrCorrupt, err)
		}
	}
	m.nextGroup = s.NextGroup
	m.nextReplica = s.NextReplica
	m.nextProducer = s.NextProducer
	validCounters := m.nextGroup > ids.MetadataGroup && m.nextReplica != 0 && m.nextProducer >= 0
	if s.V != m.Level() || !validCounters || len(s.Remembered) > RememberedMax {
		return nil, nil, fmt.Errorf("%w: the snapshot's version or counters are out of range", ErrCorrupt)
	}
	m.brokers = make(map[ids.NodeID]*Broker, len(s.Brokers))
	for _, br := range s.Brokers {
		if br == nil || m.brokers[br.Node] != nil {
			return nil, nil, fmt.Errorf("%w: the snapshot has an empty or duplicate broker", ErrCorrupt)
		}
		m.brokers[br.Node] = br
	}
	m.configs = make(map[ids.NodeID]map[string]string, len(s.Configs))
	for _, c := range s.Configs {
		m.configs[c.Node] = c.Set
		m.bytes += configBytes("", c.Set)
	}
	d := draft{Image: m, base: emptyImage()}
	for _, g := range s.Groups {
		d.setGroupConfigs(g.Group, g.Set)
	}
	for _, t := range s.Topics {
		empty := t == nil || len(t.Partitions) == 0
		if empty || m.topics.get(t.ID) != nil || m.names.get(collisionKey(t.Name)) != nil {
			return nil, nil, fmt.Errorf("%w: the snapshot has an empty or duplicate topic", ErrCorrupt)
		}
		d.putTopic(t)
		m.partitions += len(t.Partitions)
	}
	return m, s.Remembered, nil
}
