package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/timeseries"
	"dyno/loadgen/internal/client"
)

// Acks is how many brokers must have a record before it counts as acknowledged.
type Acks int8

// The zero value is AcksAll, idempotent.
const (
	AcksAll Acks = iota
	AcksLeader
	AcksNone
)

// ParseAcks reads all, -1, 1 or 0.
func ParseAcks(s string) (Acks, error) {
	switch s {
	case "all", "-1":
		return AcksAll, nil
	case "1":
		return AcksLeader, nil
	case "0":
		return AcksNone, nil
	}
	return 0, usage("acks %q: want all, 1 or 0", s)
}

// String is the flag's spelling.
func (a Acks) String() string { return [...]string{"all", "1", "0"}[a] }

// Limits of the generator, by name.
const (
	producersMax       = 1024
	closedLoopMax      = 10_000
	recordBytesMax     = 16 << 20
	saturatingBytesMax = 4 << 20 // bytes a saturating producer buffers unless told otherwise
	slotBytes          = 256     // of a slot beside its value, about
	bufferedMax        = 1 << 30 // bytes the slots of all producers may take
	slotsMax           = 1 << 16 // records one producer may have buffered, whatever their size

	retryEveryMin = 10 * time.Millisecond // franz-go's own
)

// Config is everything a run needs; the zero value of a field is its default. With neither Rate nor ClosedLoop the run saturates.
type Config struct {
	Brokers []string // host:port; required
	Topic   string   // default dyno-load
	// Create makes the topic if it is missing, with Partitions (default 8) and RF (default 1).
	Create bool
	// Delete removes the topic after the run, where Create made it.
	Delete     bool
	Partitions int
	RF         int

	Acks       Acks
	Rate       float64 // records/s over all producers; open loop
	ClosedLoop int     // clients, each with a connection and one record in flight

	Profile   Profile       // arrivals of the open loop
	Duration  time.Duration // timed window; default 30 s unless Records is given
	Records   int64         // end the timed window after this many records instead
	Warmup    time.Duration // before the timed window
	Producers int           // default 2; ignored by the closed loop
	Consumers int           // live consumers
	Seed      uint64        // default 1

	Workload    Workload
	Linger      time.Duration
	Compression string // none (default), gzip, snappy, lz4, zstd
	Inflight    int    // produce requests per connection; default 5; fixed at 5 where the producer is idempotent

	// Spread is how many bytes of records without a key go to one partition before the next; default StickyBytes. With 1 every
	// record goes to the next.
	Spread int
	// RetryEvery is how soon the client tries again what failed, and asks anew who leads; default franz-go's own, which are
	// 250 ms growing to 2.5 s, and 5 s. A run that measures how long a cluster is away wants it short.
	RetryEvery time.Duration

	TLS  TLSConfig
	SASL SASLConfig

	// Verify reads every record back after the window.
	Verify bool
	// VerifyLive verifies with consumers that follow the producers during the run, so that retention may be active. It
	// implies Verify. The Consumers do the verifying; if there are none, one consumer verifies with large fetches, which
	// cost less CPU, and measures no latency.
	VerifyLive bool

	// UntilSteady ends the timed window as soon as throughput and latency have been level for SteadyFor. Duration is
	// then the longest window, by default 10 min.
	UntilSteady bool
	// SteadyFor is at least 15 s. The default is 60 s, or half of Duration if that is less.
	SteadyFor time.Duration

	// System, if set, is loaded instead of Kafka. Brokers then only say where it runs; nothing that is Kafka's own has a meaning, and the
	// generator is not probed.
	System System
	// Pending is how many records one producer may have without an answer; default as many as BufferedBytesMax holds.
	Pending int

	// BufferedBytesMax bounds the records one producer holds, waiting or in flight; default 32 MiB in the open loop (a stall
	// must not stop the schedule) and 4 MiB when saturating (more only adds waiting time), less where many producers would take
	// more than 1 GiB.
	BufferedBytesMax int
	// DeliveryTimeout bounds the life of a record in the client; default 60 s. An idempotent record in flight outlives it.
	DeliveryTimeout time.Duration
	// DrainTimeout bounds the wait for answers, and for live consumers, after the window; default 30 s.
	DrainTimeout time.Duration
	// ConnectTimeout bounds reaching the cluster and waiting for leaders; default 10 s.
	ConnectTimeout time.Duration
	// ProbeDuration is the length of the null-sink probe before the run; default 1 s, with over 1,000 clients 1 ms each, negative skips it.
	ProbeDuration time.Duration
	// Capacity, if positive, is the generator's capacity in records/s from an earlier probe of the same shape; skips the probe.
	Capacity float64

	// Acked, if set, is told of every acknowledged record and how long its answer took since it was handed to the client. It is
	// called as the answer comes, by one goroutine at a time for each producer, and must not block.
	Acked func(partition int32, service time.Duration)

	// Marked, if set, is called as the timed window begins, and once all is answered.
	Marked func()

	// Progress, if set, is called about once a second from the run's collector goroutine; it must not block.
	Progress func(Progress)
}

