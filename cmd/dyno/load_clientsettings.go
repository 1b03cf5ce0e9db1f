package main

import (
	"strings"

	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addClientFlags adds the flags of `dyno load` that have the names of Kafka's client settings. A dot in a flag's name
// means the same as a hyphen.
func addClientFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	for _, key := range loadgen.ClientKeys() {
		f.String(key.Name, "", key.Doc)
	}
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.ReplaceAll(name, ".", "-"))
	})
}

func applyClientFlags(cmd *cobra.Command, cfg *loadgen.Config) error {
	for _, key := range loadgen.ClientKeys() {
		if f := cmd.Flag(key.Name); f.Changed {
			if err := cfg.SetClient(key.Name, f.Value.String()); err != nil {
				return err
			}
		}
	}
	return nil
}
