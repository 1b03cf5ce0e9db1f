package loadgen

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/login"
)

// TLSConfig enables TLS and holds the paths of the CA and client certificate files.
type TLSConfig = login.TLS

// SASLConfig configures client authentication. It holds the location of the secret, not the secret itself. Results show
// only its mechanism.
type SASLConfig = login.SASL

// ParseSASL parses mechanism:user:secret, in which secret is a file or env:NAME. The mechanism is case-insensitive, and
// SCRAM-256 and SCRAM-512 are accepted as short forms. AWS_MSK_IAM needs no user or secret.
func ParseSASL(text string) (SASLConfig, error) {
	s, err := login.Parse(text)
	if err != nil {
		err = usage("%w", err)
	}
	return s, err
}

// ReadClientProperties reads the broker, TLS and SASL settings from a Java or librdkafka client.properties file. The
// returned SASLConfig refers to the file and contains no secret. All errors wrap ErrUsage.
func ReadClientProperties(path string) (brokers []string, t TLSConfig, s SASLConfig, err error) {
	if brokers, t, s, err = login.ReadProperties(path); err != nil {
		err = usage("%w", err)
	}
	return brokers, t, s, err
}

// UnusedClientProperties returns the names of the settings in a client.properties file that ReadClientProperties
// ignores. It returns nil if the file cannot be read.
func UnusedClientProperties(path string) []string {
	names, _ := login.OtherProperties(path) // ReadClientProperties reports the error
	return names
}

// ParseBrokers returns the host:port of each broker in a list as Kafka's tools accept it, such as
// "PLAINTEXT://a:9092, PLAINTEXT://b:9092".
func ParseBrokers(list string) []string { return login.Addresses(list) }

// clientOpts returns the options common to all clients of a run: the brokers, authentication and the hook that captures
// errors. Cancelling ctx aborts a request to a token endpoint. The function fails with ErrUsage or ErrUnreachable.
//
// By default, franz-go treats an EOF before the first response as a misconfiguration and fails the records. A run
// checks the connection before it starts producers, so an EOF means that a broker is restarting. AlwaysRetryEOF makes
// the client retry it.
func clientOpts(ctx context.Context, cfg *Config, witness *client.Witness) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(cfg.Brokers...),
		kgo.DisableClientMetrics(),
		kgo.AlwaysRetryEOF(),
		kgo.WithHooks(witness),
		kgo.WithLogger(witness),
		kgo.DialTimeout(max(cfg.ConnectTimeout/3, time.Second)), // leave time to try other brokers if one hangs
	}
	in, err := LoginOpts(ctx, cfg.TLS, cfg.SASL)
	return append(opts, in...), err
}

// Connect returns a client that has logged in to a broker. It uses only the fields Brokers, TLS, SASL and
// ConnectTimeout of cfg. The client waits for one broker for a quarter of that timeout, so that a dead broker leaves
// time for other requests. Connect fails with ErrUsage or ErrUnreachable. The caller must close the client.
func Connect(ctx context.Context, cfg Config) (*kgo.Client, error) {
	if len(cfg.Brokers) == 0 || slices.Contains(cfg.Brokers, "") {
		return nil, usage("no brokers, or an empty address: give --brokers host:port,…")
	}
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, 10*time.Second)
	opts, err := LoginOpts(ctx, cfg.TLS, cfg.SASL)
	if err != nil {
		return nil, err
	}
	each := min(max(cfg.ConnectTimeout/4, time.Second), 15*time.Minute) // the range that franz-go accepts
	if err := client.DialAny(ctx, cfg.Brokers, each); err != nil {
		return nil, err
	}
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(cfg.Brokers...), kgo.ClientID("dyno"),
		kgo.DisableClientMetrics(), kgo.MetadataMinAge(javaBackoffMin),
		kgo.DialTimeout(each), kgo.RequestTimeoutOverhead(each), kgo.RetryTimeout(each))...)
	if err != nil {
		return nil, usage("%w", err)
	}
	if err := client.Ping(ctx, cl, cfg.ConnectTimeout); err != nil {
		cl.Close()
		return nil, cfg.advise(err)
	}
	return cl, nil
}

// LoginOpts returns the client options for TLS and SASL. Cancelling ctx aborts a request to a token endpoint. The
// function fails with ErrUsage or ErrUnreachable.
func LoginOpts(ctx context.Context, t TLSConfig, s SASLConfig) (opts []kgo.Opt, err error) {
	if err := checkLogin(&t, &s); err != nil {
		return nil, err
	}
	if t.On() {
		files, err := t.Load()
		if err != nil {
			return nil, usage("%w", err)
		}
		opts = append(opts, kgo.DialTLSConfig(files))
	}
	if s.Mechanism != "" {
		m, err := s.Load(ctx, &t)
		if errors.Is(err, login.ErrToken) {
			return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
		} else if err != nil {
			return nil, usage("%w", err)
		}
		opts = append(opts, kgo.SASL(m))
	}
	return opts, nil
}

// checkLogin returns an error for the first invalid TLS or SASL setting, without reading any file.
func checkLogin(t *TLSConfig, s *SASLConfig) error {
	if (t.Cert == "") != (t.Key == "") {
		return usage("a TLS client certificate and its key are required together: give both --tls-cert and --tls-key")
	}
	if err := s.Validate(t.On()); err != nil {
		return usage("%w", err)
	}
	return nil
}

