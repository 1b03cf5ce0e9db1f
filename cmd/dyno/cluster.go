//go:build linux

package main

import (
	"errors"

	"dyno/cmd/internal/clusterctl"
	"dyno/cmd/internal/exitcode"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// newClusterCommand returns `dyno cluster`. Its subcommands can share one admin client, because a process runs only one
// subcommand.
func newClusterCommand() *cobra.Command {
	c := &clusterctl.Client{Terminal: stderrIsTerminal()}
	var login clusterFlags
	cmd := &cobra.Command{
		Use: "cluster status|verify|add-node|remove-node|replace-node|rebalance|recover|move|transfer|upgrade " +
			"--admin ADDR",
		Short: "Inspect a running cluster, change its nodes, move replicas, or finish an upgrade",
		Long: `Inspect or change a running cluster through the admin address of any of its nodes.
The TLS flags select HTTPS, over which the user and the password of --sasl or --command-config log in.
Exit codes: 0 success, 1 replicas differ, 64 usage error, 69 the request failed or was rejected.`,
		Example: `  dyno cluster status --admin 127.0.0.1:9292
  dyno cluster status --command-config client.properties
  dyno cluster verify --topic t
  dyno cluster add-node --node 4
  dyno cluster rebalance --dry-run
  dyno cluster move --topic t --partition 0 --node-ids 2,3,4
  dyno cluster move --topic t --partition 0 --cancel
  dyno cluster transfer --topic t --partition 0
  dyno cluster upgrade`,
		Args: noArgs,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			c.Out, c.Progress = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return exitcode.Wrap(exitcode.Usage, adminLogin(&login, c))
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().StringVar(&c.Admin, "admin", "127.0.0.1:9292", "admin address of a node, host:port")
	login.register(cmd.PersistentFlags())
	cmd.AddCommand(newClusterStatus(c), newClusterVerify(c), newClusterMove(c), newClusterTransfer(c),
		newClusterAddNode(c), newClusterRemoveNode(c), newClusterReplaceNode(c), newClusterRebalance(c),
		newClusterRecover(c), newClusterUpgrade(c))
	for _, sub := range cmd.Commands() {
		sub.Args = noArgs
	}
	return cmd
}

// adminLogin copies the TLS settings, the user and the password from the flags to c.
func adminLogin(fl *clusterFlags, c *clusterctl.Client) (err error) {
	var cfg loadgen.Config
	if err := fl.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL); err != nil {
		return err
	}
	c.User = cfg.SASL.User
	if cfg.SASL.Mechanism != "" {
		if !cfg.TLS.On() {
			return errors.New("a password is never sent over plain HTTP: add --tls-ca, or leave out the login flags")
		}
		c.Password, err = cfg.SASL.Password()
	}
	if err == nil && cfg.TLS.On() {
		c.TLS, err = cfg.TLS.Load()
	}
	return err
}

func newClusterStatus(c *clusterctl.Client) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster, its problems and its nodes",
		Long: `Show the health of the cluster in the first line: healthy, degraded or critical. Then show each problem
with what to do about it, the nodes, and the moves in progress. The gossip table shows what the queried node has learned
by probing its peers, and is only informational. The status page at http://ADDR/ also shows topics and consumer groups.
The exit code is 0 whatever the health is, and 69 if the node does not answer or is still starting.`,
		Example: `  dyno cluster status --admin 127.0.0.1:9292
  dyno cluster status --partitions
  dyno cluster status --json | jq -r .health.state`,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.Status(cmd.Context()) },
	}
	cmd.Flags().BoolVar(&c.Partitions, "partitions", false, "list the leader and the replicas of every partition")
	cmd.Flags().BoolVar(&c.JSON, "json", false, "print JSON")
	return cmd
}

