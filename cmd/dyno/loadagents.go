package main

import (
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// agentFlags holds the flags of `dyno load` that spread the load over several machines.
type agentFlags struct{}

func (fl *agentFlags) add(*cobra.Command) {}

func (fl *agentFlags) printsManifest() bool { return false }

func (fl *agentFlags) printManifest(*cobra.Command, loadgen.Config) error { return nil }

// generator returns the function that runs the load.
func (fl *agentFlags) generator(*cobra.Command) generator { return loadgen.Run }