// advise appends a hint to a connection error, if the cause of the error suggests a setting that would fix it.
func (c *Config) advise(err error) error {
	var (
		answered  *kerr.Error
		handshake client.HandshakeError
		authority x509.UnknownAuthorityError
		name      x509.HostnameError
		ended     *kgo.ErrFirstReadEOF
		remote    *net.OpError
		hint      string
	)
	switch {
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		hint = "choose another mechanism with --sasl"
	case errors.Is(err, kerr.IllegalSaslState):
		hint = "this port may not use authentication: leave out --sasl"
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		hint = "the user needs write permission on the topic, and before Kafka 2.8 also IdempotentWrite on the cluster"
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		hint = "the user needs write permission on transactional ids that start with " + cmp.Or(c.ClientID, client.ID)
	case errors.As(err, &answered) || !errors.As(err, &handshake) || errors.Is(err, login.ErrToken):
		return err
	case errors.As(err, &authority):
		hint = "give the CA's PEM file with --tls-ca"
	case errors.As(err, &name):
		hint = "set --tls-server-name to the name in the certificate"
	case errors.As(err, &ended):
		hint = "check --tls and --sasl"
	case errors.As(err, &remote) && c.TLS.On():
		hint = "give a client certificate that the brokers trust with --tls-cert and --tls-key"
	case !c.TLS.On() && c.SASL.Mechanism == "":
		hint = "add --tls, or --tls-ca FILE, if the brokers use TLS"
	case !c.TLS.On():
		hint = "add --tls if the brokers use TLS, or leave out --sasl if they do not use authentication"
	default:
		return err
	}
	return fmt.Errorf("%w (%s)", err, hint)
}

const (
	// batchBytes is the client's default limit on the size of a batch. A topic's default max.message.bytes is slightly
	// higher. A batch above the topic's limit fails, together with all records queued after it.
	batchBytes = 1_000_000
	batchRoom  = keyBytes + 1024 // size of a single-record batch, excluding the value
)

// codecs maps compression names to the client's codecs.
var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// producerOpts returns the client options of one producer. They select manual partitioning and, by default, no linger.
// At every acks level, the client keeps Config.Inflight requests in flight. An idempotent client always keeps 5,
// whereas franz-go's default without idempotence is 1.
//
// The client's limit on buffered records is higher than the producer's number of record buffers (slots), so that
// backpressure comes only from running out of slots. The headroom is needed because the client frees a slot in the
// produce callback, but decrements its count of buffered records only after that callback has returned.
func producerOpts(cfg *Config, shared []kgo.Opt) []kgo.Opt {
	opts := append(slices.Clip(shared),
		kgo.ClientID(cmp.Or(cfg.ClientID, client.ID)),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(codecs[cfg.Compression]),
		kgo.ProducerLinger(cfg.Linger),
		kgo.MaxBufferedRecords(cfg.slots()+64),
		kgo.RecordDeliveryTimeout(cfg.DeliveryTimeout),
	)
	if every := cfg.RetryEvery; every > 0 {
		opts = append(opts, kgo.MetadataMinAge(every), kgo.RetryBackoffFn(func(int) time.Duration { return every }))
	} else {
		opts = append(opts, cfg.Client.retryOpts()...)
	}
	// Avoid periodic metadata refreshes by thousands of clients. A leader change still triggers a refresh.
	if cfg.ClosedLoop > 0 {
		opts = append(opts, kgo.MetadataMaxAge(time.Hour))
	}
	if limit := cmp.Or(cfg.BatchBytes, max(batchBytes, cfg.sizes.batch)); limit != batchBytes {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(limit)))
	}
	switch cfg.Acks {
	case AcksAll:
		return append(opts, kgo.RequiredAcks(kgo.AllISRAcks()))
	case AcksLeader:
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()))
	default:
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()))
	}
	return append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(cfg.Inflight))
}

// fetchOpts returns the options common to all consumers. They keep control records, so that the position reaches the
// end offset even if the log ends with a control record.
func (t *target) fetchOpts() []kgo.Opt {
	opts := slices.Concat(t.shared, t.cfg.Client.retryOpts())
	if t.cfg.readsCommitted() {
		opts = append(opts, readCommitted)
	}
	return append(opts,
		kgo.ClientID(cmp.Or(t.cfg.ClientID, client.ID+"-reader")),
		kgo.Rack(t.cfg.Client.Rack),
		kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(fetchMaxBytes),
		kgo.FetchMaxPartitionBytes(partitionFetchBytes),
	)
}

// readerOpts returns the options of a client that reads the partitions with the given indexes, without a group. The
// last argument holds the offset of every partition at which reading starts.
func (t *target) readerOpts(indexes []int32, from []int64) []kgo.Opt {
	at := map[string]map[int32]kgo.Offset{}
	for _, index := range indexes {
		topic, partition := t.layout.Locate(index)
		if at[topic] == nil {
			at[topic] = map[int32]kgo.Offset{}
		}
		at[topic][partition] = kgo.NewOffset().At(from[index])
	}
	return append(t.fetchOpts(), kgo.ConsumePartitions(at), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
}
