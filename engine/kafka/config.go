package kafka

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"
)

// Config configures Serve. A zero field selects its default, which is given in parentheses.
type Config struct {
	Listener net.Listener // required; Serve owns and closes it
	Backend  Backend      // required
	Groups   Groups       // if nil, the consumer group APIs return errors
	TLS      *tls.Config  // if nil, connections are plaintext
	Log      *slog.Logger // logs why connections were closed; may be nil

	// FrameBytesMax limits the size of a Produce frame (socket.request.max.bytes, 100 MiB). PlainFrameBytesMax limits
	// other requests (2 MiB), which take many times their size once decoded. JoinGroup and SyncGroup may be up to 16
	// MiB, because they carry the subscriptions and assignments of large groups.
	FrameBytesMax, PlainFrameBytesMax int
	// SlabBytes is the size of a busy connection's read buffer (256 KiB).
	SlabBytes int
	// RequestPartitionsMax limits the number of partitions, and of topics, in one Produce or Fetch (50,000).
	RequestPartitionsMax int
	// FetchBytesMax limits the size of one Fetch response (fetch.max.bytes, 55 MiB).
	FetchBytesMax int
	// FetchBrokerBytesMax limits the total size of Fetch responses across all connections (1 GiB). A Fetch waits for
	// this budget as long as it would wait for data, and then returns no records. A single response may exceed the
	// limit.
	FetchBrokerBytesMax int64

	// InflightMax and InflightBytesMax limit the unanswered requests of one connection (256 requests, 64 MiB).
	// BrokerBytesMax limits those of all connections together (1 GiB). At a limit the server stops reading from the
	// connection until responses have been sent. A single request may exceed the byte limits.
	//
	// A frame larger than half of SlabBytes counts as soon as its size is known. A decoded request counts as a multiple
	// of its frame size. A Produce counts until its appends complete, even if its client is gone.
	InflightMax                      int
	InflightBytesMax, BrokerBytesMax int64
	// PartialBytesMax limits the total size of partly received frames that are larger than half of SlabBytes (half of
	// BrokerBytesMax). A client that announces a frame and does not send it can thus delay only other large frames, and
	// for at most FrameTimeout.
	PartialBytesMax int64
	// Acks0BytesMax limits the total size of acks=0 requests whose appends have not completed (16 MiB). A single
	// request may exceed it. These clients never see an error, so TCP backpressure must slow them well before a
	// partition's queue (32 MiB) rejects batches, even if they all write to one partition.
	Acks0BytesMax  int64
	ConnectionsMax int // further connections are closed immediately (10,000)

	IdleTimeout    time.Duration // closes a connection that sends no request for this long (10 min)
	FrameTimeout   time.Duration // time to receive a frame after its first byte (30 s)
	WriteTimeout   time.Duration // time to send each MiB of a response; the whole may take four times as long (30 s)
	RequestTimeout time.Duration // for requests that carry no timeout (30 s)
	TimeoutMax     time.Duration // upper limit for a client's timeout (5 min)
	DrainTimeout   time.Duration // how long Close waits for pending responses (5 s)

	// NowMS returns the wall clock in milliseconds for LogAppendTime and timestamp checks (time.Now). It must be safe
	// for concurrent use.
	NowMS func() int64
}

// ErrConfig is wrapped by every error that Serve returns for an invalid Config.
var ErrConfig = errors.New("invalid kafka server config")

func (c *Config) setDefaults() {
	def(&c.FrameBytesMax, 100<<20)
	def(&c.PlainFrameBytesMax, min(2<<20, c.FrameBytesMax))
	def(&c.SlabBytes, 256<<10)
	def(&c.RequestPartitionsMax, 50_000)
	def(&c.FetchBytesMax, 55<<20)
	def(&c.FetchBrokerBytesMax, 1<<30)
	def(&c.InflightMax, 256)
	def(&c.InflightBytesMax, 64<<20)
	def(&c.BrokerBytesMax, 1<<30)
	def(&c.PartialBytesMax, max(c.BrokerBytesMax/2, 1))
	def(&c.Acks0BytesMax, 16<<20)
	def(&c.ConnectionsMax, 10_000)
	def(&c.IdleTimeout, 10*time.Minute)
	def(&c.FrameTimeout, 30*time.Second)
	def(&c.WriteTimeout, 30*time.Second)
	def(&c.RequestTimeout, 30*time.Second)
	def(&c.TimeoutMax, 5*time.Minute)
	def(&c.DrainTimeout, 5*time.Second)
	if c.NowMS == nil {
		c.NowMS = func() int64 { return time.Now().UnixMilli() }
	}
}

func def[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

func (c *Config) validate() error {
	switch {
	case c.Listener == nil:
		return fmt.Errorf("%w: Listener is nil", ErrConfig)
	case c.Backend == nil:
		return fmt.Errorf("%w: Backend is nil", ErrConfig)
	case c.FrameBytesMax < 1<<10 || c.FrameBytesMax > 1<<30:
		return fmt.Errorf("%w: FrameBytesMax %d is not between 1 KiB and 1 GiB", ErrConfig, c.FrameBytesMax)
	case c.PlainFrameBytesMax < 1<<10 || c.PlainFrameBytesMax > c.FrameBytesMax:
		return fmt.Errorf("%w: PlainFrameBytesMax %d is not between 1 KiB and FrameBytesMax", ErrConfig,
			c.PlainFrameBytesMax)
	case c.SlabBytes < slabBytesMin:
		return fmt.Errorf("%w: SlabBytes %d is below %d", ErrConfig, c.SlabBytes, slabBytesMin)
	case c.FetchBytesMax < 1 || c.FetchBytesMax > 1<<30:
		return fmt.Errorf("%w: FetchBytesMax %d is not between 1 byte and 1 GiB", ErrConfig, c.FetchBytesMax)
	case c.RequestPartitionsMax < 1 || c.InflightMax < 1 || c.InflightBytesMax < 1 ||
		c.BrokerBytesMax < 1 || c.PartialBytesMax < 1 || c.Acks0BytesMax < 1 || c.FetchBrokerBytesMax < 1 ||
		c.ConnectionsMax < 1:
		return fmt.Errorf("%w: a limit is negative", ErrConfig)
	case c.IdleTimeout < 0 || c.FrameTimeout < 0 || c.WriteTimeout < 0 || c.RequestTimeout < 0 ||
		c.TimeoutMax < 0 || c.DrainTimeout < 0:
		return fmt.Errorf("%w: a timeout is negative", ErrConfig)
	}
	return nil
}
