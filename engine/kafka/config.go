package kafka

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"time"

	"dyno/internal/access"
)

// Config configures Serve. A field left at zero gets the default that its comment gives in parentheses.
type Config struct {
	Listener net.Listener // required unless Endpoints is set; Serve owns and closes it
	Backend  Backend      // required
	Groups   Groups       // if nil, the consumer group APIs return errors
	TLS      *tls.Config  // if nil, the connections of Listener are plaintext
	Log      *slog.Logger // receives a line when the broker closes a connection; may be nil

	// Transactions may be nil, and the transaction APIs then return errors.
	Transactions Transactions
	// Endpoints lists further listeners, which Serve also owns and closes.
	Endpoints []Endpoint
	// Guard authenticates, authorizes and throttles the clients. If it is set, Backend must be an AccessBackend. By
	// default there are no users, ACLs or quotas.
	Guard *access.Guard
	// LoginTimeout is the time allowed for the TLS handshake and the login (10 s, or FrameTimeout if that is shorter).
	// SessionLifetime is how long a SASL login stays valid (connections.max.reauth.ms). By default it never expires.
	LoginTimeout, SessionLifetime time.Duration

	// FrameBytesMax limits the size of a Produce frame (socket.request.max.bytes, 100 MiB). PlainFrameBytesMax limits
	// the frames of other requests (2 MiB), because these requests use many times their frame size in memory once
	// decoded. JoinGroup and SyncGroup may be up to 16 MiB, because they carry the subscriptions and assignments of
	// large groups.
	FrameBytesMax, PlainFrameBytesMax int
	// SlabBytes is the size of a busy connection's read buffer (256 KiB).
	SlabBytes int
	// OnReadBuffer, if set, is told the size of each new read buffer. A batch that the log retains keeps its whole
	// buffer alive. OnReadBuffer must be safe for concurrent use.
	OnReadBuffer func(bytes int)
	// RequestPartitionsMax limits both the number of partitions and the number of topics in one Produce or Fetch
	// request (50,000).
	RequestPartitionsMax int
	// FetchBytesMax limits the size of one Fetch response (fetch.max.bytes, 55 MiB).
	FetchBytesMax int
	// FetchBrokerBytesMax limits the total size of Fetch responses across all connections (1 GiB). At this limit, a
	// Fetch waits up to its MaxWait for other responses to be sent. If the wait times out, the Fetch returns no
	// records. A single response may exceed the limit. The buffers of a response take at most twice its size.
	FetchBrokerBytesMax int64

	// InflightMax and InflightBytesMax limit the unanswered requests of one connection (256 requests, 64 MiB).
	// BrokerBytesMax limits the unanswered requests of all connections together (1 GiB). At a limit the server stops
	// reading from the connection until responses have been sent. A single request may exceed the byte limits.
	//
	// A frame larger than half of SlabBytes counts against the byte limits as soon as its size is known. A decoded
	// request counts as a multiple of its frame size. A Produce request counts until its appends complete, even if its
	// client has disconnected. The Produce requests for one partition may use about a quarter of BrokerBytesMax, for
	// one topic a third, and for all partitions with the same replicas a half.
	InflightMax                      int
	InflightBytesMax, BrokerBytesMax int64
	// PartialBytesMax limits the total size of large frames that have been only partly received (by default, half of
	// BrokerBytesMax). A frame is large if it exceeds half of SlabBytes. A client that sends a frame's length but not
	// its body can therefore delay only other large frames, and only until FrameTimeout.
	PartialBytesMax int64
	// Acks0BytesMax limits the total size of acks=0 requests whose appends have not completed (16 MiB). A single
	// request may exceed the limit. The limit must be well below the size of one partition's queue (32 MiB), because
	// all acks=0 clients might write to the same partition. TCP backpressure then slows these clients down before the
	// queue overflows. This matters because an acks=0 client gets no response for a rejected batch. Requests for
	// partitions that hold little of the limit may exceed it by about half, and so do not wait for a slow
	// partition.
	Acks0BytesMax  int64
	ConnectionsMax int // maximum number of open connections; any more are closed immediately (10,000)
	// DecodersMax limits the batches that are decompressed at a time, separately for Produce and for searches by
	// timestamp. The limit is never above GOMAXPROCS, which is also the default.
	DecodersMax int
	// UnsentBytesMax limits the bytes that the kernel buffers for one connection without being able to send them. These
	// buffers count against the memory limit of a container. The default is the kernel's limit.
	UnsentBytesMax int

	IdleTimeout  time.Duration // how long a connection may go without a request before it is closed (10 min)
	FrameTimeout time.Duration // time allowed for receiving a frame, from its first byte (30 s)
	// WriteTimeout is the time allowed for sending each step of a response, at most 1 MiB (30 s). The whole response
	// must be sent within four times WriteTimeout.
	WriteTimeout time.Duration
	// StallTimeout replaces WriteTimeout while requests of other clients wait for a memory budget (2 s).
	StallTimeout   time.Duration
	RequestTimeout time.Duration // time allowed for work that a request's own timeout does not limit (30 s)
	TimeoutMax     time.Duration // upper limit for the timeout that a request specifies (5 min)
	DrainTimeout   time.Duration // how long Close waits for pending responses (5 s)

	// NowMS returns the wall clock in milliseconds for LogAppendTime and timestamp checks (time.Now). It must be safe
	// for concurrent use.
	NowMS func() int64
}

