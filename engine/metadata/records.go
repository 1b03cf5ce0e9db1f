package metadata

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"dyno/engine/ids"
)

// Limits on the contents of one record.
const (
	RecordBytesMax   = 1 << 20 // bytes of one encoded record
	PartitionsMax    = 10_000  // partitions of one topic
	ReplicasMax      = 15      // replicas of one partition
	ISRChangesMax    = 5_000   // partitions in one SetISR
	ProducerBlockMax = 1 << 20 // producer ids allocated at once
	textBytesMax     = 1024    // bytes of an address, rack, cluster id or config value
)

// RequestID identifies one metadata change, so that a retry is not applied twice. The zero value is invalid.
type RequestID [16]byte

// String returns the id as 32 hex digits.
func (id RequestID) String() string { return hex.EncodeToString(id[:]) }

// MarshalText implements encoding.TextMarshaler.
func (id RequestID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *RequestID) UnmarshalText(b []byte) error {
	if len(b) != 2*len(id) {
		return fmt.Errorf("%w: request id must be 32 hex digits", ErrInvalidRecord)
	}
	_, err := hex.Decode(id[:], b)
	return err
}

// Record is one change of the metadata. Only types of this package implement it.
type Record interface {
	kind() string
	// check validates the record without looking at the state. Its rules are part of the record version: an entry that
	// violates them cannot be decoded.
	check() error
	// apply applies the record to the draft image d. If it returns an error code, d is unchanged.
	apply(d *draft, atMS int64) outcome
}

// tableChecker is implemented by records that contain configs, which must be validated against the config keys that
// this build knows. That check runs only before the record enters the log.
type tableChecker interface{ checkTable() error }

func validate(r Record) error {
	if err := r.check(); err != nil {
		return err
	}
	if t, ok := r.(tableChecker); ok {
		return t.checkTable()
	}
	return nil
}

// Replica identifies one member of a Raft group by its replica id and its node.
type Replica struct {
	Node ids.NodeID    `json:"node"`
	ID   ids.ReplicaID `json:"replica"`
}

// ClusterCreated is the first record in the metadata log. It holds the cluster id and the members of the metadata
// group. A second such record for the same cluster changes nothing.
type ClusterCreated struct {
	ClusterID string    `json:"cluster_id"`
	Format    int       `json:"format"`
	Replicas  []Replica `json:"replicas"`
}

// RegisterBroker records that a node is up at these addresses (host:port). It replaces an older registration and
// unfences the node. Incarnation changes each time the node starts.
type RegisterBroker struct {
	Node        ids.NodeID `json:"node"`
	Kafka       string     `json:"kafka"`
	Raft        string     `json:"raft"`
	Admin       string     `json:"admin"`
	Rack        string     `json:"rack,omitempty"`
	Incarnation uint64     `json:"incarnation"`
	// Directory is the id generated when the node's data directory was formatted. A node that registers with a
	// different id than before has lost its Raft votes and its log.
	Directory string `json:"directory,omitempty"`
}

// FenceBroker fences a node: it receives no new replicas or leaderships, and is hidden from clients. The record is
// refused if the node has since registered with another incarnation.
type FenceBroker struct {
	Node        ids.NodeID `json:"node"`
	Incarnation uint64     `json:"incarnation"`
	// Drain is set by a node that is about to stop. The node receives no new replicas or leaderships, but stays visible
	// to clients for the partitions that it leads.
	Drain bool `json:"drain,omitempty"`
}

// CreateTopic creates a topic. Partitions lists the nodes of each partition, the preferred leader first. Apply
// allocates the group and replica ids.
type CreateTopic struct {
	Name       string            `json:"name"`
	ID         ids.TopicID       `json:"id"`
	Partitions [][]ids.NodeID    `json:"partitions"`
	Configs    map[string]string `json:"configs,omitempty"`
}

// DeleteTopic removes a topic with its partitions and configs.
type DeleteTopic struct {
	ID ids.TopicID `json:"id"`
}

