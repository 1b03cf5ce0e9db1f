//go:build linux

package main

import (
	"context"
	"fmt"

	"dyno/cmd/internal/clusterctl"

	"github.com/spf13/cobra"
)

// nodeCommand adds the required flag --node and the optional flag --dry-run to cmd. When cmd executes, it passes their
// values to the run callback.
func nodeCommand(cmd *cobra.Command, run func(ctx context.Context, node int32, dryRun bool) error) *cobra.Command {
	node := cmd.Flags().Int32("node", 0, "ID of the node")
	dryRun := cmd.Flags().Bool("dry-run", false, "print what would be copied, without changing anything")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *node <= 0 {
			return usageError("want --node N, a node ID above 0")
		}
		return run(cmd.Context(), *node, *dryRun)
	}
	return cmd
}

func newClusterAddNode(c *clusterctl.Client) *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "add-node --node N [--dry-run]",
		Short: "Register a new node with the cluster",
		Long: `Register a new node with the cluster. Then format an empty directory with the cluster ID, and start the
node with the address of any running node. The new node receives its share of the replicas automatically.`,
		Example: `  dyno cluster add-node --node 4 --admin 10.0.0.1:9292

  # on the new machine:
  dyno format --data ./data --cluster-id lab --node-id 4
  dyno serve --data ./data --kafka 10.0.0.4:9092 --raft 10.0.0.4:9192 --peers 1@10.0.0.1:9192,4@10.0.0.4:9192`,
	}, func(ctx context.Context, node int32, dryRun bool) error {
		if dryRun {
			return c.Rebalance(ctx, clusterctl.Rebalance{Join: node, DryRun: true})
		}
		return c.AddNode(ctx, node)
	})
}

func newClusterRemoveNode(c *clusterctl.Client) *cobra.Command {
	cmd := nodeCommand(&cobra.Command{
		Use:   "remove-node --node N [--dry-run]",
		Short: "Move a node's replicas to other nodes, and remove the node from the cluster",
		Long: `Move a node's replicas to other nodes, wait for the moves, and permanently remove the node, which then
stops. If the command is interrupted, the moves continue: run it again to resume, or undo the moves with
dyno cluster rebalance --cancel. The remaining nodes must be able to hold the replicas, and a majority of them must be
running. Without --fewer-racks, the removal is also rejected if partitions would span fewer racks or sites. If the
node runs while another node is down, the command warns, and proceeds unless you interrupt it within 10 s.`,
		Example: `  dyno cluster remove-node --node 4 --dry-run   # print what would be copied, and the minimum duration
  dyno cluster remove-node --node 4`,
	}, func(ctx context.Context, node int32, dryRun bool) error {
		if dryRun {
			return c.Rebalance(ctx, clusterctl.Rebalance{Empty: []string{fmt.Sprint(node)}, DryRun: true})
		}
		return c.RemoveNode(ctx, node)
	})
	cmd.Flags().BoolVar(&c.FewerRacks, "fewer-racks", false, fewerRacksHelp)
	return cmd
}

func newClusterReplaceNode(c *clusterctl.Client) *cobra.Command {
	var with int32
	cmd := nodeCommand(&cobra.Command{
		Use:   "replace-node --node N --with M [--dry-run]",
		Short: "Replace a node with a new node",
		Long: `Register node M, wait until you have started it, and then remove node N as remove-node does.
If the command is interrupted, run it again to resume.`,
		Example: "  dyno cluster replace-node --node 2 --with 4",
	}, func(ctx context.Context, node int32, dryRun bool) error {
		switch {
		case with <= 0 || with == node:
			return usageError("the ID of the new node is missing or invalid: want --with ID")
		case dryRun:
			return c.Rebalance(ctx, clusterctl.Rebalance{Empty: []string{fmt.Sprint(node)}, Join: with, DryRun: true})
		}
		return c.ReplaceNode(ctx, node, with)
	})
	cmd.Flags().Int32Var(&with, "with", 0, "ID of the new node")
	cmd.Flags().BoolVar(&c.FewerRacks, "fewer-racks", false, fewerRacksHelp)
	return cmd
}

func newClusterRecover(c *clusterctl.Client) *cobra.Command {
	var lost []string
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover --lost 4,5,6 [--yes]",
		Short: "Force recovery after nodes, such as a whole site, are permanently lost",
		Long: `Force the cluster to continue without nodes that will never come back, even if they were the majority.
The command prints the data that may be lost, and changes nothing without --yes. All other nodes must be running.
Partitions regain their replication factor if enough nodes remain. A lost node cannot rejoin with its old data: delete
its directory, and add the node again.`,
		Example: `  dyno cluster recover --lost 4,5,6         # print what would be lost
  dyno cluster recover --lost 4,5,6 --yes   # continue without these nodes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(lost) == 0 {
				return usageError("want --lost with the IDs of the lost nodes, such as --lost 4,5,6")
			}
			return c.Recover(cmd.Context(), lost, yes)
		},
	}
	cmd.Flags().StringSliceVar(&lost, "lost", nil, "IDs of the nodes that are permanently lost")
	cmd.Flags().BoolVar(&yes, "yes", false, "perform the recovery")
	cmd.Flags().BoolVar(&c.JSON, "json", false, "print JSON")
	return cmd
}
