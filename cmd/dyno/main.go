// Command dyno is a Kafka-compatible broker and a benchmark lab for replicated logs.
//
// Each subcommand parses its flags into a configuration and calls the package that implements it: engine, bench,
// loadgen, or one of the internal packages backup, clusterctl, countergate, kafkactl and localcluster. Those packages
// never handle flags or signals, and never call os.Exit. An error is printed as one line on standard error that says
// what went wrong and what to do.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"dyno/cmd/internal/exitcode"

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
	for _, newCommand := range subcommands {
		root.AddCommand(newCommand())
	}
	root.AddCommand(newVersionCommand(), newShareCommand())
	registerCompletions(root)
	return root
}

// shutdownSignals returns the signals that stop a command gracefully. If SIGHUP is ignored, as under nohup, it stays
// ignored.
func shutdownSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// pipeWriter stops the command gracefully when the process that reads the command's output closes the pipe. A SIGPIPE
// handler could not do this, because SIGPIPE is also raised when a client of the broker disconnects.
type pipeWriter struct {
	f    *os.File
	stop context.CancelFunc
}

func (p *pipeWriter) Write(b []byte) (int, error) {
	n, err := p.f.Write(b)
	if errors.Is(err, syscall.EPIPE) {
		p.stop()
	}
	return n, err
}

func stderrIsTerminal() bool { return term.IsTerminal(int(os.Stderr.Fd())) }

// run executes the command line and returns the exit code. The first shutdown signal cancels the command, and a second
// signal kills the process. A second SIGHUP does not, because a terminal that closes causes two of them.
func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), shutdownSignals()...)
	defer stop()
	context.AfterFunc(ctx, stop)
	// Catch and discard SIGPIPE, so that a write to a closed pipe returns EPIPE instead of killing the process.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	root := newRootCommand()
	root.SetOut(&pipeWriter{os.Stdout, stop})
	root.SetErr(&pipeWriter{os.Stderr, stop})
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	if _, logged := errors.AsType[loggedError](err); !logged {
		fmt.Fprintln(os.Stderr, "dyno:", oneLine(err))
	}
	return exitCode(err, os.Args[1:])
}

// exitCode returns the exit code for err. An error without a code, such as an error from cobra, counts as a usage
// error. `git bisect run` reads exit codes 1 to 127 as a verdict on the commit, so a usage error in
// `dyno bisect --step` becomes exitAbort.
func exitCode(err error, args []string) int {
	code := cmp.Or(exitcode.Of(err), exitcode.Usage)
	if code == exitcode.Usage && len(args) > 0 && args[0] == "bisect" && slices.Contains(args, "--step") {
		return exitAbort
	}
	return code
}

func main() { os.Exit(run()) }