// AddPartitions appends partitions to a topic, which must currently have exactly From partitions.
type AddPartitions struct {
	ID         ids.TopicID    `json:"id"`
	From       ids.Partition  `json:"from"`
	Partitions [][]ids.NodeID `json:"partitions"`
}

// SetTopicConfigs sets and deletes configs of a topic; see ResolveOps.
type SetTopicConfigs struct {
	ID     ids.TopicID       `json:"id"`
	Set    map[string]string `json:"set,omitempty"`
	Delete []string          `json:"delete,omitempty"`
}

// SetBrokerConfigs sets and deletes dynamic configs of one node, or of all nodes if Node is 0.
type SetBrokerConfigs struct {
	Node   ids.NodeID        `json:"node"`
	Set    map[string]string `json:"set,omitempty"`
	Delete []string          `json:"delete,omitempty"`
}

// AllocateProducerIDs allocates a block of producer ids for a node to hand out. Result.FirstProducer is the first id of
// the block. No id is allocated twice.
type AllocateProducerIDs struct {
	Node  ids.NodeID `json:"node"`
	Count int64      `json:"count"`
}

// SetISR is a node's report that it leads the listed partitions. The report includes each partition's in-sync replicas.
// A report from an older term is ignored.
type SetISR struct {
	Node       ids.NodeID     `json:"node"` // the leader of all listed partitions
	Partitions []PartitionISR `json:"partitions"`
}

// PartitionISR is the entry for one partition in a SetISR record.
type PartitionISR struct {
	Topic     ids.TopicID   `json:"topic"`
	Partition ids.Partition `json:"partition"`
	Term      ids.Term      `json:"term"`
	ISR       []ids.NodeID  `json:"isr"` // in-sync nodes in ascending order, including the leader
}

// Reassign sets the target nodes of partitions, the preferred leader first, and allocates ids for the joining replicas.
// Each partition's leader performs the move and completes it with Reassigned. An empty list of nodes cancels the move
// in progress.
type Reassign struct {
	Partitions []PartitionNodes `json:"partitions"`
}

// PartitionNodes names one partition and its target nodes in a Reassign or Reassigned record.
type PartitionNodes struct {
	Topic     ids.TopicID   `json:"topic"`
	Partition ids.Partition `json:"partition"`
	Nodes     []ids.NodeID  `json:"nodes,omitempty"`
}

// Reassigned completes a move: the members of the partition's group are now the replicas on Nodes. The record is
// ignored unless Nodes is still the target and Move is the index of the entry that set the target.
type Reassigned struct {
	Move ids.LogIndex `json:"move"`
	PartitionNodes
}

func (*ClusterCreated) kind() string      { return "cluster_created" }
func (*RegisterBroker) kind() string      { return "register_broker" }
func (*FenceBroker) kind() string         { return "fence_broker" }
func (*CreateTopic) kind() string         { return "create_topic" }
func (*DeleteTopic) kind() string         { return "delete_topic" }
func (*AddPartitions) kind() string       { return "add_partitions" }
func (*SetTopicConfigs) kind() string     { return "set_topic_configs" }
func (*SetBrokerConfigs) kind() string    { return "set_broker_configs" }
func (*AllocateProducerIDs) kind() string { return "allocate_producer_ids" }
func (*SetISR) kind() string              { return "set_isr" }
func (*Reassign) kind() string            { return "reassign" }
func (*Reassigned) kind() string          { return "reassigned" }
func (*Readmit) kind() string             { return "readmit" }