// System is what Config.System has a run load instead of Kafka. A partition of it is whatever keeps records in an order of its own; their
// offsets count from 0. Nobody else writes to it.
type System interface {
	// Prepare makes the partitions and returns when each takes records.
	Prepare(ctx context.Context, partitions int) error
	// Connect makes the client of one producer. It sends to the partition, and to every further one that is a multiple of the number of
	// producers away.
	Connect(ctx context.Context, producer, partition int) (Sender, error)
	// Ends is the offset behind the last record of each partition. It is asked for before the first record and after the last answer.
	Ends(ctx context.Context) ([]int64, error)
	// Read calls take with every record below ends: by one goroutine at a time, and in order within a partition.
	Read(ctx context.Context, ends []int64, take func(*kgo.Record)) error
	// Violation says what of the system's promises a run has found broken; empty if nothing.
	Violation(r *Result) string
	Close()
}

// Sender is the client of one producer: a *kgo.Client is one.
type Sender interface {
	// TryProduce sends a record without waiting. promise is called once, by one goroutine at a time, with the record's offset filled in or
	// with an error: ErrRefused where the record was certainly not kept.
	TryProduce(ctx context.Context, r *kgo.Record, promise func(*kgo.Record, error))
	// Flush waits for the answers to all that was sent.
	Flush(ctx context.Context) error
	// Close gives up what has no answer yet. Idempotent.
	Close()
}

// Sentinels a caller may test with errors.Is.
var (
	// ErrUsage: the configuration or a workload file is wrong; nothing was sent.
	ErrUsage = errors.New("usage")
	// ErrUnreachable: no broker answered, or the topic could not be used.
	ErrUnreachable = client.ErrUnreachable
	// ErrRefused: an answer said that the record is not kept. It is for the clients of a System.
	ErrRefused = errors.New("refused")
	// ErrNothingAcked: records were sent and not one was acknowledged.
	ErrNothingAcked = errors.New("no record was acknowledged")
	// ErrIncomplete: not every record up to the end offsets could be read.
	ErrIncomplete = errors.New("reading incomplete")
	// ErrInterrupted: the context ended before the window did; the result covers what was sent until then.
	ErrInterrupted = errors.New("interrupted before the end of the window")
)

// usage is an ErrUsage that says what is wrong.
func usage(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...))
}

