package main

import (
	"context"
	"time"

	"dyno/cmd/internal/kafkactl"

	"github.com/spf13/cobra"
)

// newGroupCommand returns `dyno group`.
func newGroupCommand() *cobra.Command {
	k := &kafkaTool{}
	list := k.command(&cobra.Command{Use: "list", Short: "List the consumer groups"}, 0,
		func(ctx context.Context, _ []string) error { return k.ListGroups(ctx) })
	describe := k.command(&cobra.Command{
		Use: "describe GROUP", Short: "Show a group's members, and its lag in each partition",
	}, 1, func(ctx context.Context, names []string) error { return k.DescribeGroup(ctx, names[0]) })
	remove := k.command(&cobra.Command{
		Use: "delete GROUP…", Short: "Delete groups that have no members, and their committed offsets",
	}, manyNames, k.DeleteGroups)
	remove.Flags().BoolVar(&k.DryRun, "dry-run", false, "check the groups, without deleting them")
	return k.parent(&cobra.Command{
		Use:   "group list|describe|reset-offsets|delete",
		Short: "Inspect and manage the consumer groups of any Kafka cluster",
		Example: `  dyno group list --command-config client.properties
  dyno group describe billing --json
  dyno group reset-offsets billing --to earliest --dry-run`,
	}, list, describe, newGroupReset(k), remove)
}

func newGroupReset(k *kafkaTool) *cobra.Command {
	var r kafkactl.Reset
	var to string
	cmd := &cobra.Command{
		Use: "reset-offsets GROUP --to POSITION", Aliases: []string{"reset", "seek"},
		Short: "Change the committed offsets of a group that has no members",
		Long: `Change the committed offsets of a group that has no members, and print the old and the new offsets.
An offset outside a partition's log is replaced by the nearest end of the log.`,
		Example: `  dyno group reset-offsets billing --to 2026-01-31T08:00:00Z --dry-run   # only print the plan
  dyno group reset-offsets billing --to +1 --topic orders --partitions 3  # skip one record
  dyno group reset-offsets audit --to latest --topic orders --create      # prepare a new group`,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			needsTopic := len(r.Partitions) > 0 || r.Create
			switch {
			case to == "":
				return usageError("--to is required, such as --to earliest; see: %s --help", cmd.CommandPath())
			case len(r.Topics) == 0 && (cmd.Flags().Changed("topic") || needsTopic):
				return usageError("want --topic with the name of a topic")
			}
			r.To, err = kafkactl.ParsePosition(to, time.Now())
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&to, "to", "", positionHelp+"a shift from the committed offset (-10, +10)")
	f.StringSliceVar(&r.Topics, "topic", nil, "topics to reset (default all partitions with a committed offset)")
	f.Int32SliceVar(&r.Partitions, "partitions", nil, "with --topic: partitions to reset, such as 0,2; all if omitted")
	f.BoolVar(&r.Create, "create", false, "with --topic: create the group if it does not exist")
	f.BoolVar(&k.DryRun, "dry-run", false, "print the plan without changing any offset")
	return k.command(cmd, 1, func(ctx context.Context, names []string) error {
		return k.ResetOffsets(ctx, names[0], r)
	})
}
