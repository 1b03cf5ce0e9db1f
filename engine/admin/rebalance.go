package admin

import "dyno/engine/ids"

// Rebalance asks the controller to even out the cluster.
type Rebalance struct {
	Empty  []ids.NodeID `json:"empty,omitempty"`   // nodes that are to hold nothing afterwards
	DryRun bool         `json:"dry_run,omitempty"` // only tell the plan
	Join   []ids.NodeID `json:"join,omitempty"`    // with DryRun: as if these nodes were there
	// FewerRacks lets nodes be emptied although partitions are on fewer racks or sites afterwards.
	FewerRacks bool `json:"fewer_racks,omitempty"`
}

// Plan is what a rebalance moves.
type Plan struct {
	Moves    []PlannedMove `json:"moves"`    // PlanMovesMax of them at most
	Count    int           `json:"count"`    // all
	Replicas int           `json:"replicas"` // that are copied to another node
	Bytes    int64         `json:"bytes"`    // of these
	Seconds  float64       `json:"seconds"`  // that it takes at the least, by the limit of what a node sends; 0: none is set
	Nodes    []PlannedNode `json:"nodes"`
}

// PlanMovesMax bounds the moves that a Plan lists.
const PlanMovesMax = 1000

// PlannedMove is one partition that gets other nodes, or another preferred leader.
type PlannedMove struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      []ids.NodeID  `json:"from"` // the preferred leader first
	To        []ids.NodeID  `json:"to"`
	Bytes     int64         `json:"bytes"` // of one replica
}

// PlannedNode is what a node holds before and after.
type PlannedNode struct {
	Node   ids.NodeID `json:"node"`
	Before Holding    `json:"before"`
	After  Holding    `json:"after"`
}

// Holding is what one node has.
type Holding struct {
	Replicas int   `json:"replicas"`
	Leaders  int   `json:"leaders"` // preferred ones
	Bytes    int64 `json:"bytes"`
}

// Sizes are the bytes of the replicas on a node: by partition, 0 where it has none.
type Sizes struct {
	Topics []TopicSizes `json:"topics"`
	Free   int64        `json:"free"` // bytes on the disk; below 0: unknown
}

// TopicSizes are those of one topic.
type TopicSizes struct {
	Topic ids.TopicID `json:"topic"`
	Bytes []int64     `json:"bytes"`
}
