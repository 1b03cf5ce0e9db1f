// Package dialtarget tells a dial function which node its caller expects at an address. The transports, gossip and the
// admin client take dial functions that receive only a context and an address, so the node travels in the context.
package dialtarget

import (
	"context"

	"dyno/engine/ids"
)

type key struct{}

// With returns a context for dialling the given node.
func With(ctx context.Context, node ids.NodeID) context.Context {
	return context.WithValue(ctx, key{}, node)
}

// Of returns the node that is dialled, or 0 if the caller accepts any node.
func Of(ctx context.Context) ids.NodeID {
	node, _ := ctx.Value(key{}).(ids.NodeID)
	return node
}
