package main

import (
	"github.com/spf13/cobra"
)

// labOutputs returns the paths that a command of the lab may have written, and nil for any other command.
func labOutputs(cmd *cobra.Command) []string {
	if cmd.Flag("results") == nil && cmd.Name() != "report" {
		return nil
	}
	paths := []string{"results", "profiles"}
	for _, name := range []string{"results", "out", "root", "svg"} {
		if f := cmd.Flag(name); f != nil && f.Value.String() != "" {
			paths = append(paths, f.Value.String())
		}
	}
	return paths
}
