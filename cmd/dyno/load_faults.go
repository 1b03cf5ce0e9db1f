package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/shell"
	"dyno/internal/setting"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// faultFlags holds the flags of `dyno load` that run the user's commands. No workload file can set them.
type faultFlags struct {
	at, undo []string
	timeout  time.Duration
}

func (fl *faultFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&fl.at, "at", nil,
		`run a shell command at a time since the start, and measure its effect: 'TIME:COMMAND'; repeatable;
the TIME in-sync or in-sync+10s waits for all earlier commands, and until all replicas are in sync;
$DYNO_LEADER, $DYNO_LEADER_ADDRESS and $DYNO_CONTROLLER name brokers`)
	f.StringArrayVar(&fl.undo, "undo", nil,
		"run this shell command when the load stops sending, however it ends, even if dyno is killed; repeatable")
	f.DurationVar(&fl.timeout, "at-timeout", 2*time.Minute, "stop a command of --at or --undo after this time")
}

// apply checks the commands, and adds those of --at to cfg.
func (fl *faultFlags) apply(cmd *cobra.Command, cfg *loadgen.Config) error {
	if fl.timeout <= 0 || cmd.Flags().Changed("at-timeout") && len(fl.at)+len(fl.undo) == 0 {
		return usageError("--at-timeout %v: want more than 0, and a command in --at or --undo", fl.timeout)
	}
	check := func(flag, command string) error {
		if strings.TrimSpace(command) == "" {
			return usageError("--%s has an empty command", flag)
		} else if err := shell.Check(cmd.Context(), command); err != nil {
			return usageError("--%s: the shell cannot run the command: %w", flag, err)
		}
		return nil
	}
	for _, text := range fl.at {
		when, command, found := strings.Cut(text, ":")
		f, valid := parseFaultTime(when)
		if !found || !valid {
			return usageError("--at %.20q: want TIME:COMMAND, such as '60s:kubectl delete pod kafka-1'", when)
		}
		if err := check("at", command); err != nil {
			return err
		}
		f.Text = strings.TrimSpace(command)
		f.Run = reported(cmd.ErrOrStderr(), "the command at "+strings.TrimSpace(when), fl.runner(command))
		cfg.Faults = append(cfg.Faults, f)
	}
	for _, command := range fl.undo {
		if err := check("undo", command); err != nil {
			return err
		}
	}
	return nil
}

// parseFaultTime parses a time such as 60s, in-sync or in-sync+10s.
func parseFaultTime(text string) (f loadgen.Fault, valid bool) {
	text, f.AfterSync = strings.CutPrefix(strings.TrimSpace(text), "in-sync")
	if f.AfterSync && text == "" {
		return f, true
	}
	if f.AfterSync && !strings.HasPrefix(text, "+") {
		return f, false
	}
	f.At, valid = setting.ParseDuration(text)
	return f, valid && f.At >= 0
}

// runner returns the function that runs a command of --at.
func (fl *faultFlags) runner(command string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		variables, err := loadgen.FaultEnvironment(ctx, command)
		if err != nil {
			return "", err
		}
		return shell.Run(ctx, command, fl.timeout, variables...)
	}
}

// reported makes a command announce its start and its failure on a terminal, so that a user need not wait for the
// result. Elsewhere, standard error holds only progress as JSON, and the final error.
func reported(w io.Writer, name string, run func(context.Context) (string, error)) func(context.Context) (string,
	error) {
	const clear = "\r\x1b[K" // the progress bar
	if !stderrIsTerminal() {
		return run
	}
	return func(ctx context.Context) (string, error) {
		fmt.Fprintf(w, "%srunning %s\n", clear, name)
		output, err := run(ctx)
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(w, "%s%s failed: %s\n", clear, name, oneLine(err))
		}
		return output, err
	}
}

// undoing returns a generator that runs the commands of --undo, however the given generator ends.
func (fl *faultFlags) undoing(cmd *cobra.Command, generate generator) generator {
	return func(ctx context.Context, cfg loadgen.Config) (r *loadgen.Result, err error) {
		var armed []*shell.Armed
		defer func() {
			for _, a := range armed { // The load has run them, unless its agents did not start.
				if _, failure := a.Run(context.Background()); failure != nil && r == nil {
					err = errors.Join(err, fmt.Errorf("an undo command failed: %w", failure))
				}
			}
		}()
		for _, command := range fl.undo {
			a, err := shell.Arm(command, fl.timeout)
			if err != nil {
				return nil, exitcode.Wrap(exitcode.Unavailable, err)
			}
			armed = append(armed, a)
			cfg.Undo = append(cfg.Undo, loadgen.Fault{Text: command,
				Run: reported(cmd.ErrOrStderr(), "an undo command", a.Run)})
		}
		return generate(ctx, cfg)
	}
}
