//go:build linux

package main

import (
	"cmp"
	"strings"

	"dyno/bench"
	"dyno/cmd/internal/exitcode"
	"dyno/internal/setting"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const maxrateExamples = `  dyno maxrate --slo p99=10ms --nodes 3
  dyno maxrate --slo p99=10ms --slo p999=50ms --brokers a:9092,b:9092,c:9092 --create --delete --rf 3
  dyno maxrate --slo p99=5ms --bad 10% --width 5% --start 50000 --trial 5s --confirm 60s --json
  dyno maxrate --slo p99=20ms --brokers a:9093 --topic mine --tls-ca ca.pem --sasl scram-512:alice:password.txt
  dyno maxrate --slo p99=20ms --command-config client.properties --topic mine --highest 20000
  dyno maxrate --slo p99=20ms --brokers a:9092 --topic shop --create --workload shop.yaml --start 1x --highest 10x
  dyno maxrate --slo p99=20ms --brokers a:9092 --create --producers 6 --agents-ssh lab-1,lab-2,lab-3

For authentication with managed clusters, see: dyno help load-examples`

// maxrateFlags holds the flags that do not map directly to a field of bench.MaxrateConfig.
type maxrateFlags struct {
	slo        []string
	bad, width string
	workload   string
	settings   settingFlags
	load       loadgen.Config // holds the settings
	cluster    clusterFlags
	agents     agentFlags
}

// newMaxrateCommand returns `dyno maxrate`.
func newMaxrateCommand() *cobra.Command {
	var cfg bench.MaxrateConfig
	var opt bench.Options
	var fl maxrateFlags
	cmd := &cobra.Command{
		Use:   "maxrate --slo p99=10ms [--brokers host:port,…]",
		Short: "Find the highest rate that meets an SLO, as an interval",
		Long: `Find the highest rate that meets an SLO. A trial is a short load at one rate. It is bad if a response
time exceeds its limit, if a record is not acknowledged and read back once and in order, if a backlog remains, or if the
load generator is the bottleneck. Response times count from the intended send time. With --brokers, all trials write to
--topic on a running Kafka-protocol cluster. Without --brokers, each trial starts fresh brokers of this dyno.

With --workload, the trials use the records, topics, consumers and client settings of a workload file, as in dyno load.
The search sets the rate and the durations, and flags override the file. A trial is also bad if consumers fall behind.
The result is also given in multiples of the workload's rate. Without --slo, the file's limits on latency apply.

The search works like MLRsearch (IETF draft-ietf-bmwg-mlrsearch). It doubles the rate, then tries nearby rates in random
order (--seed). A rate passes if the share of its trials that are bad is at most --bad. This takes at least 20 trials
for a --bad of 5%. A rate fails if it has more bad trials than chance explains.

The result is the interval from the highest passing rate to the lowest failing rate. Both ends are measured again with
fresh trials, and one longer trial confirms the lower end. If that trial is bad, the search continues at lower rates. If
the trials vary too much for --width, the interval is wider. After an interruption, the same command resumes the search.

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
			if fl.agents.kubernetes {
				return fl.printManifest(cmd, opt, cfg)
			}
			return fl.agents.lend(cmd, &opt, func() error {
				_, err := bench.RunMaxrate(cmd.Context(), opt, cfg)
				return labError(err)
			})
		},
	}
	addMaxrateFlags(cmd, &cfg, &fl)
	addLabFlags(cmd, &opt)
	fl.agents.add(cmd)
	return cmd
}

// printManifest prints the manifest that runs the search on Kubernetes.
func (fl *maxrateFlags) printManifest(cmd *cobra.Command, opt bench.Options, cfg bench.MaxrateConfig) error {
	opt.Agents.Count, opt.CheckOnly = fl.agents.count, true
	if _, err := bench.RunMaxrate(cmd.Context(), opt, cfg); err != nil {
		return labError(err)
	}
	var load loadgen.Config
	if fl.workload != "" { // for the names of its sample files
		if err := loadgen.ApplyWorkloadFile(fl.workload, &load, cmd.Flags().Changed); err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
	}
	job := fl.agents.job(cmd, load.Workload.Samples)
	if err := job.AddLogin(cfg.TLS, cfg.SASL, flagValue(cmd, "command-config")); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return printManifest(cmd, job)
}

func addMaxrateFlags(cmd *cobra.Command, cfg *bench.MaxrateConfig, fl *maxrateFlags) {
	f := cmd.Flags()
	f.SortFlags = false
	f.StringArrayVar(&fl.slo, "slo", nil,
		"latency limits, such as p99=10ms,e2e-p99=50ms, for p50, p90, p95, p99, p99.9, max and others; repeatable")
	f.StringVar(&fl.bad, "bad", "5%", "share of the trials at one rate that are allowed to miss the SLO")
	f.StringVar(&fl.width, "width", "3%", "width of the interval, as a share of its upper end")
	f.IntVar(&cfg.Nodes, "nodes", 3, "without --brokers: number of fresh brokers")
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload of the trials; see: dyno help workload")
	fl.settings = addSettings(f, maxrateSettings(&fl.load))
	f.Var(&unitFlag{"0", "float64"}, "start",
		"first `rate`, such as 10k, 5MB/s, or 3x the workload's rate (default 10k, within --lowest and --highest)")
	f.Var(&unitFlag{"10", "float64"}, "lowest", "lowest `rate` to try")
	f.Var(&unitFlag{"1e+08", "float64"}, "highest", "highest `rate` to try")
	f.DurationVar(&cfg.Trial, "trial", 0, "measurement window of a short trial (default 3s)")
	f.DurationVar(&cfg.Confirm, "confirm", 0, "length of the confirming trial (default five times --trial)")
	f.IntVar(&cfg.Search.TrialsMax, "trials-max", 300, "give up after this many trials")
	fl.cluster.add(cmd)
	f.BoolVar(&cfg.JSON, "json", false, "print one JSON object (dyno.maxrate/1) on standard output")
	cfg.Dyno = make([]string, 1)
	f.StringVar(&cfg.Dyno[0], "dyno", "", "dyno binary that runs the fresh brokers (default the running binary)")
}

// maxrateSettings returns the settings of a load that a search takes as flags.
func maxrateSettings(load *loadgen.Config) setting.Table {
	t := loadgen.Settings(load).Select("brokers", "topic", "create", "delete", "partitions", "rf", "acks", "size",
		"producers", "warmup", "seed")
	t.Adapt("brokers",
		"bootstrap brokers of a running cluster, host:port,… (default: fresh brokers for each trial)", "")
	t.Adapt("topic", "with --brokers: topic to write to", "dyno-maxrate")
	t.Adapt("create", "create the topic if it is missing, with a bounded retention", "")
	t.Adapt("delete", "with --create: delete the topics that the search created, unless they hold evidence of a "+
		"violation", "")
	t.Adapt("partitions", "number of partitions of a new topic", "8")
	t.Adapt("rf", "replication factor of a new topic (default 3; at most --nodes for fresh brokers)", "")
	t.Adapt("acks", "required acknowledgements: all (idempotent) or 1", "all")
	t.Adapt("size", "`size` of a record value, such as 100 or 1KB", "1024")
	t.Find("size").Value.Type = "int"
	t.Adapt("producers", "number of producers (default 2)", "")
	t.Adapt("warmup", "warm-up before each window (default 500ms)", "")
	t.Adapt("seed", "seed for the order of nearby rates and for the payloads", "1")
	return t
}

// applySettings copies the settings of the load into cfg.
func (fl *maxrateFlags) applySettings(cmd *cobra.Command, cfg *bench.MaxrateConfig) error {
	if err := fl.settings.apply(cmd); err != nil {
		return err
	}
	load := &fl.load
	cfg.Brokers, cfg.Topic = load.Brokers, load.Topic
	cfg.Create, cfg.Delete = load.Create, load.Delete
	cfg.Partitions, cfg.RF = load.Partitions, load.RF
	cfg.Acks, cfg.Producers = load.Acks.String(), load.Producers
	cfg.Warmup, cfg.Search.Seed = load.Warmup, load.Seed
	if cfg.RecordBytes = load.Workload.Size.Fixed; cfg.RecordBytes == 0 {
		return usageError("--size %q: want one size, such as 100 or 1KB; a --workload can have a mix",
			flagValue(cmd, "size"))
	}
	return nil
}

// apply parses the flags into cfg.
func (fl *maxrateFlags) apply(cmd *cobra.Command, cfg *bench.MaxrateConfig) (err error) {
	if err := noZeros(cmd, "nodes", "partitions", "rf", "size", "producers", "trial", "confirm", "trials-max",
		"seed"); err != nil {
		return err
	}
	if err := fl.applySettings(cmd, cfg); err != nil {
		return err
	}
	if err := fl.cluster.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
		return err
	}
	fl.cluster.noteUnused(cmd)
	if len(cfg.Brokers) > 0 && (cmd.Flags().Changed("nodes") || cmd.Flags().Changed("dyno")) {
		return usageError("--nodes and --dyno cannot be used with --brokers, which names a running cluster")
	}
	for _, name := range append([]string{"topic", "create", "delete"}, loginFlags...) {
		if len(cfg.Brokers) == 0 && cmd.Flags().Changed(name) {
			return usageError("--%s applies only to a running cluster: name it with --brokers", name)
		}
	}
	for _, list := range fl.slo {
		for text := range strings.SplitSeq(list, ",") {
			b, err := bench.ParseBound(text)
			if err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			cfg.SLO = append(cfg.SLO, b)
		}
	}
	if cfg.Search.Bad, err = bench.ParseShare(fl.bad); err != nil {
		return usageError("--bad: %v", err)
	}
	if cfg.Search.Bad == 0 {
		cfg.Search.Bad = -1 // every trial must meet the SLO; 0 would select the default
	}
	if cfg.Search.Width, err = bench.ParseShare(fl.width); err != nil {
		return usageError("--width: %v", err)
	}
	if cfg.Search.Width == 0 {
		return usageError("--width 0: want 1%% to 90%%")
	}
	return fl.applyLoad(cmd, cfg)
}

// applyLoad applies the workload, and then the rates, which depend on it.
func (fl *maxrateFlags) applyLoad(cmd *cobra.Command, cfg *bench.MaxrateConfig) (err error) {
	if cmd.Flags().Changed("workload") {
		notes, err := cfg.ReadWorkload(fl.workload, cmd.Flags().Changed)
		printWorkloadNotes(cmd, fl.workload, notes)
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
	}
	rates := []*float64{&cfg.Search.Start, &cfg.Search.Lowest, &cfg.Search.Highest}
	for i, name := range []string{"start", "lowest", "highest"} {
		f := cmd.Flag(name)
		if *rates[i], err = cfg.ParseRate(f.Value.String()); err != nil {
			return usageError("--%s: %s", name, strings.TrimPrefix(err.Error(), loadgen.ErrUsage.Error()+": rate: "))
		} else if f.Changed && *rates[i] == 0 {
			return usageError("--%s %s: want more than 0", name, f.Value)
		}
	}
	if s := &cfg.Search; !cmd.Flags().Changed("lowest") && s.Start > 0 {
		s.Lowest = min(s.Lowest, s.Start)
	}
	return nil
}
