//go:build linux

package main

import (
	"log/slog"

	"dyno/cmd/internal/localcluster"
	"dyno/cmd/internal/nodeconfig"

	"github.com/spf13/cobra"
)

// newUpCommand returns `dyno up`.
func newUpCommand() *cobra.Command {
	var c localcluster.Config
	cmd := &cobra.Command{
		Use:   "up --data DIR [--nodes 3]",
		Short: "Run a local cluster with one child process per node",
		Long: `Run a local cluster on loopback until SIGINT or SIGTERM, with one child process per node. The addresses
are printed once every node serves. If a node exits, the other nodes keep running.

Node i listens for Kafka clients on port kafka-port+i-1. Its Raft port is 100 higher, and its HTTP port 200 higher.
An empty or missing DIR is formatted. A DIR that dyno up created earlier is reused. DIR/node-N contains the node's data,
its log file and its node.yaml. To start that node separately, pass its node.yaml to dyno serve --config. The default
replication factor is 3, or the number of nodes if that is smaller.

With --secure, a new cluster gets TLS on all ports, the superuser admin, and ACLs that deny everything to other users.
DIR/client.properties logs in as admin, for dyno's commands and Kafka's tools. DIR/kcat.conf does so for kcat -F.`,
		Example: `  dyno up --nodes 3 --data ./cluster
  dyno up --nodes 1 --data ./cluster --kafka-port 19092 --json
  dyno up --nodes 3 --data ./secure --secure`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withLogger(cmd, c.LogLevel, c.LogFormat, func(log *slog.Logger) error {
				notices := cmd.ErrOrStderr()
				if c.LogFormat == nodeconfig.FormatJSON {
					notices = slog.NewLogLogger(log.Handler(), slog.LevelWarn).Writer()
				}
				return nodeError(localcluster.Run(cmd.Context(), c, cmd.OutOrStdout(), notices))
			})
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&c.Nodes, "nodes", 1, "number of nodes")
	f.StringVar(&c.Dir, "data", "", "directory of the cluster; created if missing")
	f.IntVar(&c.KafkaPort, "kafka-port", 9092, "Kafka port of node 1")
	f.StringVar(&c.Transport, "transport", "", transportHelp)
	f.StringVar(&c.ConfigFile, "config", "",
		"node.yaml for all nodes; its IDs, data, addresses and peers are overridden (default the files in DIR)")
	f.BoolVar(&c.Leases, "leases", false, leasesHelp)
	f.BoolVar(&c.Secure, "secure", false, "create the cluster with certificates, a user and ACLs")
	f.BoolVar(&c.JSON, "json", false, "print one JSON object instead of the bootstrap line")
	addLogFlags(cmd, &c.LogLevel, &c.LogFormat)
	return cmd
}
