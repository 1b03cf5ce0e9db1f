package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagAliases gives flags further names. The aliases are separated by spaces, and the commands by commas.
var flagAliases = []struct{ flag, aliases, commands string }{
	// One name works in all commands.
	{"rf", "replication-factor", "load,compare,maxrate,topic create"},
	{"replication-factor", "rf", "restore"},
	{"window", "duration", "bench,compare,gate,bisect"},
	{"results", "out", "bench,compare,maxrate,experiment,bisect,history,trials"},

	// These flags have another meaning in other commands. Each alias has only one meaning.
	{"config", "node-config", "up,serve,compare,gate,bisect,trials"},
	{"config", "topic-config", "topic create,restore"},
	{"nodes", "node-ids", "cluster move"},
	{"out", "counters-out", "gate"},

	// These aliases are the flags of Kafka's tools and the settings of its clients.
	{"brokers", "bootstrap-server bootstrap.servers broker-list", "load,learn"},
	{"command-config", "producer.config consumer.config", "load,learn"},
	{"records", "num-records", "load"},
	{"size", "record-size", "load"},
	{"rate", "throughput", "load"},
	{"values-from", "payload-file", "load"},
	{"acks", "request.required.acks", "load"},
	{"linger", "linger.ms", "load"},
	{"batch-bytes", "batch.size", "load"},
	{"compression", "compression.type compression.codec", "load"},
	{"isolation", "isolation.level", "load"},
	{"fetch-max-wait-ms", "fetch.wait.max.ms", "load"},
}

// acceptAliases makes cmd and its subcommands accept flagAliases, and names the aliases in the help of their flags. An
// alias is only another spelling, so giving both names is the same as repeating the flag. Looking up an alias finds its
// flag too. A dot in a name means the same as a hyphen.
func acceptAliases(cmd *cobra.Command) {
	hyphens := func(name string) string { return strings.ReplaceAll(name, ".", "-") }
	flagOf := map[string]string{}
	for _, a := range flagAliases {
		if !slices.Contains(strings.Split(a.commands, ","), strings.TrimPrefix(cmd.CommandPath(), "dyno ")) {
			continue
		}
		cmd.Flag(a.flag).Usage += " [or --" + strings.ReplaceAll(a.aliases, " ", ", --") + "]"
		for alias := range strings.FieldsSeq(a.aliases) {
			if cmd.Flag(hyphens(alias)) != nil {
				panic("BUG: an alias hides the flag --" + alias + " of " + cmd.CommandPath())
			}
			flagOf[hyphens(alias)] = a.flag
		}
	}
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(flagOf[hyphens(name)], hyphens(name)))
	})
	for _, c := range cmd.Commands() {
		acceptAliases(c)
	}
}
