//go:build linux

package main

import "github.com/spf13/cobra"

// subcommands lists the constructors of the subcommands, in the order of the help text.
var subcommands = []func() *cobra.Command{
	newBenchCommand, newHistoryCommand, newBisectCommand, newCompareCommand, newGateCommand, newInitCommand,
	newTrialsCommand,
	newExperimentCommand, newLoadCommand, newLearnCommand, newMaxrateCommand, newReplayCommand, newReportCommand,
	newAgentCommand, newUnpackCommand,
	newTopicCommand, newGroupCommand, newUserCommand, newACLCommand, newQuotaCommand,
	newUpCommand, newFormatCommand, newServeCommand, newClusterCommand, newBackupCommand,
	newRestoreCommand, newWALCommand,
}

// noResults is the output of `dyno report` if there are no results.
const noResults = "no results yet: run `dyno bench`"