// newRecord returns an empty record of the given kind, or nil if the kind is unknown.
func newRecord(kind string) Record {
	switch kind {
	case "cluster_created":
		return new(ClusterCreated)
	case "register_broker":
		return new(RegisterBroker)
	case "fence_broker":
		return new(FenceBroker)
	case "create_topic":
		return new(CreateTopic)
	case "delete_topic":
		return new(DeleteTopic)
	case "add_partitions":
		return new(AddPartitions)
	case "set_topic_configs":
		return new(SetTopicConfigs)
	case "set_broker_configs":
		return new(SetBrokerConfigs)
	case "allocate_producer_ids":
		return new(AllocateProducerIDs)
	case "set_isr":
		return new(SetISR)
	case "reassign":
		return new(Reassign)
	case "reassigned":
		return new(Reassigned)
	case "reassigned_many":
		return new(ReassignedMany)
	case "readmit":
		return new(Readmit)
	case "set_group_configs":
		return new(SetGroupConfigs)
	case "add_node":
		return new(AddNode)
	case "node_removed":
		return new(NodeRemoved)
	case "nodes_lost":
		return new(NodesLost)
	case "empty":
		return new(Empty)
	case "rebalanced":
		return new(Rebalanced)
	case "remove_node":
		return new(RemoveNode)
	case "change_access":
		return new(ChangeAccess)
	case "set_listeners":
		return new(SetListeners)
	case "raise_level":
		return new(RaiseLevel)
	}
	return nil
}

// envelope is the format of a record in the log. It is JSON, so that a dump of the log can be read without this
// package.
type envelope struct {
	V    int             `json:"v"`
	ID   RequestID       `json:"id"`
	AtMS int64           `json:"at_ms"`
	Type string          `json:"type"`
	Body json.RawMessage `json:"body"`
}

// Encode returns the log entry for a record. atMS is the proposer's wall clock time in milliseconds. It fails with
// ErrTooLarge or ErrInvalidRecord.
func Encode(id RequestID, atMS int64, r Record) ([]byte, error) {
	if id == (RequestID{}) {
		return nil, fmt.Errorf("%w: no request id", ErrInvalidRecord)
	}
	body, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", r.kind(), err)
	}
	b, err := json.Marshal(envelope{V: levelOf(r), ID: id, AtMS: atMS, Type: r.kind(), Body: body})
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", r.kind(), err)
	}
	if len(b) > RecordBytesMax {
		return nil, fmt.Errorf("%w: %s has %d bytes, but the limit is %d", ErrTooLarge, r.kind(), len(b),
			RecordBytesMax)
	}
	return b, nil
}

// Decode decodes an entry written by Encode. It does not retain b. It fails with ErrNewer for a version or type that
// this build does not know, with ErrTooLarge, or otherwise with ErrCorrupt.
func Decode(b []byte) (id RequestID, atMS int64, r Record, err error) {
	var e envelope
	if len(b) > RecordBytesMax {
		return id, 0, nil, fmt.Errorf("%w: the record has %d bytes", ErrTooLarge, len(b))
	}
	// Decode only the version first, because a newer envelope may have other fields.
	var v struct {
		V int `json:"v"`
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return id, 0, nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if v.V > LevelNewest {
		return id, 0, nil,
			fmt.Errorf("%w: record has version %d, but this dyno supports at most %d", ErrNewer, v.V, LevelNewest)
	}
	if err := decodeStrict(b, &e); err != nil {
		return id, 0, nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if e.ID == (RequestID{}) {
		return id, 0, nil, fmt.Errorf("%w: no request id", ErrCorrupt)
	}
	if r = newRecord(e.Type); r == nil {
		return id, 0, nil, fmt.Errorf("%w: record type %q is unknown", ErrNewer, e.Type)
	}
	if err := decodeStrict(e.Body, r); err != nil {
		return id, 0, nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, e.Type, err)
	}
	if err := r.check(); err != nil {
		return id, 0, nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, e.Type, err)
	}
	if e.V != levelOf(r) {
		return id, 0, nil, fmt.Errorf("%w: %s has version %d, want %d", ErrCorrupt, e.Type, e.V, levelOf(r))
	}
	return e.ID, e.AtMS, r, nil
}

var errTrailing = errors.New("more than one JSON value")

// decodeStrict decodes exactly one JSON value, and rejects unknown fields and trailing data. Replicas would diverge if
// this build silently dropped a field.
func decodeStrict(b []byte, into any) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return err
	}
	if _, err := dec.Token(); err != io.EOF {
		return errTrailing
	}
	return nil
}