func (c *Config) setDefaults() {
	c.Topic = cmp.Or(c.Topic, "dyno-load")
	c.Partitions = cmp.Or(c.Partitions, 8)
	c.RF = cmp.Or(c.RF, 1)
	if c.UntilSteady && c.Records == 0 {
		c.Duration = cmp.Or(c.Duration, untilSteadyDefault)
		c.SteadyFor = cmp.Or(c.SteadyFor, max(min(steadyForDefault, c.Duration/2), timeseries.SteadyMin))
	}
	c.Verify = c.Verify || c.VerifyLive
	if c.Records == 0 {
		c.Duration = cmp.Or(c.Duration, 30*time.Second)
	}
	c.Producers = cmp.Or(c.Producers, 2)
	if c.ClosedLoop > 0 {
		c.Producers = c.ClosedLoop
	}
	c.Seed = cmp.Or(c.Seed, 1)
	c.Compression = cmp.Or(c.Compression, "none")
	c.Inflight = cmp.Or(c.Inflight, 5)
	c.Spread = cmp.Or(c.Spread, StickyBytes)
	c.DeliveryTimeout = cmp.Or(c.DeliveryTimeout, time.Minute)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 10*time.Second)
	c.ProbeDuration = cmp.Or(c.ProbeDuration, max(time.Second, time.Duration(c.ClosedLoop)*time.Millisecond))
	c.Workload.setDefaults()
	c.Profile.setDefaults()
	if c.BufferedBytesMax == 0 {
		c.BufferedBytesMax = 32 << 20
		if c.Rate == 0 {
			c.BufferedBytesMax = max(saturatingBytesMax, c.Workload.Size.max())
		}
		// Many producers share what all may take.
		if mean := c.Workload.Size.mean(); c.Producers > 0 && c.Producers*c.slots()*(mean+slotBytes) > bufferedMax {
			c.BufferedBytesMax = max(bufferedMax/c.Producers*mean/(mean+slotBytes), c.Workload.Size.max())
		}
	}
}

// Validate says whether Run would take cfg. Error: ErrUsage.
func (c Config) Validate() error {
	c.setDefaults()
	return c.validate()
}

// validate names the first setting that cannot work. It is called after setDefaults.
func (c *Config) validate() error {
	switch {
	case len(c.Brokers) == 0:
		return usage("no brokers: give --brokers host:port,…")
	case c.Rate < 0 || math.IsNaN(c.Rate) || math.IsInf(c.Rate, 0):
		return usage("rate %v: want a positive number of records per second", c.Rate)
	case c.ClosedLoop < 0 || c.ClosedLoop > closedLoopMax:
		return usage("closed-loop %d: want 1 to %d clients", c.ClosedLoop, closedLoopMax)
	case c.Rate > 0 && c.ClosedLoop > 0:
		return usage("rate and closed-loop exclude each other")
	case c.ClosedLoop == 0 && (c.Producers < 1 || c.Producers > producersMax):
		return usage("producers %d: want 1 to %d", c.Producers, producersMax)
	case c.Consumers < 0 || c.Consumers > producersMax:
		return usage("consumers %d: want 0 to %d", c.Consumers, producersMax)
	case c.VerifyLive && c.System != nil:
		return usage("live verification needs the Kafka protocol: use Verify with another system")
	case c.Partitions < 1 || c.RF < 1:
		return usage("partitions %d, rf %d: both want at least 1", c.Partitions, c.RF)
	case c.Delete && !c.Create:
		return usage("delete removes a topic that the run made itself: add create")
	case c.Pending < 0 || c.Pending > slotsMax:
		return usage("pending %d: want 1 to %d records", c.Pending, slotsMax)
	case c.Records < 0:
		return usage("records %d: want a positive number", c.Records)
	case c.Records > 0 && c.Duration != 0:
		return usage("duration and records exclude each other")
	case c.Spread < 1:
		return usage("spread %d: want at least one byte", c.Spread)
	case c.RetryEvery != 0 && (c.RetryEvery < retryEveryMin || c.RetryEvery > time.Minute):
		return usage("retry every %v: want %v to 1m", c.RetryEvery, retryEveryMin)
	case c.Duration < 0 || c.Warmup < 0 || c.Linger < 0 || c.ConnectTimeout < 0:
		return usage("a duration is negative")
	case c.Duration > 0 && c.Duration < 10*time.Millisecond:
		return usage("duration %v is too short to measure: want at least 10ms", c.Duration)
	case c.DeliveryTimeout < time.Second:
		return usage("delivery timeout %v: want at least 1s", c.DeliveryTimeout)
	case c.Linger > time.Minute:
		return usage("linger %v: want at most 1m", c.Linger)
	case c.Inflight < 1 || c.Inflight > 1000:
		return usage("inflight %d: want 1 to 1000", c.Inflight)
	case c.Acks == AcksAll && c.Inflight != 5:
		return usage("inflight %d: an idempotent producer (acks all) always has 5 requests in flight", c.Inflight)
	}
	return c.validateParts()
}

