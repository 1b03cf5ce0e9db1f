package admin

import "dyno/engine/ids"

// Rebalance asks the controller to balance replicas and leaders across the nodes.
type Rebalance struct {
	Empty  []ids.NodeID `json:"empty,omitempty"`   // nodes that must give up all their replicas
	DryRun bool         `json:"dry_run,omitempty"` // only return the plan
	Join   []ids.NodeID `json:"join,omitempty"`    // a dry run plans as if these nodes had joined
	// FewerRacks allows the nodes in Empty to be emptied even if partitions then span fewer racks or sites.
	FewerRacks bool `json:"fewer_racks,omitempty"`
}

// Plan describes the moves of a rebalance.
type Plan struct {
	Moves    []PlannedMove `json:"moves"`    // at most PlanMovesMax
	Count    int           `json:"count"`    // total number of moves, listed or not
	Replicas int           `json:"replicas"` // number of replicas that are copied to another node
	Bytes    int64         `json:"bytes"`    // total size of the copied replicas
	// Seconds is the shortest possible duration under the nodes' send rate limit. It is 0 if there is no limit.
	Seconds float64       `json:"seconds"`
	Nodes   []PlannedNode `json:"nodes"`
}

// PlanMovesMax bounds the moves that a Plan lists.
const PlanMovesMax = 1000

// PlannedMove assigns a partition to other nodes, or changes its preferred leader.
type PlannedMove struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      []ids.NodeID  `json:"from"` // the preferred leader first
	To        []ids.NodeID  `json:"to"`
	Bytes     int64         `json:"bytes"` // size of one replica
}

// PlannedNode is a node's load before and after the rebalance.
type PlannedNode struct {
	Node   ids.NodeID `json:"node"`
	Before Holding    `json:"before"`
	After  Holding    `json:"after"`
}

// Holding is the load of one node.
type Holding struct {
	Replicas int   `json:"replicas"`
	Leaders  int   `json:"leaders"` // number of partitions whose preferred leader is this node
	Bytes    int64 `json:"bytes"`
}

// Sizes lists the sizes of the replicas on a node.
type Sizes struct {
	Topics []TopicSizes `json:"topics"`
	Free   int64        `json:"free"` // free disk space in bytes; negative if unknown
}

// TopicSizes lists the sizes of one topic's replicas on a node.
type TopicSizes struct {
	Topic ids.TopicID `json:"topic"`
	Bytes []int64     `json:"bytes"` // indexed by partition; 0 if the node has no replica
}
