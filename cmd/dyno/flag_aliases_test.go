package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/record"

	"github.com/spf13/cobra"
)

// parsed returns the command that a command line names, with its flags set.
func parsed(t *testing.T, line string, more ...string) *cobra.Command {
	t.Helper()
	cmd, args, err := newRootCommand().Find(append(strings.Fields(line), more...))
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err != nil {
		t.Fatalf("dyno %s: %v", line, err)
	}
	return cmd
}

func TestEachAliasNamesItsFlag(t *testing.T) {
	for _, a := range flagAliases {
		for command := range strings.SplitSeq(a.commands, ",") {
			cmd := parsed(t, command)
			for alias := range strings.FieldsSeq(a.aliases) {
				if f := cmd.Flag(alias); f == nil || f.Name != a.flag || !strings.Contains(f.Usage, "--"+alias) {
					t.Errorf("dyno %s --%s is %+v, want --%s", command, alias, f, a.flag)
				}
			}
		}
	}
}

func TestAliasRepeatsItsFlag(t *testing.T) {
	for _, c := range []struct{ line, flag, want string }{
		{"bench --window 1s --duration 2s", "window", "2s"},
		{"bench --duration 2s --window 1s", "window", "1s"},
		{"topic create t -c a=1 --topic-config b=2 --config c=3", "config", "[a=1,b=2,c=3]"},
		{"cluster move --node-ids 1,2 --nodes 3", "nodes", "[1,2,3]"},
		{"gate --results a --out b", "results", "a"},
		{"compare --force", "allow-other-machine", "true"},
		{"compare --force", "allow-same-build", "false"},
		{"gate --anyway", "allow-same-build", "true"},
		{"gate --anyway --allow-same-build=false", "anyway", "false"},
	} {
		if got := flagValue(parsed(t, c.line), c.flag); got != c.want {
			t.Errorf("dyno %s: --%s is %s, want %s", c.line, c.flag, got, c.want)
		}
	}
}

// For dyno load, --out names the result. As an alias of --results, it names the parent of the result.
func TestResultDir(t *testing.T) {
	root := t.TempDir()
	result := filepath.Join(root, "20260101.01-compare-clusters")
	if err := os.Mkdir(result, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(result, record.RunFile), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{"load --out": root, "compare --out": result, "maxrate --out": result} {
		if got := resultDir(parsed(t, line, root)); got != want {
			t.Errorf("dyno %s: got %s, want %s", line, got, want)
		}
	}
}
