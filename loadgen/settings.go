package loadgen

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/internal/setting"
	"dyno/internal/textfile"
)

// Settings declares the settings that a user can give to a load, and binds them to the fields of c. The commands derive
// their flags from this table, and ReadWorkload its keys. Agents receive the whole Config.
func Settings(c *Config) setting.Table {
	return slices.Concat(c.topicSettings(), c.paceSettings(), c.verdictSettings(), c.recordSettings(),
		c.producerSettings(), c.retrySettings(), c.transactionSettings(), c.consumerSettings(), c.pipelineSettings())
}

func (c *Config) topicSettings() setting.Table {
	return setting.Group("Cluster and topics", setting.Table{
		{Name: "brokers", Help: "bootstrap brokers, host:port,…", Only: setting.Flag, Value: setting.List(&c.Brokers),
			Aliases: []string{"bootstrap-server", "bootstrap.servers", "broker-list"}},
		{Name: "topic", Help: "topic to write to, or several topics separated by commas", Default: "dyno-load",
			Only: setting.Flag, Value: setting.Names(&c.Topic), NoZero: setting.Flag},
		{Name: "topics", Help: "number of topics; above 1, they are named TOPIC-0, TOPIC-1 and so on (default 1)",
			Value: setting.Int(&c.Topics), NoZero: setting.Both},
		{Name: "create", Help: "create the topic if it is missing", Only: setting.Flag,
			Value: setting.Bool(&c.Create), Needs: setting.LiveLoad},
		{Name: "delete", Help: "delete the topic after the run, if the run created it", Only: setting.Flag,
			Value: setting.Bool(&c.Delete), Needs: setting.LiveLoad},
		{Name: "partitions", Help: "with --create: number of partitions of each topic", Default: "8",
			Value: setting.Int(&c.Partitions), NoZero: setting.Key, Needs: setting.LiveLoad, NewTopic: true},
		{Name: "rf", Help: "with --create: replication factor", Default: "1", Aliases: []string{"replication-factor"},
			Only: setting.Flag, Value: setting.Int(&c.RF), Needs: setting.LiveLoad, NewTopic: true},
		{Name: "topic-config", Help: "with --create: topic configs, such as retention.ms",
			Details: "; KEY=VALUE, repeatable", Value: c.topicConfigValue(), Needs: setting.LiveLoad, NewTopic: true},
		{Name: "connect-timeout", Only: setting.Flag, Value: setting.Duration(&c.ConnectTimeout),
			Help: "timeout for connecting, and for every partition to have a leader (default 10s)"},
	})
}

