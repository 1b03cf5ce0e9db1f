package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/textfile"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const loadExamples = `  dyno load --brokers a:9092,b:9092 --topic t --create --partitions 8 --rf 3 --acks all \
    --duration 30s --verify
  dyno load --brokers a:9092 --topic t --rate 20000 --arrivals poisson --consumers 2 \
    --warmup 5s --duration 60s --out results
  dyno load --brokers a:9092 --topic t --closed-loop 64 --records 1000000 --json
  dyno load --brokers a:9092 --topic t --saturate --until-steady --duration 20m --verify-live
  dyno load --brokers a:9092 --topic t --read --consumers 3
  dyno load --brokers a:9092 --topic t --topics 10 --create --topic-config retention.ms=600000 --rate 5000
  dyno load --brokers a:9092 --topic orders,payments --rate 5000 --groups 3 --consumers 4 --rebalance-every 20s
  dyno load --brokers a:9092 --topic t --rate 50000 --groups 1 --backlog 10GiB
  dyno load --brokers a:9092 --topic t --rate 5000 --values-from orders.jsonl --keys-from customers.txt --verify
  dyno load --brokers a:9092 --topic t --rate 5000 --transactions --commit-every 100ms --abort-share 0.1 --verify
  dyno load --brokers a:9092 --topic t --read --isolation read_committed
  dyno load --brokers a:9092 --topic state --create --topic-config cleanup.policy=compact --rate 5000 \
    --keys uniform:1000000 --tombstones 0.05 --verify
  dyno load --brokers a:9092 --topic canary --rate 20 --consumers 1 --until-stopped --verify-live --metrics 9464
  dyno load --brokers a:9092 --topic t --rate 50000 --duration 1h --slo p99=50ms --slo-stop-after 30s
  dyno load --brokers a:9092 --topic t --rate 5000 --groups 1 --fetch-min-bytes 64KiB --group-protocol consumer
  dyno load --command-config client.properties --topic t --rate 5000
  dyno load --brokers a:9093 --topic t --tls-ca ca.pem --sasl scram-512:alice:password.txt --workload shop.yaml

  # Confluent Cloud: an API key and its secret
  dyno load --topic t --rate 5000 --brokers pkc-1.aws.confluent.cloud:9092 --tls --sasl plain:KEY:secret.txt
  # Amazon MSK with IAM: keys from the AWS_* environment variables or ~/.aws/credentials
  dyno load --topic t --rate 5000 --brokers b-1.mine.kafka.eu-west-1.amazonaws.com:9098 --tls --sasl aws-msk-iam
  # Azure Event Hubs: the connection string is the password
  dyno load --topic t --rate 5000 --brokers mine.servicebus.windows.net:9093 --tls \
    --sasl 'plain:$ConnectionString:env:CONNECTION'
  # Aiven: the three files that its console offers
  dyno load --topic t --rate 5000 --brokers mine.aivencloud.com:12345 \
    --tls-ca ca.pem --tls-cert service.cert --tls-key service.key
  # Redpanda Cloud
  dyno load --topic t --rate 5000 --brokers mine.cloud.redpanda.com:9092 --tls --sasl scram-256:alice:env:PASSWORD`

// loadFlags holds the flags that do not map directly to a field of loadgen.Config.
type loadFlags struct {
	acks, size, keys, arrivals string
	workload                   string
	saturate, read             bool
	application                applicationFlags
	cluster                    clusterFlags
	pipeline                   pipelineFlags
	result                     loadResultFlags
	agents                     agentFlags
}

// newLoadCommand returns `dyno load`.
func newLoadCommand() *cobra.Command {
	var cfg loadgen.Config
	var fl loadFlags
	cmd := &cobra.Command{
		Use:   "load --brokers host:port,…",
		Short: "Load a Kafka-protocol cluster, measure response times and, with --verify, read every record back",
		Long: `Load any Kafka-protocol cluster (Kafka 2.1+), measure response times and, with --verify, read every
record back. Without --rate or --closed-loop, the load saturates the cluster, as with --saturate. Response time is
measured from the intended send time, so a stall affects every record that was due during the stall. With --read,
nothing is sent: the topic is read from its beginning to its current end. Flags override the workload file.
If throughput or latency shifts or drifts during the window, the result says "not steady" and names the phases.
Exit codes: 0 success, 1 verification failed, 4 a limit of --slo was missed, 64 usage error, 69 could not connect, run
or check every record.
OpenMessaging Benchmark workloads are accepted too. A workload file has these keys (a.b is key b in section a):

