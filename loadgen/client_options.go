package loadgen

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dyno/internal/dialer"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/login"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ParseBrokers returns the host:port of each broker in a list as Kafka's tools accept it, such as
// "PLAINTEXT://a:9092, PLAINTEXT://b:9092".
func ParseBrokers(list string) []string { return login.Addresses(list) }

// prepareClients sets the options common to all clients of a run: the brokers, authentication and the hook that
// captures errors. Cancelling ctx aborts a request to a token endpoint. It fails with ErrUsage or ErrUnreachable.
//
// By default, franz-go treats an EOF before the first response as a misconfiguration and fails the records. A run
// checks the connection before it starts producers, so an EOF means that a broker is restarting. AlwaysRetryEOF makes
// the client retry it.
func (t *target) prepareClients(ctx context.Context) error {
	secure, opts, err := loginParts(ctx, t.cfg.TLS, t.cfg.SASL)
	timeout := max(t.cfg.ConnectTimeout/3, time.Second) // leave time to try other brokers if one hangs
	t.dial = t.witness.Dialer(dialer.From(ctx), secure, timeout)
	t.shared = append(opts,
		kgo.SeedBrokers(t.cfg.Brokers...),
		kgo.DisableClientMetrics(),
		kgo.AlwaysRetryEOF(),
		kgo.WithHooks(t.witness),
		kgo.Dialer(t.dial),
	)
	return err
}

// addSeeds lets all further clients also start from the given brokers, because a fault may kill the user's seeds.
func (t *target) addSeeds(addresses []string) {
	t.seeds = slices.Clone(t.cfg.Brokers)
	for _, address := range addresses {
		if !slices.Contains(t.seeds, address) {
			t.seeds = append(t.seeds, address)
		}
	}
	t.shared = append(slices.Clip(t.shared), kgo.SeedBrokers(t.seeds...))
}

// producerOpts returns the options for one new producer.
func (t *target) producerOpts() []kgo.Opt {
	if t.cfg.Acks == AcksNone {
		return producerOpts(t.cfg, t.shared)
	}
	return producerOpts(t.cfg, slices.Concat(t.shared, client.ProducerTimeouts(t.dial, t.cfg.requestTimeout())))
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
	if dialer.Replaced(ctx) {
		opts = append(opts, kgo.Dialer(dialer.From(ctx)))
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

// fetchOpts returns the options common to all consumers. They keep control records, so that the position reaches the
// end offset even if the log ends with a control record.
func (t *target) fetchOpts() []kgo.Opt {
	opts := slices.Concat(t.shared, client.ConsumerTimeouts(t.dial, t.cfg.requestTimeout()), t.cfg.Client.retryOpts(),
		t.cfg.metadataOpts())
	if t.cfg.readsCommitted() {
		opts = append(opts, readCommitted)
	}
	return append(opts,
		kgo.ClientID(cmp.Or(t.cfg.ClientID, client.ID+"-reader")),
		kgo.Rack(t.cfg.Client.Rack),
		kgo.RecheckPreferredReplicaInterval(cmp.Or(t.cfg.Client.MetadataMaxAge, javaReplicaLease)),
		kgo.KeepControlRecords(),
		kgo.FetchMaxWait(javaFetchWait),
		kgo.FetchMaxBytes(fetchMaxBytes),
		kgo.FetchMaxPartitionBytes(partitionFetchBytes),
	)
}
