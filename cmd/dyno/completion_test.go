package main

import (
	"slices"
	"strings"
	"testing"
)

// Every value that shell completion offers for a flag appears in the flag's help.
func TestChoicesAreInTheHelp(t *testing.T) {
	root := newRootCommand()
	for place, values := range choices {
		command, name, _ := strings.Cut(place, " ")
		cmd, _, err := root.Find([]string{command})
		if err != nil {
			t.Error(err)
			continue
		}
		words := strings.FieldsFunc(cmd.Flags().Lookup(name).Usage, func(r rune) bool {
			return strings.ContainsRune(" ,;:()[]", r)
		})
		for _, v := range values {
			if !slices.Contains(words, v) {
				t.Errorf("dyno %s --%s: %s is not in its help", command, name, v)
			}
		}
	}
}
