package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// version is the version of the handshake and of both message formats.
const version = 1

// The handshake uses gRPC metadata. The client identifies itself in the request headers, and the server in the response
// headers. The trailer gives the reason for a refusal. A key that ends in -bin may have a binary value.
const (
	keyVersion = "dyno-version"
	keyCluster = "dyno-cluster-bin"
	keyFrom    = "dyno-from"
	keyTo      = "dyno-to"
	keyLane    = "dyno-lane"
	keyRefused = "dyno-refused"
)

// hello is the handshake message, which both sides send.
type hello struct {
	cluster  string
	from, to ids.NodeID
	lane     transport.Lane
}

func (h hello) metadata() metadata.MD {
	return metadata.Pairs(
		keyVersion, strconv.Itoa(version), keyCluster, h.cluster,
		keyFrom, strconv.Itoa(int(h.from)), keyTo, strconv.Itoa(int(h.to)), keyLane, strconv.Itoa(int(h.lane)),
	)
}

// readHello parses the other side's handshake message, and fails with ErrVersion if it is invalid. It checks the
// version first, because another version might use other keys.
func readHello(md metadata.MD) (h hello, err error) {
	if v := first(md, keyVersion); v != strconv.Itoa(version) {
		return h, fmt.Errorf("%w: this node has version %q, but the peer has %q", ErrVersion, strconv.Itoa(version), v)
	}
	number := func(key string, bits int) int64 {
		n, e := strconv.ParseInt(first(md, key), 10, bits)
		if e != nil || n < 0 {
			err = fmt.Errorf("%w: invalid %s %q", ErrVersion, key, first(md, key))
		}
		return n
	}
	h.cluster = first(md, keyCluster)
	h.from, h.to = ids.NodeID(number(keyFrom, 32)), ids.NodeID(number(keyTo, 32))
	h.lane = transport.Lane(number(keyLane, 8))
	if err != nil {
		return h, err
	}
	if h.from < 1 || h.to < 1 || h.lane >= transport.Lanes {
		return h, fmt.Errorf("%w: invalid hello from node %d to node %d on lane %v", ErrVersion, h.from, h.to, h.lane)
	}
	return h, nil
}

func first(md metadata.MD, key string) string {
	if v := md[key]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// accept checks a client's handshake message. It fails with ErrForeignCluster or ErrWrongNode.
func (h hello) accept(cluster string, node ids.NodeID) error {
	if h.cluster != cluster {
		return fmt.Errorf("%w: this node has cluster id %q, but the peer has %q", ErrForeignCluster, cluster, h.cluster)
	}
	if h.to != node {
		return fmt.Errorf("%w: this is node %d, but the caller wants node %d", ErrWrongNode, node, h.to)
	}
	return nil
}

// checkAnswer checks the server's reply to the handshake message h. It fails with ErrForeignCluster or ErrWrongNode.
func (h hello) checkAnswer(got hello) error {
	if got.cluster != h.cluster {
		return fmt.Errorf("%w: this node has cluster id %q, but the peer has %q", ErrForeignCluster, h.cluster,
			got.cluster)
	}
	if got.from != h.to || got.to != h.from || got.lane != h.lane {
		return fmt.Errorf("%w: called node %d on lane %v, but node %d answered on lane %v", ErrWrongNode, h.to, h.lane,
			got.from, got.lane)
	}
	return nil
}

// refusals maps each kind of refusal, as named in the trailer, to its error and gRPC status code.
var refusals = map[string]struct {
	err  error
	code codes.Code
}{
	"cluster":  {ErrForeignCluster, codes.PermissionDenied},
	"node":     {ErrWrongNode, codes.FailedPrecondition},
	"version":  {ErrVersion, codes.Unimplemented},
	"other":    {ErrOtherTransport, codes.FailedPrecondition},
	"streams":  {ErrStreamLimit, codes.ResourceExhausted},
	"replaced": {ErrReplaced, codes.Aborted},
}

// refusal converts the error that ends a stream into a trailer and a gRPC status.
func refusal(err error) (metadata.MD, error) {
	for kind, r := range refusals {
		if errors.Is(err, r.err) {
			return metadata.Pairs(keyRefused, kind), status.Error(r.code, err.Error())
		}
	}
	switch {
	case err == nil:
		return nil, nil
	case errors.Is(err, context.Canceled):
		return nil, status.Error(codes.Canceled, err.Error())
	}
	return nil, status.Error(codes.Unavailable, err.Error())
}

// readRefusal returns the error that a refusal in the trailer stands for. If the trailer has no refusal, it returns
// err.
func readRefusal(trailer metadata.MD, err error) error {
	if r, ok := refusals[first(trailer, keyRefused)]; ok {
		return fmt.Errorf("%w: the peer reported: %s", r.err, status.Convert(err).Message())
	}
	return err
}

// Refuse registers a service on s that rejects every gRPC transport with ErrOtherTransport. A node that uses a
// different Raft transport must call Refuse before its server starts serving.
func Refuse(s *grpc.Server) {
	s.RegisterService(&grpc.ServiceDesc{ServiceName: serviceName, HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{{
		StreamName: streamDesc.StreamName, ClientStreams: true, ServerStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			trailer, err := refusal(ErrOtherTransport)
			stream.SetTrailer(trailer)
			return err
		},
	}}}, nil)
}
