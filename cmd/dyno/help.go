package main

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"dyno/internal/textfile"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which the descriptions of flags wrap.
const helpWidth = 120

// printHelp prints the help of any command or help topic.
func printHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	if cmd.IsAdditionalHelpTopicCommand() {
		fmt.Fprintln(w, cmd.Long)
		return
	}
	usage := cmd.UseLine()
	if !cmd.Runnable() {
		usage = cmd.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(w, "Usage:\n  %s\n\n%s\n", usage, strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)))
	printSection(w, "Examples", cmd.Example)
	printSubcommands(w, cmd)
	for _, section := range flagSections(cmd) {
		printSection(w, section.Name(), section.FlagUsagesWrapped(helpWidth))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(w, "\nRun \"%s COMMAND --help\" for the flags and examples of a command.\n", cmd.CommandPath())
	}
}

// printSection prints a title and a text, unless the text is empty.
func printSection(w io.Writer, title, text string) {
	if text != "" {
		fmt.Fprintf(w, "\n%s:\n%s\n", title, strings.TrimRight(text, "\n"))
	}
}

// printSubcommands lists the subcommands by group, and then the help topics.
func printSubcommands(w io.Writer, cmd *cobra.Command) {
	byGroup, topics := map[string]string{}, ""
	for _, c := range cmd.Commands() {
		line := fmt.Sprintf("%-*s  %s\n", c.NamePadding(), c.Name(), c.Short)
		if c.IsAdditionalHelpTopicCommand() {
			topics += "  dyno help " + line
		} else if !c.Hidden {
			byGroup[c.GroupID] += "  " + line
		}
	}
	rest := "Commands"
	for _, g := range cmd.Groups() {
		printSection(w, g.Title, byGroup[g.ID])
		rest = "Other commands"
	}
	printSection(w, rest, byGroup[""])
	printSection(w, "Help topics", topics)
}

// addGrouped adds the commands to root in the order of commandGroups, and then the commands that have no group.
func addGrouped(root *cobra.Command, commands []*cobra.Command) {
	for _, g := range commandGroups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for name := range strings.FieldsSeq(g.names) {
			// Only Linux has all commands.
			if i := slices.IndexFunc(commands, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
				commands[i].GroupID = g.title
				root.AddCommand(commands[i])
			}
		}
	}
	root.AddCommand(slices.DeleteFunc(commands, (*cobra.Command).HasParent)...)
}

// flagSections divides the own and the inherited flags of cmd into sets that are named after their groups. A flag
// belongs to the first group that matches it. The first set has the flags that match no group.
func flagSections(cmd *cobra.Command) []*pflag.FlagSet {
	listed := map[string]bool{"help": true}
	collect := func(g helpGroup) *pflag.FlagSet {
		set := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		set.SortFlags = false
		add := func(matches func(*pflag.Flag) bool) {
			visit := func(f *pflag.Flag) {
				if matches(f) && !listed[f.Name] {
					listed[f.Name] = true
					set.AddFlag(forHelp(f))
				}
			}
			cmd.LocalFlags().VisitAll(visit)
			cmd.InheritedFlags().VisitAll(visit)
		}
		add(func(f *pflag.Flag) bool {
			s, isSetting := f.Value.(settingFlag)
			return isSetting && s.Group == g.title
		})
		for pattern := range strings.FieldsSeq(g.names) {
			add(func(f *pflag.Flag) bool {
				matches, _ := path.Match(pattern, f.Name)
				return matches
			})
		}
		return set
	}
	var sections []*pflag.FlagSet
	for _, g := range slices.Concat(flagGroups[cmd.CommandPath()], sharedFlagGroups) {
		sections = append(sections, collect(g))
	}
	return slices.Insert(sections, 0, collect(helpGroup{"Flags", "*"}))
}

// forHelp hides the default of a setting from pflag, because the setting's help states it. It also hides that a value
// is a Boolean, because pflag would append [=true|false] to the flag's name.
func forHelp(f *pflag.Flag) *pflag.Flag {
	shown := *f
	if _, isSetting := f.Value.(settingFlag); isSetting {
		shown.DefValue = ""
	}
	if f.Value.Type() == "bool" {
		shown.Value = struct{ pflag.Value }{f.Value}
	}
	return &shown
}

// keyList formats the keys of a configuration file for a help text.
func keyList(keys []textfile.Key) string {
	width := 0
	for _, k := range keys {
		width = max(width, len(k.Name))
	}
	var b strings.Builder
	for _, k := range keys {
		fmt.Fprintf(&b, "  %-*s  %s\n", width, k.Name, k.Doc)
	}
	return strings.TrimSuffix(b.String(), "\n")
}
