//go:build linux

package main

import (
	"fmt"

	"dyno/bench"

	"github.com/spf13/cobra"
)

const initLong = `Prepare the repository of any Kafka-protocol broker or proxy for dyno compare, dyno gate and
dyno bisect. The command writes dyno.yaml, a workload and a GitHub workflow, and keeps the files that exist. Edit
dyno.yaml, and then run dyno compare --base HEAD~1. The dyno.yaml in the working tree applies to all commits.

The workflow builds dyno from --dyno-git, or downloads --dyno-archive. It needs no secrets or repository variables, so
it also runs for pull requests from forks. Without these flags, fill in the URL at the top of the workflow.

The commands in dyno.yaml run under sh -e in a fresh checkout of the commit, whose hash is $DYNO_COMMIT. The commands
start and ready also get these variables. All ports are on 127.0.0.1.

  DYNO_NODE, DYNO_NODES     the number of this node, from 1, and the number of nodes
  DYNO_DIR                  an empty directory for this node's data
  DYNO_PORT                 the port on which this node must serve Kafka clients
  DYNO_PORT2 to DYNO_PORT4  more free ports for this node
  DYNO_PORTS, DYNO_PORTS2…  these ports for all nodes, separated by spaces

dyno.yaml has these keys:

`

// newInitCommand returns `dyno init`.
func newInitCommand() *cobra.Command {
	var source bench.WorkflowSource
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Prepare the repository of another broker or proxy for compare, gate and bisect",
		Long:  initLong + keyList(bench.ProjectKeys()),
		Example: "  dyno init && $EDITOR dyno.yaml && dyno compare --base HEAD~1\n" +
			"  dyno init --dyno-git https://example.com/dyno.git --dyno-ref v1.0.0",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			lines, err := bench.InitProjectFrom(cmd.Context(), ".", source)
			for _, line := range lines {
				fmt.Fprintln(cmd.OutOrStdout(), line)
			}
			if err == nil {
				fmt.Fprintln(cmd.OutOrStdout(), "next: edit dyno.yaml, then run: dyno compare --base HEAD~1")
			}
			return err
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&source.Git, "dyno-git", "", "URL of the git repository from which the workflow builds dyno")
	f.StringVar(&source.Ref, "dyno-ref", "", "commit, tag or branch of --dyno-git (default its default branch)")
	f.StringVar(&source.Archive, "dyno-archive", "", "URL of a tar archive of dyno, instead of --dyno-git")
	f.StringVar(&source.SHA256, "dyno-sha256", "", "checksum of --dyno-archive")
	return cmd
}

func addProjectFlag(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "project", "", "file that says how to build and start a broker other than dyno; "+
		"see dyno init (default dyno.yaml in the top directory of the repository)")
}

// findProject sets the path of the project file, unless --project was given or this is a checkout of dyno.
func findProject(cmd *cobra.Command, path *string) (err error) {
	if *path == "" {
		*path, err = bench.FindProject(cmd.Context(), ".")
	}
	return err
}
