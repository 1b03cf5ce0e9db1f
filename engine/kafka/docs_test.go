package kafka

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table of APIs in docs/kafka.md")

// TestDocs checks that docs/kafka.md lists the APIs that are served, with their versions. With -rewrite it updates the
// page.
func TestDocs(t *testing.T) {
	const path = "../../docs/kafka.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	table := "| API | key | versions |\n|---|---|---|\n"
	for key, a := range apis {
		if a.name != "" {
			table += fmt.Sprintf("| %s | %d | %d to %d |\n", a.name, key, a.min, a.max)
		}
	}
	at := regexp.MustCompile(`(?s)<!-- APIs[^\n]*-->\n(.*?)<!-- end -->`).FindSubmatchIndex(page)
	switch {
	case at == nil:
		t.Fatalf("%s has no marker for the APIs", path)
	case string(page[at[2]:at[3]]) == table:
	case !*rewrite:
		t.Errorf("%s: the APIs are out of date: run this test with -rewrite", path)
	default:
		if err := os.WriteFile(path, []byte(string(page[:at[2]])+table+string(page[at[3]:])), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
