// Command dyno is a Kafka-compatible broker and a benchmark lab for replicated logs.
//
// Each subcommand parses its flags into a configuration and calls the package that implements it: engine, bench,
// loadgen, or one of the internal packages backup, clusterctl, countergate, kafkactl and localcluster. Those packages
// never handle flags or signals, and never call os.Exit. An error is printed as one line on standard error that says
// what went wrong and what to do.
package main

import (
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "dyno",
		Short:         "A Kafka-compatible log broker, and a lab that measures Kafka clusters",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       versionText(),
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usageError("%w; see: %s --help", err, cmd.CommandPath())
	})
	cobra.EnableCommandSorting = false
	root.SetHelpFunc(printHelp)
	addGrouped(root, append(subcommands(), newVersionCommand(), newShareCommand()))
	root.AddCommand(helpTopics()...)
	acceptAliases(root)
	registerCompletions(root)
	return root
}

func stderrIsTerminal() bool { return term.IsTerminal(int(os.Stderr.Fd())) }

func main() { os.Exit(run()) }
