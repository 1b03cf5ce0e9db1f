//go:build linux

package main

import (
	"cmp"

	"dyno/bench"
	"dyno/internal/exitcode"

	"github.com/spf13/cobra"
)

const maxrateExamples = `  dyno maxrate --slo p99=10ms --nodes 3
  dyno maxrate --slo p99=10ms --slo p999=50ms --brokers a:9092,b:9092,c:9092 --create --partitions 8 --rf 3
  dyno maxrate --slo p99=5ms --bad 10% --width 5% --start 50000 --trial 5s --confirm 60s --json
  dyno maxrate --slo p99=20ms --brokers a:9093 --topic mine --tls-ca ca.pem --sasl scram-512:alice:password.txt
  dyno maxrate --slo p99=20ms --command-config client.properties --topic mine --highest 20000

For authentication with managed clusters, see: dyno load --help`

// maxrateFlags holds the flags that do not map directly to a field of bench.MaxrateConfig.
type maxrateFlags struct {
	slo        []string
	bad, width string
	cluster    clusterFlags
}

// newMaxrateCommand returns `dyno maxrate`.
func newMaxrateCommand() *cobra.Command {
	var cfg bench.MaxrateConfig
	var opt bench.Options
	var fl maxrateFlags
	cmd := &cobra.Command{
		Use:   "maxrate --slo p99=10ms [--brokers host:port,…]",
		Short: "Find the highest rate that meets an SLO, as an interval",
		Long: `Find the highest rate that meets an SLO. A trial is good if the response times, measured from the
intended send time, are within the limits; every record is acknowledged and read back once and in order; no backlog
remains; and the load generator is not the bottleneck. With --brokers, all trials write to --topic on a running
Kafka-protocol cluster. Without --brokers, each trial starts fresh brokers of this dyno.

The search runs short trials, like MLRsearch (IETF draft-ietf-bmwg-mlrsearch): it doubles the rate, then tries nearby
rates in random order (--seed), and then measures both ends with fresh trials. A rate passes if, in at least 1/bad
trials, the share of bad trials is at most --bad. It fails if more trials are bad than chance explains. The result is
the interval from the highest passing rate to the lowest failing rate. One longer trial confirms the lower end; if that
trial is bad, the search continues below it. If the trials vary too much for --width, a wider interval is reported.
After an interruption, the same command resumes the search.

Exit codes: 0 an interval was found, 1 a record was lost, duplicated, reordered or corrupted, 64 usage error,
69 could not connect or run, no rate was confirmed, or the load generator was the bottleneck.`,
		Example: maxrateExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fl.apply(cmd, &cfg); err != nil {
				return err
			}
			if err := labOptions(cmd, &opt); err != nil {
				return err
			}
			cfg.Dyno[0] = cmp.Or(cfg.Dyno[0], opt.Child[0])
			_, err := bench.RunMaxrate(cmd.Context(), opt, cfg)
			return labError(err)
		},
	}
	addMaxrateFlags(cmd, &cfg, &fl)
	addLabFlags(cmd, &opt)
	return cmd
}

func addMaxrateFlags(cmd *cobra.Command, cfg *bench.MaxrateConfig, fl *maxrateFlags) {
	f := cmd.Flags()
	f.SortFlags = false
	f.StringArrayVar(&fl.slo, "slo", nil,
		"response time limit for p50, p90, p99, p999 or max, such as p99=10ms; repeatable")
	f.StringVar(&fl.bad, "bad", "5%", "share of bad trials that a passing rate may have")
	f.StringVar(&fl.width, "width", "3%", "width of the interval, as a share of its upper end")
	f.StringSliceVar(&cfg.Brokers, "brokers", nil,
		"bootstrap brokers of a running cluster, host:port,… (default: fresh brokers for each trial)")
	f.IntVar(&cfg.Nodes, "nodes", 3, "without --brokers: number of fresh brokers")
	f.StringVar(&cfg.Topic, "topic", "dyno-maxrate", "with --brokers: topic to write to")
	f.BoolVar(&cfg.Create, "create", false, "create the topic if it is missing")
	f.IntVar(&cfg.Partitions, "partitions", 8, "number of partitions of a new topic")
	f.IntVar(&cfg.RF, "rf", 0, "replication factor of a new topic (default 3; at most --nodes for fresh brokers)")
	f.StringVar(&cfg.Acks, "acks", "all", "required acknowledgements: all (idempotent) or 1")
	f.IntVar(&cfg.RecordBytes, "size", 1024, "size of a record value in bytes")
	f.IntVar(&cfg.Producers, "producers", 0, "number of producers (default 2)")
	f.Float64Var(&cfg.Search.Start, "start", 0,
		"first rate, in records per second (default 10000, or --highest if that is lower)")
	f.Float64Var(&cfg.Search.Lowest, "lowest", 10, "lowest rate to try")
	f.Float64Var(&cfg.Search.Highest, "highest", 1e8, "highest rate to try")
	f.DurationVar(&cfg.Trial, "trial", 0, "window of a short trial (default 3s)")
	f.DurationVar(&cfg.Confirm, "confirm", 0, "window of the confirming trial (default five times --trial)")
	f.DurationVar(&cfg.Warmup, "warmup", 0, "warm-up before each window (default 500ms)")
	f.IntVar(&cfg.Search.TrialsMax, "trials-max", 300, "give up after this many trials")
	f.Uint64Var(&cfg.Search.Seed, "seed", 1, "seed for the order of nearby rates and for the payloads")
	fl.cluster.add(cmd)
	f.BoolVar(&cfg.JSON, "json", false, "print one JSON object (dyno.maxrate/1) on standard output")
	cfg.Dyno = make([]string, 1)
	f.StringVar(&cfg.Dyno[0], "dyno", "", "dyno program that runs the fresh brokers (default this one)")
}

// apply parses the flags into cfg.
func (fl *maxrateFlags) apply(cmd *cobra.Command, cfg *bench.MaxrateConfig) (err error) {
	if err := noZeros(cmd, "nodes", "partitions", "rf", "size", "producers", "start", "lowest", "highest", "trial",
		"confirm", "trials-max", "seed"); err != nil {
		return err
	}
	if err := fl.cluster.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
		return err
	}
	if len(cfg.Brokers) > 0 && (cmd.Flags().Changed("nodes") || cmd.Flags().Changed("dyno")) {
		return usageError("--brokers names a running cluster: omit --nodes and --dyno")
	}
	for _, name := range append([]string{"topic", "create"}, loginFlags...) {
		if len(cfg.Brokers) == 0 && cmd.Flags().Changed(name) {
			return usageError("--%s applies only to a running cluster: name it with --brokers", name)
		}
	}
	for _, text := range fl.slo {
		b, err := bench.ParseBound(text)
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		cfg.SLO = append(cfg.SLO, b)
	}
	if cfg.Search.Bad, err = bench.ParseShare(fl.bad); err != nil {
		return usageError("--bad: %v", err)
	}
	if cfg.Search.Bad == 0 {
		cfg.Search.Bad = -1 // tolerate no bad trial; 0 would select the default
	}
	if cfg.Search.Width, err = bench.ParseShare(fl.width); err != nil {
		return usageError("--width: %v", err)
	}
	if cfg.Search.Width == 0 {
		return usageError("--width 0: want 1%% to 90%%")
	}
	return nil
}
