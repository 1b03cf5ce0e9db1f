package admin

import (
	"context"
	"encoding/json"

	"dyno/engine/ids"
)

// Transactor is implemented by a Node that takes part in transactions. The nodes' transaction coordinators define the
// format of the request and of the response. Nodes send such requests only from cluster level 8 on.
type Transactor interface {
	Transact(ctx context.Context, request json.RawMessage) (response any, err error)
}

// Transact sends a request about a transaction to another node, and decodes the response into the last argument.
func (c *Client) Transact(ctx context.Context, to ids.NodeID, request, response any) error {
	body, err := call[json.RawMessage](ctx, c, to, "Transact", request)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

// serveTransact passes a request to n, if n is a Transactor.
func serveTransact(n Node, ctx context.Context, request json.RawMessage) (any, error) {
	if transactor, ok := n.(Transactor); ok {
		return transactor.Transact(ctx, request)
	}
	return nil, &Error{Kind: Failed, Text: "the node does not serve transactions"}
}
