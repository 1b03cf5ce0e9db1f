package admin

import (
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Node handles the requests of other nodes. Its methods are called concurrently, and ctx is done when the caller
// cancels or times out. An error that is not an *Error reaches the caller with Kind Failed.
type Node interface {
	Hello(ctx context.Context, h Hello) (Welcome, error)
	Rejoin(ctx context.Context, r Rejoin) (Rejoined, error)
	Change(ctx context.Context, c Change) (Changed, error)
	Elect(ctx context.Context, e Elect) error
	Rebalance(ctx context.Context, r Rebalance) (Plan, error)
	Sizes(ctx context.Context) (Sizes, error)
	Lose(ctx context.Context, r Lost) (Loss, error)
	Outline(ctx context.Context, r Outline) (Outlined, error)
}

const service = "dyno.Admin"

// reply is the wire format of a response. It holds either a body or an error.
type reply struct {
	Body  json.RawMessage `json:"body,omitempty"`
	Error *Error          `json:"error,omitempty"`
}

// Register registers the admin gRPC service on s, with n as its request handler.
func Register(s *grpc.Server, n Node) {
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: service,
		HandlerType: (*Node)(nil),
		Methods: append(reportMethods(n),
			method("Hello", Node.Hello),
			method("Rejoin", Node.Rejoin),
			method("Change", Node.Change),
			method("Elect", func(n Node, ctx context.Context, e Elect) (struct{}, error) {
				return struct{}{}, n.Elect(ctx, e)
			}),
			method("Rebalance", Node.Rebalance),
			method("Lose", Node.Lose),
			method("Outline", Node.Outline),
			method("Copy", serveCopy),
			method("Transact", serveTransact),
			method("Sizes", func(n Node, ctx context.Context, _ struct{}) (Sizes, error) { return n.Sizes(ctx) }),
		),
	}, n)
}

// method wraps f in a unary gRPC method with JSON bodies.
func method[Req, Res any](name string, f func(Node, context.Context, Req) (Res, error)) grpc.MethodDesc {
	return grpc.MethodDesc{
		MethodName: name,
		Handler: func(srv any, ctx context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			var in wrapperspb.BytesValue
			if err := dec(&in); err != nil {
				return nil, err
			}
			if to := metadata.ValueFromIncomingContext(ctx, relayHeader); len(to) > 0 {
				return relay(ctx, srv.(Node), to, name, &in)
			}
			var req Req
			if err := json.Unmarshal(in.Value, &req); err != nil {
				return nil, status.Errorf(codes.InvalidArgument, "decode %s request: %v", name, err)
			}
			res, err := f(srv.(Node), ctx, req)
			return encodeReply(res, err)
		},
	}
}

func encodeReply(res any, err error) (*wrapperspb.BytesValue, error) {
	var r reply
	if err != nil {
		var adminErr *Error
		if !errors.As(err, &adminErr) {
			adminErr = &Error{Kind: Failed, Text: err.Error()}
		}
		r.Error = adminErr
	} else if r.Body, err = json.Marshal(res); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	b, err := json.Marshal(r)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return wrapperspb.Bytes(b), nil
}
