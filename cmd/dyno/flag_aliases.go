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
	{"rf", "replication-factor", "topic create"},
	{"replication-factor", "rf", "restore"},
	{"window", "duration", "bench,compare,gate,bisect"},
	{"results", "out", "bench,compare,maxrate,experiment,bisect,history,trials"},

	// These flags have another meaning in other commands. Each alias has only one meaning.
	{"config", "node-config", "up,serve,compare,gate,bisect,trials"},
	{"config", "topic-config", "topic create,restore"},
	{"nodes", "node-ids", "cluster move"},
	{"out", "counters-out", "gate"},
}

// aliasesKey is the annotation of a flag that lists its aliases.
const aliasesKey = "aliases"

// addAliases gives a flag further names, and shows them in its help.
func addAliases(f *pflag.Flag, aliases ...string) {
	if len(aliases) > 0 {
		f.Usage += " [or --" + strings.Join(aliases, ", --") + "]"
		f.Annotations = map[string][]string{aliasesKey: aliases}
	}
}

// acceptAliases makes cmd and its subcommands accept flagAliases and the names from addAliases. An alias is only
// another spelling, so giving both names is the same as repeating the flag. Looking up an alias finds its flag too. A
// dot in a name means the same as a hyphen.
func acceptAliases(cmd *cobra.Command) {
	for _, a := range flagAliases {
		if slices.Contains(strings.Split(a.commands, ","), strings.TrimPrefix(cmd.CommandPath(), "dyno ")) {
			addAliases(cmd.Flag(a.flag), strings.Fields(a.aliases)...)
		}
	}
	hyphens := func(name string) string { return strings.ReplaceAll(name, ".", "-") }
	flagOf := map[string]string{}
	collect := func(f *pflag.Flag) {
		for _, alias := range f.Annotations[aliasesKey] {
			if other := cmd.Flag(hyphens(alias)); other != nil {
				panic("BUG: an alias hides the flag --" + alias + " of " + cmd.CommandPath())
			}
			flagOf[hyphens(alias)] = f.Name
		}
	}
	cmd.Flags().VisitAll(collect)
	for c := cmd; c != nil; c = c.Parent() {
		c.PersistentFlags().VisitAll(collect)
	}
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(flagOf[hyphens(name)], hyphens(name)))
	})
	for _, c := range cmd.Commands() {
		acceptAliases(c)
	}
}
