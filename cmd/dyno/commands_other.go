//go:build !linux

package main

import "github.com/spf13/cobra"

// subcommands returns the commands that need no broker. Brokers, and the benchmarks that start them, run only on Linux.
func subcommands() []*cobra.Command {
	return []*cobra.Command{
		newLoadCommand(), newLearnCommand(), newReportCommand(), newAgentCommand(), newUnpackCommand(),
		newTopicCommand(), newGroupCommand(), newUserCommand(), newACLCommand(), newQuotaCommand(),
	}
}

// noResults is the output of `dyno report` if there are no results.
const noResults = "no results here: run `dyno bench` on Linux, then copy its results directory here"
