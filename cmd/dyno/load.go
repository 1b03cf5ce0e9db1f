package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"dyno/cmd/internal/exitcode"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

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
	faults                     faultFlags
}

// newLoadCommand returns `dyno load`.
func newLoadCommand() *cobra.Command {
	var cfg loadgen.Config
	var fl loadFlags
	cmd := &cobra.Command{
		Use:     "load --brokers host:port,…",
		Short:   "Load a Kafka-protocol cluster, measure response times and, with --verify, read every record back",
		Long:    loadAbout,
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
				return fl.agents.printLoadManifest(cmd, cfg)
			}
			return fl.result.run(cmd, cfg, fl.generator(cmd, &cfg))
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
	f.Var(&unitFlag{"0", "float64"}, "rate", rateHelp)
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
	f.IntVar(&cfg.Producers, "producers", 0,
		"number of producers (default 2); with 0, the consumers read what other clients write")
	f.IntVar(&cfg.Consumers, "consumers", 0,
		"number of consumers that measure end-to-end latency; per group with --groups (default 1 with --groups or "+
			"--read)")
	f.BoolVar(&fl.read, "read", false, "read the topic from its start to its current end instead of producing")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed for the schedule, sizes, keys and payloads")
	f.StringVar(&fl.keys, "keys", "none",
		"key distribution: none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]")
	f.Float64Var(&cfg.Workload.Compressibility, "compressibility", 0, "share of the payload a codec can remove, 0 to 1")
	f.StringVar(&cfg.Compression, "compression", "none", "codec: none, gzip, snappy, lz4 or zstd")
	f.Var((*milliseconds)(&cfg.Linger), "linger", "how long the client waits to fill a batch")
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
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload; see: dyno help workload")
	fl.pipeline.add(cmd, &cfg.Pipeline)
	fl.faults.add(cmd)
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
	if err := noZeros(cmd, "closed-loop", "records", "duration",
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
		return fl.applyRead(cmd, cfg)
	}
	if err := fl.faults.apply(cmd, cfg); err != nil {
		return err
	}
	cfg.ConsumeOnly = cmd.Flags().Changed("producers") && cfg.Producers == 0
	if rate := cmd.Flag("rate"); rate.Value.String() == "-1" && !cmd.Flags().Changed("saturate") {
		rate.Changed = false                    // Kafka's --throughput -1
		_ = cmd.Flags().Set("saturate", "true") // the value is valid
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
	if err := readShapes(cmd, fl.workload, cfg, cmd.Flags().Changed); err != nil || !cfg.ConsumeOnly {
		return err
	}
	return refuseFlags(cmd, "a load with 0 producers")
}

func printWorkloadNotes(cmd *cobra.Command, path string, notes []string) {
	for _, note := range notes {
		fmt.Fprintf(cmd.ErrOrStderr(), "workload %s: %s\n", path, note)
	}
}

// producerFlags lists the flags that only apply to producing.
var producerFlags = []string{"acks", "size", "rate", "rate-curve", "closed-loop", "saturate", "arrivals", "records",
	"seed", "keys", "compressibility", "compression", "linger", "inflight", "batch-bytes", "sticky-bytes",
	"values-from", "keys-from", "headers-from", "header-bytes", "topic-weights", "partition-weights", "transactions",
	"commit-every", "abort-share", "tombstones"}

// refuseFlags rejects flags that a load without producers would silently ignore.
func refuseFlags(cmd *cobra.Command, reason string, more ...string) error {
	for _, name := range slices.Concat(producerFlags, more) {
		if !cmd.Flags().Changed(name) {
			continue
		} else if name == "rate" {
			name += "; to slow the consumers down, give --processing-time"
		}
		return usageError("%s sends nothing: omit --%s", reason, name)
	}
	return nil
}

// applyRead checks the flags of --read. Groups and paced consumers read as a load without producers.
func (fl *loadFlags) applyRead(cmd *cobra.Command, cfg *loadgen.Config) error {
	if cfg.Groups > 0 || cfg.Client.ProcessingTime > 0 {
		cfg.ConsumeOnly, cfg.FromStart, cfg.Consumers = true, true, cmp.Or(cfg.Consumers, 1)
	} else if err := refuseFlags(cmd, "--read", "duration", "groups", "group-prefix", "group-protocol",
		"rebalance-every", "metrics"); err != nil {
		return err
	}
	return refuseFlags(cmd, "--read", "create", "delete", "partitions", "rf", "topic-config", "warmup", "producers",
		"workload", "verify", "verify-live", "until-steady", "steady-for", "until-stopped", "backlog", "backlog-drain",
		"read-topic", "read-brokers", "read-command-config", "read-transformed", "read-timeout", "at", "undo",
		"at-timeout")
}

// generator runs a load: in this process, on agents, or as a read.
type generator func(context.Context, loadgen.Config) (*loadgen.Result, error)

// generator returns the function that runs the load that the flags describe.
func (fl *loadFlags) generator(cmd *cobra.Command, cfg *loadgen.Config) generator {
	if fl.read && !cfg.ConsumeOnly {
		return loadgen.Read
	}
	undoing := fl.faults.undoing(cmd, fl.agents.generator(cmd))
	return func(ctx context.Context, cfg loadgen.Config) (*loadgen.Result, error) {
		if err := fl.agents.validate(cfg); err != nil { // an invalid command line runs no command
			return nil, err
		}
		return undoing(ctx, cfg)
	}
}