func (c *Config) paceSettings() setting.Table {
	paces := []string{"rate", "rate-curve", "closed-loop", "saturate"}
	ends := []string{"duration", "records", "until-stopped"}
	return setting.Group("Pace and length", setting.Table{
		{Name: "rate", Aliases: []string{"throughput"}, Value: c.rateValue(), NoZero: setting.Flag, Late: true,
			Help:    "records per second of all producers such as 10k, or bytes such as 5MB/s",
			Details: "; also a multiple of the workload's rate such as 3x",
			Needs:   setting.Producers, ReplacedBy: paces},
		{Name: "rate-curve", Value: c.curveValue(), Needs: setting.Producers,
			Help:       "the rate over time: equal steps such as 100,500,0, or points such as 0s=100,1m=5k",
			ReplacedBy: []string{"closed-loop", "saturate", "records", "until-steady"}},
		{Name: "arrivals", Help: "with a rate: uniform, poisson, burst or step", Default: "uniform",
			Value: setting.Parsed(&c.Profile.Arrivals, parseArrivals), Needs: setting.Producers,
			ReplacedBy: []string{"closed-loop", "saturate"}},
		{Name: "burst.period", Help: "time from the start of one burst to the next (default 1s)", Only: setting.Key,
			Value: setting.Duration(&c.Profile.BurstPeriod)},
		{Name: "burst.duty", Help: "share of a period that a burst lasts, up to 1 (default 0.2)", Only: setting.Key,
			Value: setting.Float(&c.Profile.BurstDuty)},
		{Name: "steps", Help: "with step arrivals: number of steps up to the full rate (default 5)",
			Only: setting.Key, Value: setting.Int(&c.Profile.Steps)},
		{Name: "closed-loop", Help: "instead of a rate: number of clients, each with one record in flight",
			Value: setting.Int(&c.ClosedLoop), NoZero: setting.Flag, Needs: setting.Producers, ReplacedBy: paces},
		{Name: "saturate", Help: "instead of a rate: send as fast as the cluster accepts",
			Details: "; the default without a workload", Value: setting.Bool(new(bool)), Needs: setting.Producers,
			ReplacedBy: paces},
		{Name: "duration", Help: "length of the timed window (default 30s)", Value: setting.Duration(&c.Duration),
			NoZero: setting.Flag, Needs: setting.Window, ReplacedBy: ends},
		{Name: "records", Help: "instead of a duration: end the window after this many records",
			Aliases: []string{"num-records"}, Value: setting.Int64(&c.Records), NoZero: setting.Flag,
			Needs: setting.Producers, ReplacedBy: ends},
		{Name: "warmup", Help: "unmeasured load before the timed window", Value: setting.Duration(&c.Warmup),
			Needs: setting.LiveLoad},
		{Name: "until-steady", Help: "end the window once the load is steady, or after the duration (default 10m)",
			Value: setting.Bool(&c.UntilSteady), Needs: setting.LiveLoad,
			ReplacedBy: []string{"records", "until-stopped"}},
		{Name: "until-stopped", Help: "run until Ctrl-C or SIGTERM, and then judge the result as usual",
			Only: setting.Flag, Value: setting.Bool(&c.UntilStopped), Needs: setting.LiveLoad},
		{Name: "steady-for", Help: "with until-steady: at least 15s (default 60s, at most half of the duration)",
			Value: setting.Duration(&c.SteadyFor), NoZero: setting.Flag, Needs: setting.LiveLoad,
			ReplacedBy: []string{"records", "until-stopped"}},
	})
}

const limitsHelp = `; a miss gives exit code 4; quote < and >:
  p99<10ms      response time: p50, p90, p95, p99, p99.9, max and others
  e2e-p99<50ms  end-to-end latency, with the same quantiles
  rate>0.99     lowest share of the requested rate
  errors=0      failed and unknown records, or a share such as 0.1%
  lost=0        with --verify; also duplicated and reordered
  lag=1000      highest consumer lag, in records
  recovery=10s  with --at: time until the load is normal again
  in-sync=1m    the same for the replicas; also outage and client-outage`

func (c *Config) verdictSettings() setting.Table {
	return setting.Group("Verdict and output", setting.Table{
		{Name: "verify", Only: setting.Flag, Value: setting.Bool(&c.Verify), Needs: setting.LiveLoad,
			Help: "read every record back after the window; on a compacted topic, check the last value of every key"},
		{Name: "verify-live", Only: setting.Flag, Value: setting.Bool(&c.VerifyLive), Needs: setting.LiveLoad,
			Help: "verify every record during the load, so that retention can delete records before the run ends"},
		{Name: "slo", Help: "limits such as p99=10ms,errors=0", Details: limitsHelp, Value: c.limitsValue()},
	})
}

