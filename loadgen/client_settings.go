package loadgen

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ClientSettings makes the clients behave like an application's clients. A zero field selects the default. The fetch
// settings do not apply to a consumer that only verifies.
type ClientSettings struct {
	FetchMinBytes          int           `json:"fetch_min_bytes,omitempty"`           // default 1
	FetchMaxBytes          int           `json:"fetch_max_bytes,omitempty"`           // default 16 MiB
	MaxPartitionFetchBytes int           `json:"max_partition_fetch_bytes,omitempty"` // default 4 MiB
	FetchMaxWait           time.Duration `json:"fetch_max_wait_ns,omitempty"`         // default 500 ms
	// Rack lets the consumers fetch from a follower in that rack (KIP-392).
	Rack string `json:"rack,omitempty"`
	// GroupProtocol is ClassicProtocol (the default) or ConsumerProtocol.
	GroupProtocol string `json:"group_protocol,omitempty"`
	// The pause before a retry doubles from RetryBackoff (default 100 ms) to RetryBackoffMax (default 1 s).
	RetryBackoff    time.Duration `json:"retry_backoff_ns,omitempty"`
	RetryBackoffMax time.Duration `json:"retry_backoff_max_ns,omitempty"`
	// RequestTimeout is how long a client waits for a response; default 10 s.
	RequestTimeout time.Duration `json:"request_timeout_ns,omitempty"`
	// DeliveryTimeout, if set, replaces Config.DeliveryTimeout, and also fails the records that are in flight.
	DeliveryTimeout time.Duration `json:"delivery_timeout_ns,omitempty"`
	// Tries, if set, is how often a producer sends a batch at most. It is one more than Kafka's retries.
	Tries int `json:"tries,omitempty"`
	// MetadataMaxAge is how often a client refreshes its metadata without a cause; default 5 min.
	MetadataMaxAge time.Duration `json:"metadata_max_age_ns,omitempty"`
	// ProcessingTime is how long a consumer works on each record before it takes the next.
	ProcessingTime time.Duration `json:"processing_time_ns,omitempty"`
	// StickyBytes, if set, replaces Config.Spread.
	StickyBytes int `json:"sticky_bytes,omitempty"`
}

// These are the values of ClientSettings.GroupProtocol.
const (
	ClassicProtocol  = "classic"
	ConsumerProtocol = "consumer" // KIP-848
)

const (
	// These are the defaults of retry.backoff.ms and retry.backoff.max.ms in Java clients.
	javaBackoffMin, javaBackoffMax = 100 * time.Millisecond, time.Second
	javaFetchWait                  = 500 * time.Millisecond // the default of fetch.max.wait.ms

	requestTimeoutDefault, javaRequestTimeout = 10 * time.Second, 30 * time.Second
	javaDeliveryTimeout                       = 2 * time.Minute
	// These are the limits of franz-go.
	requestTimeoutMin, requestTimeoutMax = 100 * time.Millisecond, 15 * time.Minute
	metadataAgeMax                       = time.Hour

	processingMax = 10 * time.Second

	fetchMaxBytes, partitionFetchBytes = 16 << 20, 4 << 20
	fetchBytesLimit                    = 100 << 20 // the largest response that franz-go accepts by default
)

func (c *Config) validateClient() error {
	s := &c.Client
	for _, size := range []struct {
		name  string
		bytes int
	}{{"fetch-min-bytes", s.FetchMinBytes}, {"fetch-max-bytes", s.FetchMaxBytes},
		{"max-partition-fetch-bytes", s.MaxPartitionFetchBytes}} {
		if size.bytes < 0 || size.bytes > fetchBytesLimit {
			return usage("%s %d: want 1 to %d bytes", size.name, size.bytes, fetchBytesLimit)
		}
	}
	outside := func(d time.Duration) bool { return d != 0 && (d < retryEveryMin || d > time.Minute) }
	switch {
	case outside(s.FetchMaxWait) || outside(s.RetryBackoff) || outside(s.RetryBackoffMax):
		return usage("fetch-max-wait-ms, retry-backoff-ms and retry-backoff-max-ms: want 10 to 60000")
	case s.RequestTimeout != 0 && s.RequestTimeout < requestTimeoutMin:
		return usage("request-timeout-ms %d: want at least %d", s.RequestTimeout.Milliseconds(),
			requestTimeoutMin.Milliseconds())
	case s.DeliveryTimeout != 0 && s.DeliveryTimeout < c.Linger+c.requestTimeout():
		return usage("delivery-timeout-ms %d: want at least the linger plus request-timeout-ms, as Kafka does",
			s.DeliveryTimeout.Milliseconds())
	case s.Tries < 0 || s.MetadataMaxAge < 0:
		return usage("retries and metadata-max-age-ms must not be negative")
	case s.FetchMinBytes > cmp.Or(s.FetchMaxBytes, fetchMaxBytes):
		return usage("fetch-min-bytes %d exceeds fetch-max-bytes", s.FetchMinBytes)
	case len(s.Rack) > nameBytesMax:
		return usage("the client's rack has %d bytes, more than the limit of %d", len(s.Rack), nameBytesMax)
	case s.GroupProtocol != "" && s.GroupProtocol != ClassicProtocol && s.GroupProtocol != ConsumerProtocol:
		return usage("group-protocol %q: want %s or %s", s.GroupProtocol, ClassicProtocol, ConsumerProtocol)
	case s.GroupProtocol != "" && c.Groups == 0:
		return usage("a group protocol needs consumer groups: add --groups")
	case s.GroupProtocol == ConsumerProtocol && c.RebalanceEvery != 0:
		return usage("a member cannot force a rebalance with the group protocol consumer: omit --rebalance-every")
	case s.ProcessingTime < 0 || s.ProcessingTime > processingMax:
		return usage("processing-time %v: want 0 to %v", s.ProcessingTime, processingMax)
	case s.ProcessingTime > 0 && c.piped():
		return usage("the reader of a pipeline only measures: omit processing-time")
	case (len(s.fetchOpts()) > 0 || s.ProcessingTime > 0) && c.Consumers == 0:
		return usage("the fetch settings and processing-time apply only to consumers: add --consumers or --groups")
	}
	return nil
}

