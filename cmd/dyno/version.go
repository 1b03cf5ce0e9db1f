package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"dyno/bench/record"

	"github.com/spf13/cobra"
)

// hashDigits is the length of an abbreviated commit hash.
const hashDigits = 12

// newVersionCommand returns `dyno version`, which prints the same line as `dyno --version`.
func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version or commit, the Go version and the platform",
		Args:  noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), versionText())
			return err
		},
	}
}

// versionText returns the version line of the running binary.
func versionText() string {
	version := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		version = info.Main.Version
	}
	return describe(version, record.Source())
}

// shortVersion returns the version line without the version of Go and the platform.
func shortVersion() string {
	short, _, _ := strings.Cut(versionText(), ", "+runtime.Version())
	return short
}

// describe formats a module version and a commit as one line. Go sets the version only if it queried git during the
// build; otherwise the version is "(devel)".
func describe(version string, c record.Commit) string {
	var known []string
	if version, _, _ = strings.Cut(version, "+"); version != "" && version != "(devel)" {
		known = append(known, version)
	}
	if c.Hash != record.Unknown {
		known = append(known, "commit "+c.Hash[:min(len(c.Hash), hashDigits)])
	}
	if c.Dirty {
		known = append(known, "with changes")
	}
	return fmt.Sprintf("dyno %s, %s %s/%s", cmp.Or(strings.Join(known, ", "), "of an unknown commit"),
		runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
