package metadata

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"dyno/engine/ids"
)

// topicNameMax is Kafka's limit (org.apache.kafka.common.internals.Topic): a file name of 255 bytes minus the room for
// "-" and a partition number.
const topicNameMax = 249

// CheckTopicName applies Kafka's rules for topic names: 1 to 249 characters of [a-zA-Z0-9._-], and not "." or "..". It
// fails with ErrInvalidTopic.
func CheckTopicName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: the name is empty", ErrInvalidTopic)
	case name == "." || name == "..":
		return fmt.Errorf("%w: %q is a reserved directory name", ErrInvalidTopic, name)
	case len(name) > topicNameMax:
		return fmt.Errorf("%w: the name has %d characters, but the limit is %d", ErrInvalidTopic, len(name),
			topicNameMax)
	}
	for i := 0; i < len(name); i++ {
		switch c := name[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case c == '.', c == '_', c == '-':
		default:
			return fmt.Errorf("%w: %q: only letters, digits, '.', '_' and '-' are allowed", ErrInvalidTopic, name)
		}
	}
	return nil
}

// collisionKey returns the same key for topic names that Kafka does not allow to coexist. They collide because metric
// names replace '.' with '_'.
func collisionKey(name string) string { return strings.ReplaceAll(name, ".", "_") }

// firstReplicaMax bounds the replica ids in ClusterCreated, so that the id counter, which starts above them, cannot
// overflow.
const firstReplicaMax = 1 << 32

func checkText(what, s string, min int) error {
	if len(s) < min || len(s) > textBytesMax {
		return fmt.Errorf("%w: %s has %d bytes, want %d to %d", ErrInvalidRecord, what, len(s), min, textBytesMax)
	}
	return nil
}

func checkAddr(what, addr string) error {
	if err := checkText(what+" address", addr, 0); err != nil {
		return err
	}
	if _, port, found := strings.CutLast(addr, ":"); !found || !isPort(port) {
		return fmt.Errorf("%w: %s address %q: want host:port", ErrInvalidRecord, what, addr)
	}
	return nil
}

// isPort reports whether s is a decimal port number. Port 0 is allowed, because tests bind to it.
func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && strconv.FormatUint(n, 10) == s
}

func checkNode(n ids.NodeID) error {
	if n <= 0 {
		return fmt.Errorf("%w: node id %d is not positive", ErrInvalidRecord, n)
	}
	return nil
}

// checkAssignment requires at least one partition, and the same number of distinct nodes in every partition.
func checkAssignment(parts [][]ids.NodeID) error {
	if len(parts) < 1 || len(parts) > PartitionsMax {
		return fmt.Errorf("%w: got %d, want 1 to %d", ErrInvalidCount, len(parts), PartitionsMax)
	}
	rf := len(parts[0])
	if rf < 1 || rf > ReplicasMax {
		return fmt.Errorf("%w: partition 0 has %d replicas, want 1 to %d", ErrInvalidReplicas, rf, ReplicasMax)
	}
	for p, nodes := range parts {
		if len(nodes) != rf {
			return fmt.Errorf("%w: partition %d has %d replicas, but partition 0 has %d", ErrInvalidReplicas, p,
				len(nodes), rf)
		}
		for i, n := range nodes {
			if n <= 0 {
				return fmt.Errorf("%w: partition %d: node id %d is not positive", ErrInvalidReplicas, p, n)
			}
			if slices.Contains(nodes[:i], n) {
				return fmt.Errorf("%w: partition %d lists node %d twice", ErrInvalidReplicas, p, n)
			}
		}
	}
	return nil
}

// checkChange validates a config change against a table of known config keys. The "set" map holds the new values, and
// del lists the keys to delete. A deleted key need not be in the table, because a newer build may have set it.
func checkChange(table []Key, set map[string]string, del []string) error {
	for _, k := range slices.Sorted(maps.Keys(set)) {
		if err := checkValue(table, k, set[k]); err != nil {
			return err
		}
	}
	for _, k := range del {
		if _, both := set[k]; both {
			return fmt.Errorf("%w: %q is both set and deleted", ErrInvalidConfig, k)
		}
	}
	return nil
}

func (r *ClusterCreated) check() error {
	if err := checkText("cluster id", r.ClusterID, 1); err != nil {
		return err
	}
	if r.Format < 1 || len(r.Replicas) < 1 || len(r.Replicas) > ReplicasMax {
		return fmt.Errorf("%w: cluster format %d or replica count %d is out of range", ErrInvalidRecord, r.Format,
			len(r.Replicas))
	}
	for i, a := range r.Replicas {
		if a.Node <= 0 || a.ID == 0 || a.ID > firstReplicaMax {
			return fmt.Errorf("%w: replica id %d or node id %d is out of range", ErrInvalidRecord, a.ID, a.Node)
		}
		for _, b := range r.Replicas[:i] {
			if a.Node == b.Node || a.ID == b.ID {
				return fmt.Errorf("%w: replica %d on node %d repeats a node or replica id", ErrInvalidRecord, a.ID,
					a.Node)
			}
		}
	}
	return nil
}