func newClusterVerify(c *clusterctl.Client) *cobra.Command {
	var topic string
	cmd := &cobra.Command{
		Use:   "verify [--topic T]",
		Short: "Check that all replicas of each partition contain the same bytes",
		Long: `Have each node read its replicas up to the currently committed offset, and compare the checksums.
The output lists all damaged data, and the nodes repair that data from other replicas. No replica is stopped.
A replica that is still being copied is skipped.
This reads all data on the nodes, so it competes with clients for disk and CPU.
Exit codes: 0 all replicas match, 1 replicas are damaged, differ or did not respond, 64 usage error,
69 the request failed, or log compaction kept changing a partition.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.Verify(cmd.Context(), topic) },
	}
	cmd.Flags().StringVar(&topic, "topic", "", "topic to verify (default all)")
	cmd.Flags().BoolVar(&c.JSON, "json", false, "print JSON")
	return cmd
}

// partitionCommand adds the required flags --topic and --partition to cmd. When cmd executes, it passes their values to
// the run callback.
func partitionCommand(cmd *cobra.Command, run func(cmd *cobra.Command, topic string, p int32) error) *cobra.Command {
	topic := cmd.Flags().String("topic", "", "topic name")
	partition := cmd.Flags().Int32("partition", -1, "partition number")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *topic == "" || *partition < 0 {
			return usageError("--topic and --partition are required")
		}
		return run(cmd, *topic, *partition)
	}
	return cmd
}

func newClusterMove(c *clusterctl.Client) *cobra.Command {
	var nodes []string
	var cancel bool
	cmd := partitionCommand(&cobra.Command{
		Use:   "move --topic T --partition N --node-ids 1,2,3 | --cancel",
		Short: "Reassign a partition to the given nodes, the preferred leader first",
		Long: `Reassign a partition to the given nodes. The first node is the preferred leader. The command returns once
the move is recorded; dyno cluster status shows the moves in progress. A new replica receives the whole log before it
becomes a voter. A node that is no longer a replica deletes its copy.`,
	}, func(cmd *cobra.Command, topic string, partition int32) error {
		if cancel == (len(nodes) > 0) {
			return usageError("give either --nodes 1,2,3 to start a move, or --cancel to cancel a move")
		}
		return c.Move(cmd.Context(), topic, partition, nodes)
	})
	cmd.Flags().StringSliceVar(&nodes, "nodes", nil, "IDs of the nodes that will hold the replicas")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the move in progress")
	return cmd
}

func newClusterTransfer(c *clusterctl.Client) *cobra.Command {
	return partitionCommand(&cobra.Command{
		Use:   "transfer --topic T --partition N",
		Short: "Transfer the leadership of a partition to its preferred replica",
	}, func(cmd *cobra.Command, topic string, p int32) error { return c.Transfer(cmd.Context(), topic, p) })
}

func newClusterRebalance(c *clusterctl.Client) *cobra.Command {
	var r clusterctl.Rebalance
	cmd := &cobra.Command{
		Use:   "rebalance [--empty 4] [--dry-run] | --cancel",
		Short: "Spread replicas, leaders and bytes evenly over the nodes, or move all replicas off some nodes",
		Long: `Spread replicas, leaders and bytes evenly over the nodes and over all racks, copying as few replicas as
possible. The command prints the plan and returns once the plan is recorded; dyno cluster status shows the moves in
progress. Clients are not interrupted. A node that is down keeps its replicas. Only one plan runs at a time.`,
		Example: `  dyno cluster rebalance --dry-run     # only print the plan
  dyno cluster rebalance               # after adding a node
  dyno cluster rebalance --empty 4     # before removing node 4
  dyno cluster rebalance --cancel      # cancel the unfinished moves`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hasPlanFlags := r.DryRun || c.JSON || len(r.Empty) > 0
			if r.Cancel && hasPlanFlags {
				return usageError("--cancel cannot be combined with --dry-run, --empty or --json")
			}
			return c.Rebalance(cmd.Context(), r)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&r.Empty, "empty", nil, "IDs of nodes to empty; they receive no replicas until --cancel")
	f.BoolVar(&c.FewerRacks, "fewer-racks", false, fewerRacksHelp)
	f.BoolVar(&r.DryRun, "dry-run", false, "print the plan without moving anything")
	f.BoolVar(&r.Cancel, "cancel", false, "cancel all moves in progress, and let emptied nodes receive replicas again")
	f.BoolVar(&c.JSON, "json", false, "print JSON")
	return cmd
}

const fewerRacksHelp = "allow emptying the last node of a rack or site, although partitions then span fewer of them"

func newClusterUpgrade(c *clusterctl.Client) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade",
		Short: "Finish an upgrade: enable features that older versions cannot read",
		Long: `Raise the cluster level to the level of this dyno, after every node has been upgraded. The nodes may
then write data that older versions cannot read, so a downgrade is no longer possible. The command fails, and names the
node, if a node is down or runs an older version. dyno cluster status shows the level.`,
		Example: "  dyno cluster upgrade --admin 127.0.0.1:9292",
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.Upgrade(cmd.Context()) },
	}
}
