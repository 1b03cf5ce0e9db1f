package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// choices lists the values that shell completion offers for a flag. The key is the command and the flag, separated by a
// space.
var choices = map[string][]string{
	"load acks":         {"all", "1", "0"},
	"load arrivals":     {"uniform", "poisson", "burst", "step"},
	"load compression":  {"none", "gzip", "snappy", "lz4", "zstd"},
	"load keys":         {"none", "uniform", "zipf", "hot"},
	"backup check":      {"previous", "all", "none"},
	"maxrate acks":      {"all", "1"},
	"gate attribute":    {"fail", "always", "never"},
	"compare attribute": {"fail", "always", "never"},
	"up transport":      {"tcp", "grpc", "grpc-stock"},
	"up log-level":      {"debug", "info", "warn", "error"},
	"serve log-level":   {"debug", "info", "warn", "error"},
	"up log-format":     {"text", "json"},
	"serve log-format":  {"text", "json"},
	"serve transport":   {"tcp", "grpc", "grpc-stock"},
}

// registerCompletions registers the shell completions from the choices map. It skips commands that this platform lacks.
func registerCompletions(root *cobra.Command) {
	for key, values := range choices {
		command, flag, _ := strings.Cut(key, " ")
		cmd, _, err := root.Find([]string{command})
		if err != nil {
			continue
		}
		complete := cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
		if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
			panic("BUG: " + err.Error())
		}
	}
}
