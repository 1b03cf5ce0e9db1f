package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestLoadHelpShowsEachFlagOnce(t *testing.T) {
	cmd, out := newLoadCommand(), &strings.Builder{}
	cmd.SetOut(out)
	cmd.InitDefaultHelpFlag()
	printLoadHelp(cmd, nil)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		groups := 0
		for _, g := range loadFlagGroups {
			if groupFlags(cmd, g.flags).Lookup(f.Name) != nil {
				groups++
			}
		}
		if groups != 1 && !f.Hidden {
			t.Errorf("--%s is in %d groups", f.Name, groups)
		}
	})
	if !strings.HasPrefix(out.String(), "Usage:\n") {
		t.Errorf("the help begins with %.40q", out)
	}
}