func (c *Config) recordSettings() setting.Table {
	w, generated := &c.Workload, []string{"values-from"}
	return forProducers(setting.Group("Records", setting.Table{
		{Name: "size", Help: "value size such as 1KB, a mix such as 100=9,1KB-64KB=1, or lognormal:MEAN[:SIGMA[:MAX]]",
			Default: "1024", Aliases: []string{"record-size"}, Value: w.sizeValue(), Excludes: generated,
			ReplacedBy: generated},
		{Name: "keys", Help: "none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]",
			Default: "none", Value: setting.Parsed(&w.Keys, inLowerCase(ParseKeys))},
		{Name: "compressibility", Help: "share of a value that compression can remove, 0 to 1",
			Value: setting.Float(&w.Compressibility), Excludes: generated, ReplacedBy: generated},
		{Name: "header-bytes", Help: "size of a generated record header", Value: w.headerValue(),
			ReplacedBy: []string{"headers-from"}},
		{Name: "topic-weights", Help: "shares of the topics, such as 8,1,1; also sets the number of topics",
			Value: c.topicWeightsValue()},
		{Name: "partition-weights", Value: w.partitionWeightsValue(),
			Help: "shares of a topic's partitions, such as 5,1,1,1; a semicolon separates topics"},
		{Name: "topic-shapes", Only: setting.Key, Value: w.topicShapesValue(),
			Help: "with topic-weights: single topics' own settings, such as {0: size=100 keys=zipf partitions=3}"},
		{Name: "values-from", Help: "text file with one value per line, or directory with one value per file",
			Aliases: []string{"payload-file"}, NoZero: setting.Both, ReplacedBy: []string{"size", "compressibility"},
			Value: w.samplesValue(func(path string) SampleFiles { return SampleFiles{Values: path} })},
		{Name: "keys-from", Help: "such a file or directory of keys; sent in turn, unless keys names a distribution",
			NoZero: setting.Both,
			Value:  w.samplesValue(func(path string) SampleFiles { return SampleFiles{Keys: path} })},
		{Name: "headers-from", Help: "text file with one JSON object of record headers per line", NoZero: setting.Both,
			Value: w.samplesValue(func(path string) SampleFiles { return SampleFiles{Headers: path} })},
		{Name: "tombstones", Help: "with keys: share of the records that delete their key, 0 to 1",
			Value: setting.Float(&c.Tombstones)},
		{Name: "seed", Help: "seed for the schedule, sizes, keys and payloads", Default: "1",
			Value: setting.Uint64(&c.Seed)},
	}))
}

// forProducers marks settings that have no effect in a load without producers.
func forProducers(settings setting.Table) setting.Table {
	for _, s := range settings {
		s.Needs = setting.Producers
	}
	return settings
}

func (c *Config) producerSettings() setting.Table {
	return setting.Group("Producers", setting.Table{
		{Name: "producers", Help: "number of producers (default 2); with 0, consumers read what other clients write",
			Value: c.producersValue(), Needs: setting.LiveLoad},
		{Name: "acks", Help: "all (idempotent), 1 or 0", Default: "all", Aliases: []string{"request.required.acks"},
			Value: setting.Parsed(&c.Acks, inLowerCase(ParseAcks)), Needs: setting.Producers},
		{Name: "compression", Help: "none, gzip, snappy, lz4 or zstd", Default: "none",
			Aliases: []string{"compression.type", "compression.codec"},
			Value:   setting.Parsed(&c.Compression, parseCompression), Needs: setting.Producers},
		{Name: "linger", Help: "how long a client waits to fill a batch", Value: setting.Milliseconds(&c.Linger),
			Aliases: []string{"linger.ms", "queue.buffering.max.ms"}, Needs: setting.Producers},
		{Name: "batch-bytes", Help: "largest batch before compression (default 1MB, at most max.message.bytes)",
			Aliases: []string{"batch.size"}, Value: setting.Bytes(&c.BatchBytes), NoZero: setting.Both,
			Needs: setting.Producers},
		{Name: "sticky-bytes", Help: "bytes without a key that go to one partition in a row (default up to 64KiB)",
			Value: setting.Bytes(&c.Client.StickyBytes), NoZero: setting.Both, Needs: setting.Producers},
		{Name: "client-id", Help: "client id, which quotas can refer to (default dyno-load)",
			Value: setting.Text(&c.ClientID), NoZero: setting.Flag},
	})
}

