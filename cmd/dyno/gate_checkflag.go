package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// These constants identify the checks of `dyno gate`. Their values are the names used in result files.
const (
	checkCounters = "x"
	checkTime     = "t"
	checkLatency  = "latency"
	checkAll      = "all"
)

// checkNames maps each value of --check to the name of that check in result files.
var checkNames = map[string]string{
	"counters": checkCounters, "latency": checkLatency, "time": checkTime, "all": checkAll,
}

// checkFlag implements the --check flag. The flag also accepts the short names used in result files, such as "x".
type checkFlag struct {
	to    *string
	names []string
}

func (c *checkFlag) String() string { return "" } // the help text shows no default

// Type is part of the promised interface, so it lacks newer checks. The help shows the list in the flag's usage.
func (c *checkFlag) Type() string {
	return strings.Replace(strings.Join(c.names, "|"), checkLatency+"|", "", 1)
}

// laneFlag implements --lane, the old name of --check.
type laneFlag struct{ *checkFlag }

func (laneFlag) Type() string { return "string" }

func (c *checkFlag) Set(name string) error {
	for _, known := range c.names {
		if stored := checkNames[known]; name == known || name == stored {
			*c.to = stored
			return nil
		}
	}
	*c.to = ""
	if name == "" { // an empty value is the same as omitting the flag
		return nil
	}
	return fmt.Errorf("want one of %s", strings.Join(c.names, ", "))
}

// addCheckFlag adds --check and --lane.
func addCheckFlag(cmd *cobra.Command, to *string, usage string, names ...string) {
	value := &checkFlag{to, names}
	f := cmd.Flags()
	f.Var(value, "check", "one of `"+strings.Join(names, "|")+"`: "+usage)
	f.Var(laneFlag{value}, "lane", usage)
	f.Lookup("lane").Hidden = true
	// The registration fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc("check", cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp))
}

// checkName converts a check's name in result files to the corresponding value of --check.
func checkName(stored string) string {
	for _, name := range slices.Sorted(maps.Keys(checkNames)) {
		if checkNames[name] == stored {
			return name
		}
	}
	return stored
}
