package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/kafkactl"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// kafkaTool holds the flags that the subcommands of `dyno topic`, `group`, `user`, `acl` and `quota` share. They can
// share one client, because a process runs only one subcommand.
type kafkaTool struct {
	kafkactl.Client
	brokers []string
	login   clusterFlags
}

// parent adds the subcommands and their shared flags to cmd.
func (k *kafkaTool) parent(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Long = cmd.Short + ".\nExit codes: 0 success, 64 usage error, 69 could not connect, or any request failed."
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	f := cmd.PersistentFlags()
	f.StringSliceVar(&k.brokers, "brokers", nil, "bootstrap brokers, host:port,… (default "+localBroker+")")
	addAliases(f.Lookup("brokers"), loadgen.Settings(new(loadgen.Config)).Find("brokers").Aliases...)
	f.BoolVar(&k.JSON, "json", false, "print JSON")
	f.DurationVar(&k.Timeout, "timeout", 15*time.Second, "time limit for connecting, and for each request")
	k.login.register(f)
	cmd.AddCommand(subcommands...)
	return cmd
}

const localBroker = "127.0.0.1:9092"

// manyNames means that a command takes one or more names.
const manyNames = -1

// command makes cmd check that it has the given number of names, connect to the cluster, and call run.
func (k *kafkaTool) command(cmd *cobra.Command, count int, run func(context.Context, []string) error) *cobra.Command {
	cmd.Args = func(cmd *cobra.Command, names []string) error {
		rightCount := len(names) == count || count == manyNames && len(names) > 0
		// The error does not quote the arguments, because one of them may be part of a password.
		if slices.Contains(names, "") || !rightCount {
			return usageError("wrong number of names, or an empty name: want %s", cmd.UseLine())
		}
		if k.Timeout < time.Second {
			return usageError("--timeout %v: want at least 1s", k.Timeout)
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, names []string) (err error) {
		cfg := loadgen.Config{Brokers: k.brokers, ConnectTimeout: k.Timeout}
		if err := k.login.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
			return err
		}
		// An empty --brokers, as from an unset shell variable, must not select the local cluster.
		if len(cfg.Brokers) == 0 && !cmd.Flags().Changed("brokers") && !cmd.Flags().Changed("command-config") {
			cfg.Brokers = []string{localBroker}
		}
		if k.Kafka, err = loadgen.Connect(cmd.Context(), cfg); errors.Is(err, loadgen.ErrUsage) {
			return exitcode.Wrap(exitcode.Usage, err)
		} else if err != nil {
			return exitcode.Wrap(exitcode.Unavailable, err)
		}
		defer k.Kafka.Close()
		k.Out, k.Terminal = cmd.OutOrStdout(), term.IsTerminal(int(os.Stdout.Fd()))
		err = run(cmd.Context(), names)
		return exitcode.Wrap(cmp.Or(exitcode.Of(err), exitcode.Unavailable), err)
	}
	return cmd
}

// newTopicCommand returns `dyno topic`.
func newTopicCommand() *cobra.Command {
	k := &kafkaTool{}
	var internal bool
	list := k.command(&cobra.Command{Use: "list", Short: "List the topics"}, 0,
		func(ctx context.Context, _ []string) error { return k.ListTopics(ctx, internal) })
	list.Flags().BoolVar(&internal, "internal", false, "include internal topics, such as __consumer_offsets")
	describe := k.command(&cobra.Command{
		Use: "describe TOPIC", Short: "Show a topic's own configs, and the replicas and offsets of its partitions",
	}, 1, func(ctx context.Context, names []string) error { return k.DescribeTopic(ctx, names[0]) })
	remove := k.command(&cobra.Command{
		Use: "delete TOPIC…", Short: "Permanently delete the topics with exactly these names, and all their records",
	}, manyNames, k.DeleteTopics)
	remove.Flags().BoolVar(&k.DryRun, "dry-run", false, "check the topics, without deleting them")
	return k.parent(&cobra.Command{
		Use:   "topic list|describe|create|delete|config|produce|consume",
		Short: "Manage the topics of any Kafka cluster, and write or read records",
		Example: `  dyno topic create orders --partitions 6 --rf 3
  echo hello | dyno topic produce orders
  dyno topic consume orders --until-end
  dyno topic list --brokers a:9093 --tls --sasl scram-512:alice:password.txt --json`,
	}, list, describe, newTopicCreate(k), remove, newTopicConfig(k), newTopicProduce(k), newTopicConsume(k))
}

func newTopicCreate(k *kafkaTool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create TOPIC…", Short: "Create topics",
		Example: "  dyno topic create orders payments --partitions 6 --rf 3 --topic-config retention.ms=86400000",
	}
	partitions := cmd.Flags().Int32P("partitions", "p", -1, "number of partitions; -1 selects the cluster's default")
	replicas := cmd.Flags().Int16P("rf", "r", -1, "replication factor; -1 selects the cluster's default")
	pairs := cmd.Flags().StringArrayP("config", "c", nil, "topic config, KEY=VALUE; repeatable")
	var configs map[string]*string
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		configs, err = kafkactl.ParseConfigs(*pairs, nil)
		return err
	}
	return k.command(cmd, manyNames, func(ctx context.Context, names []string) error {
		return k.CreateTopics(ctx, names, *partitions, *replicas, configs)
	})
}

func newTopicConfig(k *kafkaTool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "config TOPIC", Short: "Show all configs of a topic, or change some of them",
		Example: "  dyno topic config orders --set retention.ms=3600000 --delete retention.bytes",
	}
	set := cmd.Flags().StringArray("set", nil, "config to set, KEY=VALUE; repeatable")
	remove := cmd.Flags().StringArray("delete", nil, "config that returns to its default; repeatable")
	var changes map[string]*string
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		changes, err = kafkactl.ParseConfigs(*set, *remove)
		return err
	}
	return k.command(cmd, 1, func(ctx context.Context, names []string) error {
		return k.ConfigureTopic(ctx, names[0], changes)
	})
}
