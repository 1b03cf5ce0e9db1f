//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestLabOutputs(t *testing.T) {
	for line, want := range map[string]string{
		"bench": "profiles", "experiment disk": "results", "compare --out a": "a", "gate --out b": "b",
		"report": "results", "serve --data c": "",
	} {
		cmd, args, err := newRootCommand().Find(strings.Fields(line))
		if err != nil || cmd.ParseFlags(args) != nil {
			t.Fatal("cannot parse", line, err)
		}
		if got := labOutputs(cmd); want == "" && got != nil || want != "" && !slices.Contains(got, want) {
			t.Errorf("dyno %s has the outputs %q, want %q", line, got, want)
		}
	}
}