func (c *Config) retrySettings() setting.Table {
	s := &c.Client
	return setting.Group("Timeouts and retries", setting.Table{
		{Name: "request-timeout-ms", Help: "how long a client waits for a response (default 10000)",
			Value: kafkaTime(&s.RequestTimeout), NoZero: setting.Both, InLoginFile: true},
		{Name: "delivery-timeout-ms", Help: "time after which a record fails (default 60000, unless it is in flight)",
			Aliases: []string{"message.timeout.ms"}, Value: kafkaTime(&s.DeliveryTimeout), InLoginFile: true},
		{Name: "retries", Help: "how often a producer may send a batch again (default no limit)",
			Aliases: []string{"message.send.max.retries"}, Value: s.retriesValue(), InLoginFile: true},
		{Name: "metadata-max-age-ms", Help: "how often a client refreshes its metadata (default 300000)",
			Value: kafkaTime(&s.MetadataMaxAge), InLoginFile: true},
		{Name: "retry-backoff-ms", Help: "first pause before a retry (default 100)",
			Value: kafkaTime(&s.RetryBackoff), NoZero: setting.Both, InLoginFile: true},
		{Name: "retry-backoff-max-ms", Help: "longest pause before a retry (default 1000)",
			Value: kafkaTime(&s.RetryBackoffMax), NoZero: setting.Both, InLoginFile: true},
		{Name: "inflight", Help: "produce requests in flight per connection; always 5 with acks all", Default: "5",
			Only: setting.Flag, Value: setting.Int(&c.Inflight), NoZero: setting.Flag, Needs: setting.Producers},
		{Name: "max-in-flight-requests-per-connection", Help: "the same as --inflight",
			Aliases: []string{"max.in.flight"}, Value: setting.Int(&c.Inflight).As("string"), NoZero: setting.Both,
			ReplacedBy: []string{"inflight"}},
	})
}

func (c *Config) transactionSettings() setting.Table {
	transactions := []string{"transactions"}
	return setting.Group("Transactions", setting.Table{
		{Name: "transactions", Help: "send the records in transactions, and count only committed records",
			Value: setting.Bool(&c.Transactions), Needs: setting.Producers},
		{Name: "commit-every", Help: "length of each transaction (default 100ms)",
			Value: setting.Duration(&c.CommitEvery), NoZero: setting.Flag, Needs: setting.Producers,
			PartOf: transactions},
		{Name: "abort-share", Help: "share of the transactions to abort, 0 to 1", Value: setting.Float(&c.AbortShare),
			Needs: setting.Producers, PartOf: transactions},
		{Name: "isolation", Help: "read_committed (default with transactions) or read_uncommitted",
			Aliases: []string{"isolation.level"}, Value: setting.Word(&c.Isolation), NoZero: setting.Flag,
			PartOf: []string{"consumers"}},
	})
}

