package admin

import (
	"context"

	"dyno/engine/ids"
)

// Outline is a request for everything in a replica's files except the record batches, starting at offset From. The
// caller reads the batches in the offset range [From, To) from its backup.
type Outline struct {
	Group ids.GroupID `json:"group"`
	From  ids.Offset  `json:"from"`
	To    ids.Offset  `json:"to"`
}

// Outlined is the response to an Outline request. Its fields correspond to the fields of store.Outline.
type Outlined struct {
	After  Position `json:"after"`
	Last   Position `json:"last"`
	Others []Entry  `json:"others"`
	State  []byte   `json:"state"`
	Sample []byte   `json:"sample,omitempty"` // the header of the last batch that begins before To
}

// Position identifies an entry of a partition's log.
type Position struct {
	Index ids.LogIndex `json:"index"`
	Term  ids.Term     `json:"term"`
	End   ids.Offset   `json:"end"`
}

// Entry is an entry of a partition's log that is not a record batch.
type Entry struct {
	Index ids.LogIndex `json:"index"`
	Term  ids.Term     `json:"term"`
	Type  uint8        `json:"type,omitempty"`
	Data  []byte       `json:"data,omitempty"`
}

// Outline fetches everything in a partition's log except the record batches from a node that has a replica.
func (c *Client) Outline(ctx context.Context, to ids.NodeID, r Outline) (Outlined, error) {
	return call[Outlined](ctx, c, to, "Outline", r)
}
