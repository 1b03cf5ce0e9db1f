package admin

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"dyno/engine/ids"
)

const (
	// relayHeader names the node to which the receiver of a call must pass the call on. It has one value for each time
	// that the call is relayed.
	relayHeader = "dyno-relay-to"
	relaysMax   = 3
)

// relayer is a Node that passes calls on to other nodes.
type relayer interface{ RelayClient() *Client }

// route returns the node to which a call must be sent, and the context for that call. The last argument says how often
// the call has been relayed so far.
func (c *Client) route(ctx context.Context, to ids.NodeID, relays int) (context.Context, ids.NodeID) {
	if c.cfg.Via == nil || relays >= relaysMax {
		return ctx, to
	}
	via := c.cfg.Via(to)
	if via == 0 {
		return ctx, to
	}
	for range relays + 1 {
		ctx = metadata.AppendToOutgoingContext(ctx, relayHeader, strconv.Itoa(int(to)))
	}
	return ctx, via
}

// relay passes a call on, and returns the response unchanged.
func relay(
	ctx context.Context, n Node, header []string, name string, in *wrapperspb.BytesValue,
) (*wrapperspb.BytesValue, error) {
	to, err := strconv.ParseInt(header[0], 10, 32)
	r, ok := n.(relayer)
	if err != nil || !ok {
		return nil, status.Errorf(codes.InvalidArgument, "cannot relay %s to node %q", name, header[0])
	}
	ctx, next := r.RelayClient().route(ctx, ids.NodeID(to), len(header))
	out, err := r.RelayClient().invoke(ctx, next, name, in)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "relay to node %d: %v", next, err)
	}
	return out, nil
}
