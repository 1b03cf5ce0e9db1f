package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"dyno/internal/textfile"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

const loadExamples = `  dyno load --brokers a:9092,b:9092 --topic t --create --partitions 8 --rf 3 --acks all --duration 30s --verify
  dyno load --brokers a:9092 --topic t --rate 20000 --arrivals poisson --consumers 2 --warmup 5s --duration 60s --out results
  dyno load --brokers a:9092 --topic t --closed-loop 64 --records 1000000 --json
  dyno load --brokers a:9092 --topic t --saturate --until-steady --duration 20m --verify-live
  dyno load --brokers a:9092 --topic t --read --consumers 3
  dyno load --command-config client.properties --topic t --rate 5000
  dyno load --brokers a:9093 --topic t --tls-ca ca.pem --sasl scram-512:alice:password.txt --workload shop.yaml

  # Confluent Cloud: an API key and its secret
  dyno load --topic t --rate 5000 --brokers pkc-1.aws.confluent.cloud:9092 --tls --sasl plain:KEY:secret.txt
  # Amazon MSK with IAM: keys from AWS_ACCESS_KEY_ID … or ~/.aws/credentials
  dyno load --topic t --rate 5000 --brokers b-1.mine.kafka.eu-west-1.amazonaws.com:9098 --tls --sasl aws-msk-iam
  # Azure Event Hubs: the connection string is the password
  dyno load --topic t --rate 5000 --brokers mine.servicebus.windows.net:9093 --tls \
    --sasl 'plain:$ConnectionString:env:CONNECTION'
  # Aiven: the three files that its console offers
  dyno load --topic t --rate 5000 --brokers mine.aivencloud.com:12345 \
    --tls-ca ca.pem --tls-cert service.cert --tls-key service.key
  # Redpanda Cloud
  dyno load --topic t --rate 5000 --brokers mine.cloud.redpanda.com:9092 --tls --sasl scram-256:alice:env:PASSWORD`

// loadFlags are the flags that need parsing beyond what cobra does.
type loadFlags struct {
	acks, size, keys, arrivals string
	workload, out              string
	saturate, read, json       bool
	cluster                    clusterFlags
}

// newLoadCommand is `dyno load`.
func newLoadCommand() *cobra.Command {
	var cfg loadgen.Config
	var fl loadFlags
	cmd := &cobra.Command{
		Use:   "load --brokers host:port,…",
		Short: "Load a Kafka-protocol cluster, measure response times and, with --verify, read every record back",
		Long: `Load any Kafka-protocol cluster (Kafka 2.1+), measure response times and, with --verify, read every record back.
With neither --rate nor --closed-loop it saturates the cluster; --saturate says so. Response is counted from the intended start, so a stall is seen by every
record that should have been sent during it. Flags override a workload file. With --read nothing is sent: what the topic holds is
read from its beginning to where it ends now.
If throughput or latency shifts or drifts during the window, the result says "not steady" and names the phases.
Exit codes: 0 good, 1 violation, 64 usage, 69 could not reach, run or check every record.
Keys of a workload file, where a.b stands for b below a; workloads of OpenMessaging Benchmark are taken, too:

` + keyList(loadgen.WorkloadKeys()),
		Example: loadExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fl.apply(cmd, &cfg); err != nil {
				return &exitError{exitUsage, err}
			}
			return runLoad(cmd, cfg, &fl)
		},
	}
	addLoadFlags(cmd, &cfg, &fl)
	forgets(cmd, fl.forget)
	return cmd
}