` + keyList(loadgen.WorkloadKeys()),
		Example: loadExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fl.apply(cmd, &cfg); err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			if fl.agents.kubernetes {
				if _, err := fl.result.limits(cmd, &cfg); err != nil {
					return err
				}
				return fl.agents.printManifest(cmd, cfg)
			}
			return fl.result.run(cmd, cfg, fl.generator(cmd))
		},
	}
	addLoadFlags(cmd, &cfg, &fl)
	removeStaleOutputFirst(cmd, func() error {
		if fl.agents.kubernetes {
			return nil
		}
		return fl.result.removeStaleOutput()
	})
	return cmd
}

func addLoadFlags(cmd *cobra.Command, cfg *loadgen.Config, fl *loadFlags) {
	f := cmd.Flags()
	f.SortFlags = false
	f.StringSliceVar(&cfg.Brokers, "brokers", nil, "bootstrap brokers, host:port,…")
	f.StringVar(&cfg.Topic, "topic", "dyno-load", "topic to write to, or several topics separated by commas")
	f.BoolVar(&cfg.Create, "create", false, "create the topic if it is missing")
	f.BoolVar(&cfg.Delete, "delete", false, "delete the topic after the run, if the run created it")
	f.IntVar(&cfg.Partitions, "partitions", 8, "with --create: number of partitions of each topic")
	f.IntVar(&cfg.RF, "rf", 1, "with --create: replication factor")
	f.StringVar(&fl.acks, "acks", "all", "required acknowledgements: all (idempotent), 1 or 0")
	f.StringVar(&fl.size, "size", "1024",
		"size of a value such as 1KB, a mix such as 100=9,1KB-64KB=1, or lognormal:MEAN[:SIGMA[:MAX]]")
	f.String("rate", "", rateHelp)
	addShapeFlags(cmd)
	f.IntVar(&cfg.ClosedLoop, "closed-loop", 0,
		"closed loop: number of clients, each with a connection and one record in flight")
	f.BoolVar(&fl.saturate, "saturate", false,
		"send as fast as the cluster accepts; the default without --rate and --closed-loop")
	f.StringVar(&fl.arrivals, "arrivals", "uniform", "open loop: arrival pattern, uniform, poisson, burst or step")
	f.DurationVar(&cfg.Duration, "duration", 0, "measurement window (default 30s)")
	f.Int64Var(&cfg.Records, "records", 0, "end the window after this many records instead of --duration")
	f.BoolVar(&cfg.UntilSteady, "until-steady", false,
		"end the window once throughput and latency are steady; --duration is then the limit (default 10m)")
	f.DurationVar(&cfg.SteadyFor, "steady-for", 0,
		"with --until-steady: required steady period, at least 15s (default 60s, at most half of --duration)")
	f.BoolVar(&cfg.UntilStopped, "until-stopped", false,
		"run until Ctrl-C or SIGTERM, and then judge the result as usual")
	f.DurationVar(&cfg.Warmup, "warmup", 0, "warm-up before the measurement window")
	f.IntVar(&cfg.Producers, "producers", 0, "number of producers (default 2)")
	f.IntVar(&cfg.Consumers, "consumers", 0,
		"number of consumers that measure end-to-end latency; per group with --groups (default 1 with --groups or "+
			"--read)")
	f.BoolVar(&fl.read, "read", false, "read the topic instead of producing")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed for the schedule, sizes, keys and payloads")
	f.StringVar(&fl.keys, "keys", "none",
		"key distribution: none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]")
	f.Float64Var(&cfg.Workload.Compressibility, "compressibility", 0, "share of the payload a codec can remove, 0 to 1")
	f.StringVar(&cfg.Compression, "compression", "none", "codec: none, gzip, snappy, lz4 or zstd")
	f.DurationVar(&cfg.Linger, "linger", 0, "how long the client waits to fill a batch")
	f.IntVar(&cfg.Inflight, "inflight", 5, "produce requests in flight per connection (always 5 with --acks all)")
	fl.application.add(cmd, cfg)
	addClientFlags(cmd)
	fl.cluster.add(cmd)
	f.DurationVar(&cfg.ConnectTimeout, "connect-timeout", 0,
		"timeout for connecting, and for every partition to have a leader (default 10s)")
	f.BoolVar(&cfg.Verify, "verify", false,
		"read every record back after the window; on a compacted topic, check the last value of every key")
	f.BoolVar(&cfg.VerifyLive, "verify-live", false,
		"verify every record during the load, so that retention can delete records before the run ends")
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload")
	fl.pipeline.add(cmd, &cfg.Pipeline)
	fl.result.add(cmd)
	fl.agents.add(cmd)
}

// apply parses the flags into cfg. Settings that no flag specifies are taken from the workload file, if there is one.
func (fl *loadFlags) apply(cmd *cobra.Command, cfg *loadgen.Config) (err error) {
	if cfg.Acks, err = loadgen.ParseAcks(fl.acks); err != nil {
		return err
	}
	if cfg.Workload.Size, err = loadgen.ParseSize(fl.size); err != nil {
		return err
	}
	if cfg.Workload.Keys, err = loadgen.ParseKeys(fl.keys); err != nil {
		return err
	}
	cfg.Profile.Arrivals = loadgen.Arrivals(fl.arrivals)
	if err := fl.cluster.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
		return err
	}
	fl.cluster.noteUnused(cmd)
	if err := cmp.Or(applyClientFlags(cmd, cfg), fl.pipeline.apply(&cfg.Pipeline)); err != nil {
		return err
	}
	if err := noZeros(cmd, "closed-loop", "records", "duration", "producers",
		"inflight", "steady-for", "topics", "backlog-drain", "commit-every"); err != nil {
		return err
	}
	for _, name := range []string{"topic", "group-prefix", "client-id", "values-from", "keys-from", "headers-from",
		"isolation", "read-topic", "metrics"} {
		if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			return usageError("--%s is empty: give a name", name)
		}
	}
	if fl.read {
		return fl.checkRead(cmd)
	}
	paced := cmd.Flags().Changed("rate") || cmd.Flags().Changed("rate-curve") || cfg.ClosedLoop != 0
	if cmd.Flags().Changed("saturate") && fl.saturate == paced {
		return usageError("want one of --rate, --closed-loop and --saturate")
	}
	for _, name := range []string{"partitions", "rf", "topic-config"} {
		if cmd.Flags().Changed(name) && !cfg.Create {
			return usageError("--%s applies only to a new topic: add --create", name)
		}
	}
	if err := fl.application.apply(cmd, cfg); err != nil {
		return err
	}
	if fl.workload == "" && cmd.Flags().Changed("workload") && !paced && !fl.saturate {
		return usageError("--workload is empty: name a file, or give --rate, --closed-loop or --saturate")
	}
	return readShapes(cmd, fl.workload, cfg, cmd.Flags().Changed)
}

func printWorkloadNotes(cmd *cobra.Command, path string, notes []string) {
	for _, note := range notes {
		fmt.Fprintf(cmd.ErrOrStderr(), "workload %s: %s\n", path, note)
	}
}

// checkRead rejects flags that only apply to producing, because --read would silently ignore them.
func (fl *loadFlags) checkRead(cmd *cobra.Command) error {
	for _, name := range []string{"create", "delete", "partitions", "rf", "acks", "size", "rate", "closed-loop",
		"saturate", "arrivals", "duration", "records", "warmup", "producers", "seed", "keys", "compressibility",
		"compression", "linger", "inflight", "verify", "workload", "verify-live", "until-steady", "steady-for",
		"topic-config", "groups", "group-prefix", "rebalance-every", "backlog", "backlog-drain", "batch-bytes",
		"values-from", "keys-from", "headers-from", "transactions", "commit-every", "abort-share", "tombstones",
		"until-stopped", "metrics", "group-protocol", "read-topic", "read-brokers", "read-command-config",
		"read-transformed", "read-timeout"} {
		if cmd.Flags().Changed(name) {
			return usageError("--read sends nothing: omit --%s", name)
		}
	}
	return nil
}

// generator runs a load: in this process, on agents, or as a read.
type generator func(context.Context, loadgen.Config) (*loadgen.Result, error)

// generator returns the function that runs the load that the flags describe.
func (fl *loadFlags) generator(cmd *cobra.Command) generator {
	if fl.read {
		return loadgen.Read
	}
	return fl.agents.generator(cmd)
}

// keyList formats the keys of a configuration file for a help text.
func keyList(keys []textfile.Key) string {
	width := 0
	for _, k := range keys {
		width = max(width, len(k.Name))
	}
	var b strings.Builder
	for _, k := range keys {
		fmt.Fprintf(&b, "  %-*s  %s\n", width, k.Name, k.Doc)
	}
	return strings.TrimSuffix(b.String(), "\n")
}
