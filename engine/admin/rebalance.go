package admin

import "dyno/engine/ids"

// Rebalance asks the controller to balance replicas and leaders across the nodes.
type Rebalance struct {
	Empty  []ids.NodeID `json:"empty,omitempty"`   // nodes that must give up all their replicas
	DryRun bool         `json:"dry_run,omitempty"` // return the plan without carrying it out
	Join   []ids.NodeID `json:"join,omitempty"`    // a dry run plans as if these nodes had joined
	// FewerRacks allows moving all replicas off the nodes in Empty even if partitions then span fewer racks or sites.
	FewerRacks bool `json:"fewer_racks,omitempty"`
}

// Plan describes the moves of a rebalance.
type Plan struct {
	Moves    []PlannedMove `json:"moves"`    // the first PlanMovesMax moves
	Count    int           `json:"count"`    // total number of moves, including those omitted from Moves
	Replicas int           `json:"replicas"` // number of replicas that are copied to another node
	Bytes    int64         `json:"bytes"`    // total size of the copied replicas
	// Seconds is the minimum duration of the rebalance, given the nodes' send rate limit. It is 0 without such a limit.
	Seconds float64       `json:"seconds"`
	Nodes   []PlannedNode `json:"nodes"`
}

// PlanMovesMax is the maximum number of moves that are listed in Plan.Moves.
const PlanMovesMax = 1000

// PlannedMove assigns a partition to other nodes, or changes its preferred leader.
type PlannedMove struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      []ids.NodeID  `json:"from"` // the current nodes, with the preferred leader first
	To        []ids.NodeID  `json:"to"`
	Bytes     int64         `json:"bytes"` // size of one replica
}

// PlannedNode describes what one node holds before and after a rebalance.
type PlannedNode struct {
	Node   ids.NodeID `json:"node"`
	Before Holding    `json:"before"`
	After  Holding    `json:"after"`
}

// Holding counts the replicas, the preferred leaderships and the bytes on one node.
type Holding struct {
	Replicas int   `json:"replicas"`
	Leaders  int   `json:"leaders"` // number of partitions whose preferred leader is this node
	Bytes    int64 `json:"bytes"`
}

// Sizes lists the sizes of the replicas on a node.
type Sizes struct {
	Topics []TopicSizes `json:"topics"`
	Free   int64        `json:"free"` // free disk space in bytes; negative if unknown
	// ProducerPercent is how much of its budget for producers the node uses.
	ProducerPercent int64 `json:"producer_percent,omitempty"`
	// TopicProducerPercents is the result of partition.ProducerBudget.TopicPercents. Older nodes do not set it.
	TopicProducerPercents map[ids.TopicID]int64 `json:"topic_producer_percents,omitempty"`
}

// TopicSizes lists the sizes of one topic's replicas on a node.
type TopicSizes struct {
	Topic ids.TopicID `json:"topic"`
	Bytes []int64     `json:"bytes"` // indexed by partition; 0 if the node has no replica
	// Starts holds the log start offsets, indexed like Bytes. A leader includes the deletions that it is replicating. A
	// node with an older dyno omits them.
	Starts []ids.Offset `json:"starts,omitempty"`
}
