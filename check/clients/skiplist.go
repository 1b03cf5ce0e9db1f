package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed skipped.txt
var skippedText string

// skipList maps the name of each skipped test or admin call to the missing feature that it needs.
type skipList map[string]string

// parseSkipList returns the entries that apply to one check. The comment at the top of skipped.txt describes the
// format.
func parseSkipList(text, checkName string) (skipList, error) {
	entries := skipList{}
	var section []string
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if strings.HasPrefix(line, "[") {
			section = strings.Fields(strings.Trim(line, "[]"))
			continue
		}
		name, reason, _ := strings.Cut(line, " ")
		feature, _, _ := strings.Cut(strings.TrimSpace(reason), ":")
		switch {
		case len(section) == 0 || feature == "":
			return nil, fmt.Errorf("invalid skipped.txt: line %d: %s needs a section and a reason", i+1, name)
		case !slices.Contains(section, checkName):
			continue
		case entries[name] != "":
			return nil, fmt.Errorf("invalid skipped.txt: line %d: %s is listed twice for %s", i+1, name, checkName)
		}
		entries[name] = feature
	}
	return entries, nil
}