// ErrConfig is wrapped by every error that Serve returns for an invalid Config.
var ErrConfig = errors.New("invalid kafka server config")

func (c *Config) setDefaults() {
	c.FrameBytesMax = cmp.Or(c.FrameBytesMax, 100<<20)
	c.PlainFrameBytesMax = cmp.Or(c.PlainFrameBytesMax, min(2<<20, c.FrameBytesMax))
	c.SlabBytes = cmp.Or(c.SlabBytes, 256<<10)
	c.RequestPartitionsMax = cmp.Or(c.RequestPartitionsMax, 50_000)
	c.FetchBytesMax = cmp.Or(c.FetchBytesMax, 55<<20)
	c.FetchBrokerBytesMax = cmp.Or(c.FetchBrokerBytesMax, 1<<30)
	c.InflightMax = cmp.Or(c.InflightMax, 256)
	c.InflightBytesMax = cmp.Or(c.InflightBytesMax, 64<<20)
	c.BrokerBytesMax = cmp.Or(c.BrokerBytesMax, 1<<30)
	c.PartialBytesMax = cmp.Or(c.PartialBytesMax, max(c.BrokerBytesMax/2, 1))
	c.Acks0BytesMax = cmp.Or(c.Acks0BytesMax, 16<<20)
	c.ConnectionsMax = cmp.Or(c.ConnectionsMax, 10_000)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 10*time.Minute)
	c.FrameTimeout = cmp.Or(c.FrameTimeout, 30*time.Second)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 30*time.Second)
	c.StallTimeout = cmp.Or(c.StallTimeout, 2*time.Second)
	c.DecodersMax = cmp.Or(c.DecodersMax, runtime.GOMAXPROCS(0))
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 30*time.Second)
	c.TimeoutMax = cmp.Or(c.TimeoutMax, 5*time.Minute)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 5*time.Second)
	c.LoginTimeout = cmp.Or(c.LoginTimeout, min(10*time.Second, c.FrameTimeout))
	c.Endpoints = slices.Clone(c.Endpoints)
	if c.Listener != nil {
		c.Endpoints = slices.Insert(c.Endpoints, 0, Endpoint{Name: DefaultListener, Listener: c.Listener, TLS: c.TLS})
	}
	if c.NowMS == nil {
		c.NowMS = func() int64 { return time.Now().UnixMilli() }
	}
}

func (c *Config) validate() error {
	_, hasAccess := c.Backend.(AccessBackend)
	switch {
	case len(c.Endpoints) == 0 || slices.ContainsFunc(c.Endpoints, func(e Endpoint) bool { return e.Listener == nil }):
		return fmt.Errorf("%w: Listener is nil", ErrConfig)
	case c.Backend == nil:
		return fmt.Errorf("%w: Backend is nil", ErrConfig)
	case c.Guard != nil && !hasAccess:
		return fmt.Errorf("%w: Guard is set, but Backend is not an AccessBackend", ErrConfig)
	case c.FrameBytesMax < 1<<10 || c.FrameBytesMax > 1<<30:
		return fmt.Errorf("%w: FrameBytesMax %d is not between 1 KiB and 1 GiB", ErrConfig, c.FrameBytesMax)
	case c.PlainFrameBytesMax < 1<<10 || c.PlainFrameBytesMax > c.FrameBytesMax:
		return fmt.Errorf("%w: PlainFrameBytesMax %d is not between 1 KiB and FrameBytesMax", ErrConfig,
			c.PlainFrameBytesMax)
	case c.SlabBytes < slabBytesMin:
		return fmt.Errorf("%w: SlabBytes %d is below the minimum of %d", ErrConfig, c.SlabBytes, slabBytesMin)
	case c.FetchBytesMax < 1 || c.FetchBytesMax > 1<<30:
		return fmt.Errorf("%w: FetchBytesMax %d is not between 1 byte and 1 GiB", ErrConfig, c.FetchBytesMax)
	case min(c.RequestPartitionsMax, c.InflightMax, c.ConnectionsMax, c.DecodersMax) < 1,
		min(c.InflightBytesMax, c.BrokerBytesMax, c.PartialBytesMax, c.Acks0BytesMax, c.FetchBrokerBytesMax) < 1,
		c.UnsentBytesMax < 0:
		return fmt.Errorf("%w: a limit is negative", ErrConfig)
	case min(c.IdleTimeout, c.FrameTimeout, c.WriteTimeout, c.RequestTimeout, c.TimeoutMax, c.DrainTimeout,
		c.StallTimeout, c.LoginTimeout, c.SessionLifetime) < 0:
		return fmt.Errorf("%w: a timeout is negative", ErrConfig)
	}
	return nil
}
