//go:build linux

package main

import (
	"dyno/bench/counters/replay"

	"github.com/spf13/cobra"
)

// newReplayCommand returns the hidden command that replays the fixed workload of `dyno gate` once. The counter check of
// `dyno gate` runs this command several times.
func newReplayCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "replay",
		Short:  "Replay the gate's workload once and print the counters",
		Hidden: true,
		Args:   noArgs,
		Run:    func(cmd *cobra.Command, _ []string) { replay.Main(cmd.OutOrStdout()) },
	}
}
