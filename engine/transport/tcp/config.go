package tcp

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Config configures New. A zero field selects the default, which is given in parentheses.
type Config struct {
	Node      ids.NodeID // required
	ClusterID string     // required, at most 255 bytes; peers of another cluster are refused
	// Listener is required, and Close closes it. If Listener or Dial return wrapped connections, the wrappers must
	// expose the underlying connection through NetConn; otherwise keep-alive is not configured.
	Listener net.Listener
	// Addr returns the address of a node. It is called before each connection attempt and must not block. Required.
	Addr func(ids.NodeID) (addr string, ok bool)
	// Dial opens a connection and must return when ctx is done. The default is a plain net.Dialer.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// QueueBytesMax bounds the bytes queued for one peer on one lane (traffic class), measured by transport.Size (64
	// MiB). A single message may exceed the limit. A message without data counts as 64 bytes, although it occupies 176
	// bytes of memory.
	QueueBytesMax int64
	// FrameBytesMax is the largest frame accepted from a peer (64 MiB; from 128 KiB to 256 MiB). The peer learns this
	// limit in the handshake and drops any message that would need a larger frame.
	FrameBytesMax int
	// LargeSnapshots raises that limit to transport.SnapshotBytesMax on the lane for snapshots. The handshake cannot
	// announce more than 256 MiB, so that value stands for the larger limit if this field is set.
	LargeSnapshots bool
	// ConnectionsMax bounds the accepted connections, including those still in the handshake (4096). Further
	// connections are closed immediately.
	ConnectionsMax int

	// HandshakeTimeout bounds a whole connection attempt, including dialling (2 s). On the accepting side, it bounds
	// the time until the peer's handshake message has been read.
	HandshakeTimeout time.Duration
	// ReconnectMin and ReconnectMax bound the exponential backoff between connection attempts (50 ms, 1 s). Jitter
	// shortens each backoff by up to half.
	ReconnectMin, ReconnectMax time.Duration
	// WriteTimeout is how long a write of up to 2 MiB may block, and how long sent data may stay unacknowledged (5 s).
	// If it expires, the connection is closed.
	WriteTimeout time.Duration
	// KeepAlive is how long a connection may be idle before TCP sends keep-alive probes (10 s). Three probes are sent,
	// KeepAlive/3 apart.
	KeepAlive time.Duration

	// Log receives refused connections, invalid frames and changes in the reachability of peers (slog.Default()). Each
	// event is logged once per change, or at most once a minute.
	Log *slog.Logger
}

const (
	clusterBytesMax  = 255
	frameBytesMaxMin = 128 << 10
	frameBytesMaxMax = 256 << 20
)

func (c *Config) setDefaults() {
	if c.Dial == nil {
		d := net.Dialer{KeepAlive: -1} // the tune function configures keep-alive later
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, 64<<20)
	c.FrameBytesMax = cmp.Or(c.FrameBytesMax, 64<<20)
	c.ConnectionsMax = cmp.Or(c.ConnectionsMax, 4096)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 2*time.Second)
	c.ReconnectMin = cmp.Or(c.ReconnectMin, 50*time.Millisecond)
	c.ReconnectMax = cmp.Or(c.ReconnectMax, time.Second)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 5*time.Second)
	c.KeepAlive = cmp.Or(c.KeepAlive, 10*time.Second)
	c.Log = cmp.Or(c.Log, slog.Default())
}

// frameMax returns the size of the largest frame that this node accepts on a lane.
func (c *Config) frameMax(lane transport.Lane) int {
	if c.LargeSnapshots && lane == transport.Snapshot {
		return transport.SnapshotBytesMax
	}
	return c.FrameBytesMax
}

func (c *Config) validate() error {
	switch {
	case c.Node <= 0:
		return fmt.Errorf("%w: node id %d is not positive", ErrConfig, c.Node)
	case c.ClusterID == "" || len(c.ClusterID) > clusterBytesMax:
		return fmt.Errorf("%w: cluster id %q must have 1 to %d bytes", ErrConfig, c.ClusterID, clusterBytesMax)
	case c.Listener == nil:
		return fmt.Errorf("%w: Listener is required", ErrConfig)
	case c.Addr == nil:
		return fmt.Errorf("%w: Addr is required", ErrConfig)
	case c.QueueBytesMax < 0 || c.ConnectionsMax < 0:
		return fmt.Errorf("%w: QueueBytesMax and ConnectionsMax must not be negative", ErrConfig)
	case c.FrameBytesMax < frameBytesMaxMin || c.FrameBytesMax > frameBytesMaxMax:
		return fmt.Errorf("%w: FrameBytesMax %d is not in [%d, %d]", ErrConfig, c.FrameBytesMax, frameBytesMaxMin,
			frameBytesMaxMax)
	case min(c.HandshakeTimeout, c.ReconnectMin, c.WriteTimeout, c.KeepAlive) < 0 || c.ReconnectMax < c.ReconnectMin:
		return fmt.Errorf("%w: durations must be positive, and ReconnectMin at most ReconnectMax", ErrConfig)
	}
	return nil
}
