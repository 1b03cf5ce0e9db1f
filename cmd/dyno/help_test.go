package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The help of each command begins with its usage, and shows each flag once, in a section that fits on a screen.
func TestHelpShowsEachFlagOnce(t *testing.T) {
	const sectionFlagsMax = 16
	flagLine := regexp.MustCompile(`(?m)^  (?:-\w,|   ) --(\S+)`)
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		var out strings.Builder
		cmd.SetOut(&out)
		if err := cmd.Help(); err != nil || !strings.HasPrefix(out.String(), "Usage:\n  "+cmd.CommandPath()) {
			t.Errorf("%s: the help begins with %.40q: %v", cmd.CommandPath(), &out, err)
		}
		shown := map[string]int{}
		for section := range strings.SplitSeq(out.String(), "\n\n") {
			lines := flagLine.FindAllStringSubmatch(section, -1)
			if len(lines) > sectionFlagsMax {
				t.Errorf("%s: %.20q has %d flags: divide them in flagGroups", cmd.CommandPath(), section, len(lines))
			}
			for _, line := range lines {
				shown[line[1]]++
			}
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if n := shown[f.Name]; n > 1 || f.Hidden != (n == 0) {
				t.Errorf("%s: the help shows --%s %d times", cmd.CommandPath(), f.Name, n)
			}
		})
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() {
				check(c)
			}
		}
	}
	check(newRootCommand())
}

// A platform with fewer commands shows no empty group.
func TestHelpOmitsEmptyGroups(t *testing.T) {
	root, out := &cobra.Command{Use: "dyno"}, &strings.Builder{}
	addGrouped(root, []*cobra.Command{newVersionCommand(), newLoadCommand()})
	acceptAliases(root)
	printSubcommands(out, root)
	if !regexp.MustCompile(`^\nMain uses:\n  load .*\n\nOther commands:\n  version .*\n$`).MatchString(out.String()) {
		t.Errorf("got:\n%s", out)
	}
}
