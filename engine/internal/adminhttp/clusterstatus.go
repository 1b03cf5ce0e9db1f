package adminhttp

import (
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
)

// ClusterStatus is the response of GET /cluster: the cluster as this node sees it.
type ClusterStatus struct {
	ID         string            `json:"id"`
	Seen       ids.NodeID        `json:"seen_by"`
	Controller ids.NodeID        `json:"controller"` // 0 if unknown
	Level      int               `json:"level"`
	Upgrade    string            `json:"upgrade,omitempty"` // instructions for raising the cluster level
	Brokers    []BrokerStatus    `json:"brokers"`
	Partitions []PartitionLayout `json:"partitions"`
	// Gossip is the member list that this node has learned by probing the other nodes. It may differ from Brokers,
	// which comes from the metadata.
	Gossip []gossip.Member `json:"gossip,omitempty"`
	// Stale means that this node knows no controller, so Brokers and Partitions may be out of date.
	Stale bool `json:"stale"`
	// Health is set only by `dyno cluster status`, because it takes a request to every node.
	Health *diagnosis.Health `json:"health,omitempty"`
}

// BrokerStatus describes one node of the cluster.
type BrokerStatus struct {
	Node  ids.NodeID `json:"node"`
	State string     `json:"state"` // serving, draining, emptied, fenced, or added (not started yet)
	Kafka string     `json:"kafka"`
	Raft  string     `json:"raft"`
	Admin string     `json:"admin"`
	Rack  string     `json:"rack,omitempty"`
	Leads int        `json:"leads"` // the number of partitions that the node leads
	Holds int        `json:"holds"` // the number of replicas on the node
}

// PartitionLayout lists the nodes of one partition. Replicas has the preferred leader first. Offline lists the replicas
// whose node is fenced or unknown.
type PartitionLayout struct {
	Topic     string          `json:"topic"`
	Partition ids.Partition   `json:"partition"`
	Leader    ids.NodeID      `json:"leader"` // 0 if unknown
	Epoch     ids.LeaderEpoch `json:"epoch"`
	Replicas  []ids.NodeID    `json:"replicas"`
	ISR       []ids.NodeID    `json:"isr"`
	Offline   []ids.NodeID    `json:"offline,omitempty"`
	Adding    []ids.NodeID    `json:"adding,omitempty"`
	Removing  []ids.NodeID    `json:"removing,omitempty"`
}

// ClusterStatus returns this node's current view of the cluster.
func (n *Parts) ClusterStatus() ClusterStatus {
	img := n.Meta.Image()
	s := ClusterStatus{ID: n.Dir.ClusterID, Seen: n.Dir.Node, Controller: n.Meta.Controller(), Level: img.Level(),
		Upgrade: img.Upgrade(), Partitions: []PartitionLayout{}}
	s.Stale = s.Controller == 0
	if n.Peers != nil {
		s.Gossip = n.Peers.Gossip.Members()
	}
	at := map[ids.NodeID]*BrokerStatus{}
	for _, b := range img.Brokers() {
		s.Brokers = append(s.Brokers, BrokerStatus{
			Node: b.Node, State: diagnosis.BrokerState(b), Kafka: b.Kafka, Raft: b.Raft, Admin: b.Admin, Rack: b.Rack,
		})
	}
	for _, b := range img.Expected() {
		s.Brokers = append(s.Brokers, BrokerStatus{Node: b.Node, State: diagnosis.StateAdded})
	}
	for i := range s.Brokers {
		at[s.Brokers[i].Node] = &s.Brokers[i]
	}
	for _, t := range img.Topics() {
		view := n.Backend.View(t, false)
		for i := range view.Partitions {
			v := &view.Partitions[i]
			s.Partitions = append(s.Partitions, PartitionLayout{
				Topic: t.Name, Partition: ids.Partition(i), Leader: v.Leader, Epoch: v.Epoch,
				Replicas: v.Replicas, ISR: v.ISR, Offline: v.Offline, Adding: v.Adding, Removing: v.Removing,
			})
			if b := at[v.Leader]; b != nil {
				b.Leads++
			}
			for _, r := range v.Replicas {
				if b := at[r]; b != nil {
					b.Holds++
				}
			}
		}
	}
	return s
}