// retryOpts makes a client retry as quickly as a Java client does. franz-go retries a batch only after a metadata
// refresh, which by default happens at most every 5 s. A short fault would then look like a long stall of the broker.
func (s *ClientSettings) retryOpts() []kgo.Opt {
	least := cmp.Or(s.RetryBackoff, javaBackoffMin)
	most := cmp.Or(s.RetryBackoffMax, javaBackoffMax)
	return []kgo.Opt{kgo.MetadataMinAge(min(least, most)), kgo.RetryBackoffFn(func(tries int) time.Duration {
		// franz-go can pause twice for one failure, so the pause doubles only after every second try.
		jitter := 0.8 + 0.4*rand.Float64()
		return min(time.Duration(jitter*float64(least<<min(tries/2, 16))), most)
	})}
}

// requestTimeout returns request.timeout.ms. Its default fits into the user's delivery timeout.
func (c *Config) requestTimeout() time.Duration {
	s := &c.Client
	if s.RequestTimeout == 0 && s.DeliveryTimeout > 0 {
		return min(max(s.DeliveryTimeout-c.Linger, requestTimeoutMin), requestTimeoutDefault)
	}
	return min(cmp.Or(s.RequestTimeout, requestTimeoutDefault), requestTimeoutMax)
}

// deliveryOpts applies the user's limits on the delivery of a record. As in Java, they also fail a record whose outcome
// is not known. franz-go does not offer that within a transaction.
func (c *Config) deliveryOpts() (opts []kgo.Opt) {
	s := &c.Client
	if s.Tries > 0 {
		opts = append(opts, kgo.RecordRetries(s.Tries-1))
	}
	limited := s.Tries > 0 || s.DeliveryTimeout > 0
	if limited && c.Acks == AcksAll && !c.Transactions {
		opts = append(opts, kgo.AllowIdempotentProduceCancellation())
	}
	return opts
}

// metadataOpts applies metadata.max.age.ms. A client refreshes its metadata no more often than it retries.
func (c *Config) metadataOpts() []kgo.Opt {
	s := &c.Client
	if s.MetadataMaxAge == 0 {
		return nil
	}
	least := max(c.RetryEvery, cmp.Or(s.RetryBackoff, javaBackoffMin))
	return []kgo.Opt{kgo.MetadataMaxAge(min(max(s.MetadataMaxAge, least), metadataAgeMax))}
}

// fetchOpts returns the fetch settings that differ from the defaults.
func (s *ClientSettings) fetchOpts() (opts []kgo.Opt) {
	if s.FetchMinBytes > 0 {
		opts = append(opts, kgo.FetchMinBytes(int32(s.FetchMinBytes)))
	}
	if s.FetchMaxBytes > 0 {
		opts = append(opts, kgo.FetchMaxBytes(int32(s.FetchMaxBytes)))
	}
	if s.MaxPartitionFetchBytes > 0 {
		opts = append(opts, kgo.FetchMaxPartitionBytes(int32(s.MaxPartitionFetchBytes)))
	}
	if s.FetchMaxWait > 0 {
		opts = append(opts, kgo.FetchMaxWait(s.FetchMaxWait))
	}
	return opts
}

// unlikeJava names the defaults of this run that differ from the defaults of Kafka's Java clients, which follow each
// value in parentheses.
func (c *Config) unlikeJava() (list []string) {
	differs := func(applies bool, text string) {
		if applies {
			list = append(list, text)
		}
	}
	produces := !c.ConsumeOnly
	differs(produces && c.Linger == 0, "linger.ms=0 (5)")
	differs(produces && (c.BatchBytes == 0 || c.BatchBytes > batchBytes), "batch.size=1000000 (16384)")
	differs(c.requestTimeout() != javaRequestTimeout,
		fmt.Sprintf("request.timeout.ms=%d (30000)", c.requestTimeout().Milliseconds()))
	differs(produces && c.DeliveryTimeout != javaDeliveryTimeout,
		fmt.Sprintf("delivery.timeout.ms=%d (120000)", c.DeliveryTimeout.Milliseconds()))
	differs(produces && c.RetryEvery > 0,
		fmt.Sprintf("retry.backoff.ms=%d (100 to 1000)", c.RetryEvery.Milliseconds()))
	differs(c.Consumers > 0 && c.Client.FetchMaxBytes == 0, "fetch.max.bytes=16MiB (50MiB)")
	differs(c.Consumers > 0 && c.Client.MaxPartitionFetchBytes == 0, "max.partition.fetch.bytes=4MiB (1MiB)")
	differs(c.Groups > 0 && c.Client.Rack != "", "a group rebalances to leave a failed follower (it does not)")
	return list
}
