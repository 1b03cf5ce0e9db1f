package admin

import (
	"context"

	"dyno/engine/ids"
)

// Lost is a request for a forced recovery, which lets the cluster continue without nodes that are permanently lost.
type Lost struct {
	Nodes  []ids.NodeID `json:"nodes"`
	DryRun bool         `json:"dry_run,omitempty"` // only report which data may be lost
}

// Loss describes the data that may be lost in a forced recovery. Acknowledged writes are stored on a majority, so a
// group that still has a majority loses nothing.
type Loss struct {
	Nodes    []ids.NodeID `json:"nodes"`
	Metadata bool         `json:"metadata"` // recent metadata changes (topics, configs, moves) may be lost
	Gone     Partitions   `json:"gone"`     // partitions that lose all replicas and restart empty
	Behind   Partitions   `json:"behind"`   // partitions that may lose their newest records
	Whole    int          `json:"whole"`    // number of partitions that lose replicas but no data
}

// Partitions holds a count of partitions and the names of the first few.
type Partitions struct {
	Count int      `json:"count"`
	First []string `json:"first"`
}

const namesMax = 10

// Add counts a partition, and also records the partition's name unless the list of names is full.
func (p *Partitions) Add(name string) {
	p.Count++
	if len(p.First) < namesMax {
		p.First = append(p.First, name)
	}
}

// Lose forwards a request for a forced recovery to the node with the most up-to-date metadata log.
func (c *Client) Lose(ctx context.Context, to ids.NodeID, r Lost) (Loss, error) {
	return call[Loss](ctx, c, to, "Lose", r)
}
