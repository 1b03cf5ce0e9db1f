package compare

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table of mutants in docs/gate.md")

// The table in docs/gate.md must match the list of mutants. With -rewrite, the test updates the page.
func TestMutantsAreDocumented(t *testing.T) {
	const path = "../../../docs/gate.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[string]string{"ns": ":NS", "copies": "[:COPIES]"}
	table := "| fault | effect | check and metric that detect it |\n|---|---|---|\n"
	for _, m := range Mutants {
		table += fmt.Sprintf("| `%s%s` | %s | %s |\n", m.Name, sizes[m.Size], m.What, m.Lane)
	}
	at := regexp.MustCompile(`(?s)<!-- mutants[^\n]*-->\n(.*?)<!-- end -->`).FindSubmatchIndex(page)
	switch {
	case at == nil:
		t.Fatalf("%s has no marker for the mutants", path)
	case string(page[at[2]:at[3]]) == table:
	case !*rewrite:
		t.Errorf("%s: the mutants are out of date: run this test with -rewrite", path)
	default:
		if err := os.WriteFile(path, []byte(string(page[:at[2]])+table+string(page[at[3]:])), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