func (c *Config) consumerSettings() setting.Table {
	s, consumers := &c.Client, []string{"consumers"}
	return setting.Group("Consumers", setting.Table{
		{Name: "consumers", Help: "number of consumers; with groups, the members of each group (default 1)",
			Value: setting.Int(&c.Consumers)},
		{Name: "groups", Help: "number of consumer groups per topic; each group receives every record",
			Value: setting.Int(&c.Groups), Needs: setting.Window, PartOf: consumers},
		{Name: "group-prefix", Help: "with groups: start of each group id (default dyno-load)", Only: setting.Flag,
			Value: setting.Text(&c.GroupPrefix), NoZero: setting.Flag, Needs: setting.Window},
		{Name: "group-protocol", Help: "with groups: classic, or consumer for KIP-848 (default classic)",
			Value: setting.Word(&s.GroupProtocol), Needs: setting.Window},
		{Name: "processing-time", Help: "how long a consumer works on each record, such as 2ms",
			Value: setting.Duration(&s.ProcessingTime).As("string"), PartOf: consumers},
		{Name: "rebalance-every", Help: "make each group rebalance at this interval",
			Value: setting.Duration(&c.RebalanceEvery), Needs: setting.Window, PartOf: []string{"consumers", "groups"}},
		{Name: "backlog", Help: "pause the consumers until they are this far behind, such as 10GiB, and then drain it",
			Value: setting.Bytes(&c.Backlog), Needs: setting.LiveLoad, PartOf: consumers},
		{Name: "backlog-drain", Help: "share of the backlog that must be read before the duration counts (default 1)",
			Value: setting.Float(&c.BacklogDrain), NoZero: setting.Both, Needs: setting.LiveLoad,
			PartOf: []string{"consumers", "backlog"}},
		{Name: "fetch-min-bytes", Help: "bytes that a broker collects before it answers a fetch (default 1)",
			Value: setting.Bytes(&s.FetchMinBytes), NoZero: setting.Both},
		{Name: "fetch-max-bytes", Help: "maximum size of a fetch response (default 16MiB)",
			Value: setting.Bytes(&s.FetchMaxBytes), NoZero: setting.Both},
		{Name: "max-partition-fetch-bytes", Help: "the same for one partition's part (default 4MiB)",
			Value: setting.Bytes(&s.MaxPartitionFetchBytes), NoZero: setting.Both},
		{Name: "fetch-max-wait-ms", Help: "how long a broker waits for fetch-min-bytes (default 500)",
			Aliases: []string{"fetch.wait.max.ms"}, Value: s.fetchWaitValue()},
		{Name: "client-rack", Help: "the consumers' rack, so that they can fetch from a follower",
			Value: setting.Text(&s.Rack)},
	})
}

func (c *Config) pipelineSettings() setting.Table {
	p := &c.Pipeline
	settings := setting.Group("Pipelines", setting.Table{
		{Name: "read-topic", Help: "read and verify the records in this topic, to which a pipeline copies them",
			Value: setting.Text(&p.Topic), NoZero: setting.Flag},
		{Name: "read-brokers", Help: "with --read-topic: bootstrap brokers, if it is on another cluster",
			Value: setting.List(&p.Brokers)},
		{Name: "read-transformed", Value: setting.Bool(&p.Transforms),
			Help: "with --read-topic: the pipeline may change a record, if it keeps the value or the headers"},
		{Name: "read-timeout", Value: setting.Duration(&p.Timeout),
			Help: "with --read-topic: how long to wait for missing records after the last arrival (default 30s)"},
	})
	for _, s := range settings {
		s.Only, s.Needs = setting.Flag, setting.LiveLoad
	}
	return settings
}

// WorkloadKeys lists the keys of a workload file and what they mean.
func WorkloadKeys() []textfile.Key { return Settings(new(Config)).Keys() }

// ClientKeys lists some keys of a workload file that have Kafka's names, with hyphens for the dots. WorkloadKeys lists
// all keys.
func ClientKeys() []textfile.Key {
	return Settings(new(Config)).Select(strings.Fields(`fetch-min-bytes fetch-max-bytes max-partition-fetch-bytes
		fetch-max-wait-ms client-rack group-protocol max-in-flight-requests-per-connection retry-backoff-ms
		retry-backoff-max-ms processing-time sticky-bytes`)...).Keys()
}

// SetClient is the same as SetShape.
func (c *Config) SetClient(name, text string) error { return c.SetShape(name, text) }

// SetShape parses the text of a key that WorkloadKeys lists. Set the rate last: a rate in bytes depends on the size of
// the records, and a multiple such as 3x multiplies the current rate. Errors wrap ErrUsage.
func (c *Config) SetShape(name, text string) error {
	s := Settings(c).Find(name)
	if s == nil || !s.In(setting.Key) {
		return usage("unknown setting %q", name)
	}
	err := s.Set(setting.Key, text)
	if err != nil && !errors.Is(err, ErrUsage) {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return err
}
