package main

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// removeStaleOutputFirst makes cmd call the remove callback before anything else, even if a flag is invalid. A CI job
// that reads the output directory afterwards therefore never finds the files of an earlier run.
func removeStaleOutputFirst(cmd *cobra.Command, remove func() error) {
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		setRemainingFlags(c, os.Args)
		return errors.Join(c.Parent().FlagErrorFunc()(c, err), remove())
	})
	args := cmd.Args
	cmd.Args = func(c *cobra.Command, given []string) error {
		if err := remove(); err != nil {
			return usageError("failed to remove the output of an earlier run: %w", err)
		}
		return args(c, given)
	}
}

// setRemainingFlags parses the flags that cobra skipped. Cobra stops at the first invalid flag, but a later flag may
// name the output directory.
func setRemainingFlags(cmd *cobra.Command, args []string) {
	for i, arg := range args {
		name, value, joined := strings.Cut(arg, "=")
		name, long := strings.CutPrefix(name, "--")
		f := cmd.Flags().Lookup(name)
		if !long || f == nil || f.Changed {
			continue
		}
		if !joined {
			value = f.NoOptDefVal
		}
		if value == "" && !joined && i+1 < len(args) {
			value = args[i+1]
		}
		_ = cmd.Flags().Set(name, value) // an invalid value is ignored
	}
}
