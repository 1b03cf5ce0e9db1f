package main

import (
	"strconv"
	"time"

	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// milliseconds is a duration flag that reads a bare number as milliseconds, as Kafka's settings do.
type milliseconds time.Duration

func (m *milliseconds) Set(text string) error {
	if _, err := strconv.ParseUint(text, 10, 31); err == nil {
		text += "ms"
	}
	d, err := time.ParseDuration(text)
	*m = milliseconds(d)
	return err
}

func (m *milliseconds) String() string { return time.Duration(*m).String() }
func (*milliseconds) Type() string     { return "duration" }

// addClientFlags adds the flags of `dyno load` that loadgen.Config.SetClient parses.
func addClientFlags(cmd *cobra.Command) {
	for _, key := range loadgen.ClientKeys() {
		cmd.Flags().String(key.Name, "", key.Doc)
	}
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
