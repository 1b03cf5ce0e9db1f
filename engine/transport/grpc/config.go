package grpctransport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Config configures a Transport. A zero field selects the default, which is given in parentheses.
type Config struct {
	Node      ids.NodeID // required
	ClusterID string     // must be equal on both sides of a stream
	// Addr returns the address of a node. It is called before every connection attempt, from several goroutines, and
	// must not block. Required.
	Addr func(ids.NodeID) (addr string, ok bool)
	// Dial opens a connection. The default is a plain net.Dialer. With TLS, Dial must complete the TLS handshake,
	// because gRPC adds no TLS of its own. Dial must return when ctx is done.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// QueueBytesMax bounds the bytes that are queued for one peer on one lane (traffic class) and that gRPC has not
	// taken yet. Sizes are measured by transport.Size, and the default is transport.QueueBytesMax. An empty queue
	// accepts one message of any size.
	QueueBytesMax int64
	// MessageBytesMax is the largest gRPC message that is sent or accepted (64 MiB). One Raft message needs the size of
	// its data, plus 160 bytes, plus 40 bytes per entry.
	MessageBytesMax int
	// FrameBytes is the target size of a gRPC message (256 KiB). A larger Raft message gets a gRPC message of its own.
	FrameBytes int
	// WindowBytes is the flow-control window of a stream: how much the receiver buffers in addition to the message
	// being read (4 MiB).
	WindowBytes int
	// StreamsMax bounds the number of distinct (node, traffic class) pairs that have ever opened a stream to this node
	// (4096).
	StreamsMax int

	DialTimeout            time.Duration // bounds connecting plus the handshake (3 s)
	BackoffMin, BackoffMax time.Duration // backoff between attempts, with jitter (20 ms, 1 s)
	// PingEvery and PingTimeout detect a peer that vanished without closing its connection. A ping is sent after
	// PingEvery without traffic (10 s) and must be answered within PingTimeout (3 s). gRPC pings at most every 10 s.
	PingEvery, PingTimeout time.Duration

	// Stock makes the transport send envelopes in the standard gRPC way, as Protocol Buffers messages marshalled by
	// raftpb's generated code. It is meant for experiments. A receiver accepts both formats.
	Stock bool
	Log   *slog.Logger // default: discard
}

func (c *Config) setDefaults() {
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, transport.QueueBytesMax)
	c.MessageBytesMax = cmp.Or(c.MessageBytesMax, 64<<20)
	c.FrameBytes = cmp.Or(c.FrameBytes, 256<<10)
	c.WindowBytes = cmp.Or(c.WindowBytes, 4<<20)
	c.StreamsMax = cmp.Or(c.StreamsMax, 4096)
	c.DialTimeout = cmp.Or(c.DialTimeout, 3*time.Second)
	c.BackoffMin = cmp.Or(c.BackoffMin, 20*time.Millisecond)
	c.BackoffMax = cmp.Or(c.BackoffMax, time.Second)
	c.PingEvery = cmp.Or(c.PingEvery, 10*time.Second)
	c.PingTimeout = cmp.Or(c.PingTimeout, 3*time.Second)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
}

func (c *Config) validate() error {
	switch {
	case c.Node <= 0:
		return fmt.Errorf("node id %d is invalid", c.Node)
	case c.Addr == nil:
		return errors.New("missing Config.Addr")
	case c.QueueBytesMax < 1:
		return fmt.Errorf("invalid QueueBytesMax %d: must be positive", c.QueueBytesMax)
	case c.MessageBytesMax < 1<<10 || c.MessageBytesMax > transport.SnapshotBytesMax:
		return fmt.Errorf("invalid MessageBytesMax %d: must be at least 1 KiB and below 2 GiB", c.MessageBytesMax)
	case c.FrameBytes < 1 || c.StreamsMax < 1:
		return fmt.Errorf("invalid FrameBytes %d or StreamsMax %d: both must be positive", c.FrameBytes, c.StreamsMax)
	case c.WindowBytes < 64<<10 || c.WindowBytes > 1<<30:
		return fmt.Errorf("invalid WindowBytes %d: must be from 64 KiB to 1 GiB", c.WindowBytes)
	case c.DialTimeout <= 0 || c.PingEvery <= 0 || c.PingTimeout <= 0:
		return fmt.Errorf("invalid DialTimeout %v, PingEvery %v or PingTimeout %v: all must be positive", c.DialTimeout,
			c.PingEvery, c.PingTimeout)
	case c.BackoffMin <= 0 || c.BackoffMax < c.BackoffMin:
		return fmt.Errorf("invalid backoff from %v to %v: want 0 < BackoffMin <= BackoffMax", c.BackoffMin,
			c.BackoffMax)
	}
	return nil
}
