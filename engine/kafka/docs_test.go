package kafka

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestDocs: docs/kafka.md lists the APIs that are served, with their versions, and no others.
func TestDocs(t *testing.T) {
	text, err := os.ReadFile("../../docs/kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for key, a := range apis {
		if a.name != "" {
			want = append(want, fmt.Sprintf("| %s | %d | %d to %d |", a.name, key, a.min, a.max))
		}
	}
	got := regexp.MustCompile(`(?m)^\| [A-Za-z]+ \| \d+ \| \d+ to \d+ \|$`).FindAllString(string(text), -1)
	for _, row := range want {
		if !slices.Contains(got, row) {
			t.Errorf("docs/kafka.md lacks the row %s", row)
		}
	}
	for _, row := range got {
		if !slices.Contains(want, row) {
			t.Errorf("docs/kafka.md has the row %s, which does not match the served APIs", row)
		}
	}
}
