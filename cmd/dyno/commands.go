//go:build linux

package main

import "github.com/spf13/cobra"

// subcommands returns the commands of this platform. commandGroups orders them.
func subcommands() []*cobra.Command {
	return []*cobra.Command{
		newCompareCommand(), newLoadCommand(), newGateCommand(), newReplayCommand(),
		newBenchCommand(), newMaxrateCommand(), newLearnCommand(), newExperimentCommand(), newReportCommand(),
		newBisectCommand(), newHistoryCommand(), newTrialsCommand(), newInitCommand(),
		newAgentCommand(), newUnpackCommand(),
		newUpCommand(), newFormatCommand(), newServeCommand(), newClusterCommand(), newBackupCommand(),
		newRestoreCommand(), newWALCommand(),
		newTopicCommand(), newGroupCommand(), newUserCommand(), newACLCommand(), newQuotaCommand(),
	}
}

// noResults is the output of `dyno report` if there are no results.
const noResults = "no results yet: run `dyno bench`"