// validateParts checks the settings that have a type of their own, and what several of them come to.
func (c *Config) validateParts() error {
	if err := cmp.Or(c.Workload.validate(), c.Profile.validate(), checkLogin(&c.TLS, &c.SASL)); err != nil {
		return err
	}
	_, compresses := codecs[c.Compression]
	size, arrivals := &c.Workload.Size, c.Profile.Arrivals
	total := c.Producers * c.slots() * (size.mean() + slotBytes)
	switch {
	case !compresses:
		return usage("compression %q: want none, gzip, snappy, lz4 or zstd", c.Compression)
	case c.BufferedBytesMax < size.max():
		return usage("buffered bytes %d cannot hold one record of %d", c.BufferedBytesMax, size.max())
	case arrivals != Uniform && c.Rate == 0:
		return usage("arrivals %s need a rate: without one there is no schedule", arrivals)
	case arrivals == Step && c.Records > 0:
		return usage("arrivals step climb over a duration: give --duration instead of --records")
	case total > bufferedMax:
		return usage("%d producers x %d records of %d bytes would buffer %d MiB, more than %d: ask for fewer producers or smaller records",
			c.Producers, c.slots(), size.mean(), total>>20, bufferedMax>>20)
	}
	return c.validateUntilSteady()
}

func (c *Config) validateUntilSteady() error {
	switch {
	case !c.UntilSteady && c.SteadyFor != 0:
		return usage("steady-for does nothing without until-steady")
	case !c.UntilSteady:
		return nil
	case c.Records > 0:
		return usage("until-steady and records exclude each other: give --duration as the limit")
	case c.SteadyFor < timeseries.SteadyMin:
		return usage("steady-for %v is too short to tell: want at least %v", c.SteadyFor, timeseries.SteadyMin)
	case c.Duration < c.SteadyFor+2*collectEvery:
		return usage("duration %v is too short to stay level for %v: want at least %v",
			c.Duration, c.SteadyFor, c.SteadyFor+2*collectEvery)
	case !c.levelSchedule():
		return usage("until-steady needs the same rate in every second, and arrivals %s change it", c.Profile.Arrivals)
	}
	return nil
}

// slots is how many records one producer may hold: as many as the bytes allow, the size taken at its mean.
func (c *Config) slots() int {
	if c.ClosedLoop > 0 {
		return 1
	}
	if c.Pending > 0 {
		return c.Pending
	}
	return min(max(c.BufferedBytesMax/max(c.Workload.Size.mean(), 64), 16), slotsMax)
}

// consumes reports whether consumers read during the run.
func (c *Config) consumes() bool { return c.Consumers > 0 || c.VerifyLive }

// mode names how the run is paced.
func (c *Config) mode() string {
	switch {
	case c.ClosedLoop > 0:
		return "closed"
	case c.Rate > 0:
		return "open"
	}
	return "saturating"
}

// effective is the configuration as results print it: every default filled in, nothing secret.
func (c *Config) effective() map[string]any {
	m := map[string]any{
		"brokers": c.Brokers, "topic": c.Topic, "acks": c.Acks.String(), "mode": c.mode(), "producers": c.Producers,
		"consumers": c.Consumers, "warmup_ns": c.Warmup, "seed": c.Seed, "size": c.Workload.Size.String(),
		"keys": c.Workload.Keys.String(), "compressibility": c.Workload.Compressibility, "compression": c.Compression,
		"linger_ns": c.Linger, "inflight": c.Inflight, "spread_bytes": c.Spread, "buffered_bytes_max": c.BufferedBytesMax, "slots": c.slots(),
		"tls": c.TLS.On(), "sasl": c.SASL.Mechanism, "verify": c.Verify,
	}
	if c.Records > 0 {
		m["records"] = c.Records
	} else {
		m["duration_ns"] = c.Duration
	}
	if c.Rate > 0 {
		m["rate"], m["profile"] = c.Rate, c.Profile
	}
	if c.UntilSteady {
		m["until_steady"], m["steady_for_ns"] = true, c.SteadyFor
	}
	if c.VerifyLive {
		m["verify_live"] = true
	}
	if c.RetryEvery > 0 {
		m["retry_every_ns"] = c.RetryEvery
	}
	return m
}
