package grpctransport

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"dyno/engine/transport"
)

// Each codec has its own name, which is sent as the content subtype of a call. The server selects the codec by this
// name, so other services on the same server keep their own codec.
const (
	packedName = "dyno-raft"
	stockName  = "dyno-raft-proto"
)

// gRPC allows codecs to be registered only during init. The codecs are stateless.
func init() {
	encoding.RegisterCodecV2(packed{})
	encoding.RegisterCodecV2(defaultCodec{})
}

// outgoing wraps a batch of Raft messages for gRPC's SendMsg. The batch slice may be reused once SendMsg returns. The
// data that the messages point to must stay unchanged until gRPC has written it.
type outgoing struct {
	batch  []transport.Envelope
	packer packer
	bytes  int // size of the gRPC message; valid after SendMsg returns
}

// incoming receives a batch of Raft messages from gRPC's RecvMsg. The batch is valid until the next RecvMsg.
type incoming struct {
	unpacker
	bytes int
	err   error // the decoding error, which RecvMsg returns only as text
}

// packed is the codec that passes entry data to gRPC without copying it; see pack.go.
type packed struct{}

func (packed) Name() string { return packedName }

func (packed) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(*outgoing)
	if !ok {
		return nil, fmt.Errorf("BUG: cannot marshal %T with codec %s", v, packedName)
	}
	bufs := out.packer.pack(out.batch)
	out.bytes = bufs.Len()
	return bufs, nil
}

func (packed) Unmarshal(data mem.BufferSlice, v any) error {
	in, ok := v.(*incoming)
	if !ok {
		return fmt.Errorf("BUG: cannot unmarshal into %T with codec %s", v, packedName)
	}
	in.bytes = data.Len()
	in.err = in.unpack(data)
	return in.err
}

// defaultCodec encodes as gRPC's standard protobuf codec would; see stock.go.
type defaultCodec struct{}

func (defaultCodec) Name() string { return stockName }

func (defaultCodec) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(*outgoing)
	if !ok {
		return nil, fmt.Errorf("BUG: cannot marshal %T with codec %s", v, stockName)
	}
	bufs, err := marshalStock(out.batch)
	out.bytes = bufs.Len()
	return bufs, err
}

func (defaultCodec) Unmarshal(data mem.BufferSlice, v any) error {
	in, ok := v.(*incoming)
	if !ok {
		return fmt.Errorf("BUG: cannot unmarshal into %T with codec %s", v, stockName)
	}
	in.bytes = data.Len()
	in.batch, in.err = unmarshalStock(in.batch[:0], data)
	return in.err
}
