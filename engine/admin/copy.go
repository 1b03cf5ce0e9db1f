package admin

import (
	"context"

	"dyno/engine/ids"
)

// Copier is implemented by a Node that serves copies of its entries to a node whose own entries are damaged.
type Copier interface {
	Copy(ctx context.Context, r Copy) (Copied, error)
}

// Copy is a request for the entries [From, To) of a Raft group's log. The responder need not be the leader, and its
// replica need not be running.
type Copy struct {
	Cluster   string        `json:"cluster"`
	Group     ids.GroupID   `json:"group"`
	Topic     ids.TopicID   `json:"topic"`
	Partition ids.Partition `json:"partition"`
	From      ids.LogIndex  `json:"from"`
	To        ids.LogIndex  `json:"to"`
	// Checkpoint asks for the fields Start, State and StateAt instead of entries.
	Checkpoint bool `json:"checkpoint,omitempty"`
}

// Copied is the response to a Copy request.
type Copied struct {
	// Entries is a prefix of the requested entries. Each entry has passed its checksum on the responder.
	Entries []Entry `json:"entries,omitempty"`
	// Damaged is the number of consecutive entries, starting at From, that the responder holds only in damaged form.
	Damaged int `json:"damaged,omitempty"`
	// Term is the term of the responder's entry at index From, intact or not. It is 0 if the term is unknown.
	Term ids.Term `json:"term,omitempty"`
	// Committed is an index up to which the responder's entries are committed, and CommittedTerm is that entry's term.
	Committed     ids.LogIndex `json:"committed,omitempty"`
	CommittedTerm ids.Term     `json:"committed_term,omitempty"`
	// Deleted is the last entry that the responder has deleted through retention or a snapshot.
	Deleted ids.LogIndex `json:"deleted,omitempty"`
	Leads   bool         `json:"leads,omitempty"`

	Start   *Position    `json:"start,omitempty"` // the position before the first entry; nil if it is unknown
	State   []byte       `json:"state,omitempty"` // the state of the partition, or a snapshot of the metadata
	StateAt ids.LogIndex `json:"state_at,omitempty"`

	Sum uint32 `json:"sum"` // CRC32C of the entries' data and of State, which protects these bytes in transit
}

// Copy fetches entries from a node that has a replica of the group.
func (c *Client) Copy(ctx context.Context, to ids.NodeID, r Copy) (Copied, error) {
	return call[Copied](ctx, c, to, "Copy", r)
}

// serveCopy passes a Copy request to n, if n is a Copier.
func serveCopy(n Node, ctx context.Context, r Copy) (Copied, error) {
	if copier, ok := n.(Copier); ok {
		return copier.Copy(ctx, r)
	}
	return Copied{}, &Error{Kind: Failed, Text: "the node does not serve copies"}
}