func (r *RegisterBroker) check() error {
	if err := checkNode(r.Node); err != nil {
		return err
	}
	for _, a := range []struct{ what, addr string }{{"kafka", r.Kafka}, {"raft", r.Raft}, {"admin", r.Admin}} {
		if err := checkAddr(a.what, a.addr); err != nil {
			return err
		}
	}
	if err := checkText("directory", r.Directory, 0); err != nil {
		return err
	}
	return checkText("rack", r.Rack, 0)
}

func (r *FenceBroker) check() error { return checkNode(r.Node) }

func (r *CreateTopic) check() error {
	if err := CheckTopicName(r.Name); err != nil {
		return err
	}
	if r.ID == (ids.TopicID{}) {
		return fmt.Errorf("%w: topic %q has no id", ErrInvalidRecord, r.Name)
	}
	return checkAssignment(r.Partitions)
}

func (r *CreateTopic) checkTable() error { return checkChange(topicKeys, r.Configs, nil) }

func (r *DeleteTopic) check() error { return nil }

func (r *AddPartitions) check() error {
	if err := checkAssignment(r.Partitions); err != nil {
		return err
	}
	if r.From < 1 || int(r.From)+len(r.Partitions) > PartitionsMax {
		return fmt.Errorf("%w: cannot extend %d partitions by %d: want 1 to %d in total", ErrInvalidCount, r.From,
			len(r.Partitions), PartitionsMax)
	}
	return nil
}

func (r *SetTopicConfigs) check() error { return nil }

func (r *SetTopicConfigs) checkTable() error { return checkChange(topicKeys, r.Set, r.Delete) }

func (r *SetBrokerConfigs) check() error {
	if r.Node == 0 {
		return nil
	}
	return checkNode(r.Node)
}

func (r *SetBrokerConfigs) checkTable() error {
	if err := checkChange(brokerKeys, r.Set, r.Delete); err != nil {
		return err
	}
	for _, k := range slices.Sorted(maps.Keys(r.Set)) {
		if find(brokerKeys, k).ReadOnly {
			return fmt.Errorf("%w: %q can only be set in the node's configuration file", ErrInvalidConfig, k)
		}
	}
	return nil
}

func (r *AllocateProducerIDs) check() error {
	if err := checkNode(r.Node); err != nil {
		return err
	}
	if r.Count < 1 || r.Count > ProducerBlockMax {
		return fmt.Errorf("%w: %d producer ids were requested, want 1 to %d", ErrInvalidRecord, r.Count,
			ProducerBlockMax)
	}
	return nil
}

func (r *SetISR) check() error {
	if err := checkNode(r.Node); err != nil {
		return err
	}
	if n := len(r.Partitions); n < 1 || n > ISRChangesMax {
		return fmt.Errorf("%w: ISR update for %d partitions, want 1 to %d", ErrInvalidRecord, n, ISRChangesMax)
	}
	for i := range r.Partitions {
		p := &r.Partitions[i]
		if p.Partition < 0 || p.Term == 0 || !validISR(p.ISR, r.Node) {
			return fmt.Errorf("%w: invalid ISR update: ISR %v, partition %d, term %d", ErrInvalidRecord, p.ISR,
				p.Partition, p.Term)
		}
	}
	return nil
}

// validISR reports whether an ISR contains its leader, is sorted, and has no duplicates.
func validISR(isr []ids.NodeID, leader ids.NodeID) bool {
	return slices.Contains(isr, leader) && slices.IsSorted(isr) && len(slices.Compact(slices.Clone(isr))) == len(isr)
}

func (r *Reassign) check() error {
	if n := len(r.Partitions); n < 1 || n > PartitionsMax {
		return fmt.Errorf("%w: reassignment of %d partitions, want 1 to %d", ErrInvalidRecord, n, PartitionsMax)
	}
	for i := range r.Partitions {
		p := &r.Partitions[i]
		if p.Partition < 0 {
			return fmt.Errorf("%w: partition %d is negative", ErrInvalidRecord, p.Partition)
		}
		if len(p.Nodes) == 0 {
			continue
		}
		if err := checkAssignment([][]ids.NodeID{p.Nodes}); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reassigned) check() error {
	if r.Partition < 0 {
		return fmt.Errorf("%w: partition %d is negative", ErrInvalidRecord, r.Partition)
	}
	return checkAssignment([][]ids.NodeID{r.Nodes})
}
