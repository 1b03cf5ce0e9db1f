package main

import (
	"cmp"
	"context"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/setting"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// loadFlags holds the flags of `dyno load`.
type loadFlags struct {
	settings settingFlags
	workload string
	read     bool
	cluster  clusterFlags
	kafka    kafkaSettingFlags
	pipeline pipelineFlags
	result   loadResultFlags
	agents   agentFlags
	faults   faultFlags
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
		Args:    fl.kafka.takeArgs,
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
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload; see: dyno help workload")
	fl.settings = addSettings(f, loadgen.Settings(cfg))
	f.BoolVar(&fl.read, "read", false, "read the topic from its start to its current end instead of producing")
	fl.cluster.add(cmd)
	fl.kafka.add(cmd)
	fl.pipeline.add(cmd)
	fl.faults.add(cmd)
	fl.result.add(cmd)
	fl.agents.add(cmd)
}

// apply parses the flags into cfg. Settings that no flag specifies are taken from the workload file, if there is one.
func (fl *loadFlags) apply(cmd *cobra.Command, cfg *loadgen.Config) error {
	given := cmd.Flags().Changed
	if rate := cmd.Flag("rate"); rate.Value.String() == "-1" && !given("saturate") { // Kafka's --throughput -1
		rate.Changed = false
		delete(fl.settings.given, "rate")
		_ = cmd.Flags().Set("saturate", "true") // the value is valid
	}
	if err := fl.kafka.setFlags(cmd, fl.settings); err != nil {
		return err
	}
	if err := fl.settings.apply(cmd); err != nil {
		return err
	}
	if err := fl.cluster.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
		return err
	}
	if err := fl.pipeline.apply(&cfg.Pipeline); err != nil {
		return err
	}
	if given("metrics") && fl.result.metrics == "" {
		return usageError("--metrics is empty: give a port")
	}
	applyKind := fl.applyLoad
	if fl.read {
		applyKind = fl.applyRead
	}
	if err := applyKind(cmd, cfg); err != nil {
		return err
	}
	return fl.kafka.applyFiles(cmd, fl.cluster.config, cfg)
}

// applyLoad applies the faults and the workload file, which --read does not have.
func (fl *loadFlags) applyLoad(cmd *cobra.Command, cfg *loadgen.Config) error {
	if err := cmp.Or(fl.faults.apply(cmd, cfg), fl.checkFlags(cmd, cfg)); err != nil {
		return err
	}
	if err := fl.settings.readWorkload(cmd, fl.workload, cfg, cmd.Flags().Changed); err != nil || !cfg.ConsumeOnly {
		return err
	}
	return fl.settings.refuse(cmd, "a load with 0 producers", setting.Producers)
}

// checkFlags rejects flags that contradict each other, whatever the workload file says.
func (fl *loadFlags) checkFlags(cmd *cobra.Command, cfg *loadgen.Config) error {
	given, saturates := cmd.Flags().Changed, fl.settings.isOn("saturate")
	paced := given("rate") || given("rate-curve") || cfg.ClosedLoop != 0
	emptyWorkload := given("workload") && fl.workload == ""
	switch {
	case given("saturate") && saturates == paced:
		return usageError("want one of --rate, --closed-loop and --saturate")
	case cfg.Groups > 0 && given("consumers") && cfg.Consumers == 0:
		return usageError("--consumers 0: each group needs at least one consumer")
	case emptyWorkload && !paced && !saturates:
		return usageError("--workload is empty: name a file, or give --rate, --closed-loop or --saturate")
	}
	for _, s := range fl.settings.table {
		if s.NewTopic && given(s.Name) && !cfg.Create {
			return usageError("--%s applies only to a new topic: add --create", s.Name)
		}
	}
	return nil
}

// applyRead checks the flags of --read. Groups and paced consumers read as a load without producers.
func (fl *loadFlags) applyRead(cmd *cobra.Command, cfg *loadgen.Config) error {
	live := []string{"workload", "read-command-config", "at", "undo", "at-timeout"}
	if cfg.Groups == 0 && cfg.Client.ProcessingTime == 0 {
		return fl.settings.refuse(cmd, "--read", setting.Window, append(live, "metrics")...)
	}
	cfg.ConsumeOnly, cfg.FromStart = true, true
	cfg.Consumers = cmp.Or(cfg.Consumers, 1)
	return fl.settings.refuse(cmd, "--read", setting.LiveLoad, live...)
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
