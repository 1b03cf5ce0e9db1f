//go:build linux

package main

import (
	"fmt"
	"io"
	"strings"

	"dyno/cmd/internal/localcluster"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/wal/vfs"

	"github.com/spf13/cobra"
)

// formatFlags holds the flags of `dyno format`.
type formatFlags struct {
	data, cluster  string
	user, password string // The password flag names a file or a variable.
	node           int32
	rejoin         bool
	leases         bool
}

// newFormatCommand returns `dyno format`.
func newFormatCommand() *cobra.Command {
	var fl formatFlags
	cmd := &cobra.Command{
		Use:   "format --data DIR --cluster-id ID --node-id N",
		Short: "Initialize the data directory of a node",
		Long: `Initialize the data directory of a node. A directory that is already formatted is rejected.
Use --rejoin for a cluster member that has lost its data directory. When that node starts, the cluster readmits it with
an empty log, assigns it new replicas, and sends it their data. The other nodes must form a majority on their own.

--user creates the first user of a new cluster, who is usually a superuser. Give all nodes the same user and password.
The directory stores only SCRAM keys. A cluster that has ever had a user ignores this user.`,
		Example: `  dyno format --data ./data --cluster-id lab --node-id 1
  dyno format --rejoin --data ./data --cluster-id lab --node-id 3
  dyno format --data ./data --cluster-id lab --node-id 1 --user admin --password-from password.txt`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fl.check(); err != nil {
				return err
			}
			if err := fl.format(cmd.ErrOrStderr()); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "formatted %s for node %d of cluster %s\n", fl.data, fl.node, fl.cluster)
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&fl.data, "data", "", "directory to format; created if missing")
	f.StringVar(&fl.cluster, "cluster-id", "", "cluster ID, the same for all nodes")
	f.Int32Var(&fl.node, "node-id", 0, "node ID, from 1, unique in the cluster")
	f.BoolVar(&fl.rejoin, "rejoin", false, "the node is a cluster member that has lost its data directory")
	f.BoolVar(&fl.leases, "leases", false, leasesHelp)
	f.StringVar(&fl.user, "user", "", "name of the cluster's first user")
	f.StringVar(&fl.password, "password-from", "", passwordHelp)
	return cmd
}

func (fl *formatFlags) format(warnings io.Writer) error {
	var options []engine.FormatOption
	if fl.rejoin {
		options = append(options, engine.Rejoin)
	}
	if fl.leases {
		options = append(options, engine.Leases)
	}
	if fl.user == "" {
		return nodeError(engine.Format(vfs.OS(), fl.data, fl.cluster, ids.NodeID(fl.node), options...))
	}
	password, err := readPassword(fl.password, warnings)
	if err != nil {
		return err
	}
	return nodeError(
		engine.FormatWithUser(vfs.OS(), fl.data, fl.cluster, ids.NodeID(fl.node), fl.user, password, options...))
}

const leasesHelp = "use leader leases instead of quorum checks for reads; set on all nodes, cannot be changed later"

func (fl *formatFlags) check() error {
	switch {
	case fl.data == "":
		return usageError("format needs --data, the directory to format")
	case fl.cluster == "":
		return usageError("format needs --cluster-id, the same ID for all nodes; a new cluster could use %s",
			localcluster.NewClusterID())
	case strings.ContainsAny(fl.cluster, " \t\n/"):
		return usageError("cluster ID %q must not contain spaces or slashes", fl.cluster)
	case (fl.user == "") != (fl.password == ""):
		return usageError("--user and --password-from must be given together")
	case fl.node <= 0:
		return usageError("format needs --node-id, a positive number that is unique in the cluster")
	}
	return nil
}