func addLoadFlags(cmd *cobra.Command, cfg *loadgen.Config, fl *loadFlags) {
	f := cmd.Flags()
	f.SortFlags = false
	f.StringSliceVar(&cfg.Brokers, "brokers", nil, "addresses to start from, host:port,…")
	f.StringVar(&cfg.Topic, "topic", "dyno-load", "topic to write to")
	f.BoolVar(&cfg.Create, "create", false, "make the topic if it is missing")
	f.BoolVar(&cfg.Delete, "delete", false, "delete the topic after the run, if the run made it")
	f.IntVar(&cfg.Partitions, "partitions", 8, "partitions of a topic it makes")
	f.IntVar(&cfg.RF, "rf", 1, "replicas of a topic it makes")
	f.StringVar(&fl.acks, "acks", "all", "all (idempotent), 1 or 0")
	f.StringVar(&fl.size, "size", "1024", "record value in bytes, or lognormal:MEAN[:SIGMA[:MAX]]")
	f.Float64Var(&cfg.Rate, "rate", 0, "open loop: records per second over all producers")
	f.IntVar(&cfg.ClosedLoop, "closed-loop", 0, "closed loop: clients, each with a connection and one record in flight")
	f.BoolVar(&fl.saturate, "saturate", false, "take all that the cluster can give, as without --rate and --closed-loop")
	f.StringVar(&fl.arrivals, "arrivals", "uniform", "open loop: uniform, poisson, burst or step")
	f.DurationVar(&cfg.Duration, "duration", 0, "timed window (default 30s)")
	f.Int64Var(&cfg.Records, "records", 0, "end the timed window after this many records instead")
	f.BoolVar(&cfg.UntilSteady, "until-steady", false,
		"end the window once throughput and latency are level; --duration is then the limit (default 10m)")
	f.DurationVar(&cfg.SteadyFor, "steady-for", 0,
		"with --until-steady: how long they must be level, at least 15s (default 60s, at most half of --duration)")
	f.DurationVar(&cfg.Warmup, "warmup", 0, "load before the timed window")
	f.IntVar(&cfg.Producers, "producers", 0, "producing clients (default 2)")
	f.IntVar(&cfg.Consumers, "consumers", 0, "live consumers, for the end-to-end latency; with --read how many share the topic (default 1)")
	f.BoolVar(&fl.read, "read", false, "send nothing, read what the topic holds")
	f.Uint64Var(&cfg.Seed, "seed", 1, "of schedule, sizes, keys and payload")
	f.StringVar(&fl.keys, "keys", "none", "none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]")
	f.Float64Var(&cfg.Workload.Compressibility, "compressibility", 0, "share of the payload a codec can remove, 0 to 1")
	f.StringVar(&cfg.Compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	f.DurationVar(&cfg.Linger, "linger", 0, "how long the client waits to fill a batch")
	f.IntVar(&cfg.Inflight, "inflight", 5, "produce requests in flight per connection (acks all: always 5)")
	fl.cluster.add(cmd)
	f.DurationVar(&cfg.ConnectTimeout, "connect-timeout", 0, "how long to try to reach the cluster, and to wait until every partition has a leader (default 10s)")
	f.BoolVar(&cfg.Verify, "verify", false, "read every record back after the window")
	f.BoolVar(&cfg.VerifyLive, "verify-live", false,
		"check every record with a consumer that follows the producers, so that retention may delete records meanwhile")
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload")
	f.StringVar(&fl.out, "out", "", "directory for latency.hlog, *.hgrm, series and the result as JSON and for Prometheus")
	f.BoolVar(&fl.json, "json", false, "print one JSON object (dyno.load/1) on standard output")
}

// apply parses the flags into cfg; a workload file fills what no flag was given for.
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
	if err := noZeros(cmd, "rate", "closed-loop", "records", "duration", "producers",
		"inflight", "steady-for"); err != nil {
		return err
	}
	if cmd.Flags().Changed("topic") && cfg.Topic == "" {
		return usageError("--topic is empty: name a topic")
	}
	if fl.read {
		return fl.checkRead(cmd)
	}
	paced := cfg.Rate != 0 || cfg.ClosedLoop != 0
	if cmd.Flags().Changed("saturate") && fl.saturate == paced {
		return usageError("want one of --rate, --closed-loop and --saturate")
	}
	for _, name := range []string{"partitions", "rf"} {
		if cmd.Flags().Changed(name) && !cfg.Create {
			return usageError("--%s is of a topic that the load makes: add --create", name)
		}
	}
	if fl.workload == "" {
		if cmd.Flags().Changed("workload") && !paced && !fl.saturate {
			return usageError("--workload is empty: name a file, or give --rate, --closed-loop or --saturate")
		}
		return nil
	}
	notes, err := loadgen.ReadWorkload(fl.workload, cfg, cmd.Flags().Changed)
	for _, note := range notes {
		fmt.Fprintf(cmd.ErrOrStderr(), "workload %s: %s\n", fl.workload, note)
	}
	return err
}

// checkRead refuses flags of sending: somebody expects something else.
func (fl *loadFlags) checkRead(cmd *cobra.Command) error {
	for _, name := range []string{"create", "delete", "partitions", "rf", "acks", "size", "rate", "closed-loop", "saturate", "arrivals", "duration", "records", "warmup",
		"producers", "seed", "keys", "compressibility", "compression", "linger", "inflight", "verify", "workload",
		"verify-live", "until-steady", "steady-for"} {
		if cmd.Flags().Changed(name) {
			return usageError("--read sends nothing: leave out --%s", name)
		}
	}
	return nil
}

// runLoad runs the load and reports it.
func runLoad(cmd *cobra.Command, cfg loadgen.Config, fl *loadFlags) error {
	if fl.out != "" {
		if err := writableDir(fl.out); err != nil {
			return &exitError{exitUsage, err}
		}
	}
	stderr, terminal := cmd.ErrOrStderr(), term.IsTerminal(int(os.Stderr.Fd()))
	report, done := loadgen.NewProgress(stderr, terminal)
	cfg.Progress = report
	run := loadgen.Run
	if fl.read {
		run = loadgen.Read
	}
	r, err := run(cmd.Context(), cfg)
	done()
	var werr error
	if r != nil {
		werr = writeLoad(cmd, r, fl)
		if v := r.Violation(); v != "" { // it outranks whatever else went wrong
			return &exitError{exitViolation, errors.Join(fmt.Errorf("violation: %s", v), err, werr)}
		}
		if missing := r.Incomplete(); missing != "" {
			err = errors.Join(err, fmt.Errorf("%s; add --consumers, lower the rate or retain more", missing))
		}
	}
	switch {
	case errors.Is(err, loadgen.ErrUsage):
		return &exitError{exitUsage, err}
	case err != nil || werr != nil:
		return &exitError{exitUnavailable, errors.Join(err, werr)}
	}
	return nil
}

// writableDir makes dir and proves that a file can be made in it, before a run whose files would have no place.
func writableDir(dir string) error {
	err := os.MkdirAll(dir, 0o755)
	if err != nil {
		return usageError("--out: %v", err)
	}
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return usageError("--out: %v", err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// writeLoad prints the result, then writes the files: what a full disk loses is not the verdict.
func writeLoad(cmd *cobra.Command, r *loadgen.Result, fl *loadFlags) error {
	err := printLoad(cmd, r, fl)
	if fl.out != "" {
		err = errors.Join(err, r.WriteDir(fl.out))
	}
	return err
}

func printLoad(cmd *cobra.Command, r *loadgen.Result, fl *loadFlags) error {
	if !fl.json {
		return r.WriteText(cmd.OutOrStdout())
	}
	raw, err := r.JSON()
	if err == nil {
		_, err = cmd.OutOrStdout().Write(raw)
	}
	return err
}

// keyList shows the keys of a file in a help text.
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
