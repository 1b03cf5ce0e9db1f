//go:build linux

package main

import (
	"dyno/bench"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

// lend gives the agents to the lab for the duration of the callback, if the flags ask for agents.
func (fl *agentFlags) lend(cmd *cobra.Command, opt *bench.Options, benchmark func() error) error {
	if fl.count > 0 {
		pool, err := fl.pool(cmd)
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		defer pool.Close()
		opt.Agents.Count = fl.count
		opt.Agents.Wait = pool.Wait
		opt.Agents.Run = pool.Run
	}
	return benchmark()
}
