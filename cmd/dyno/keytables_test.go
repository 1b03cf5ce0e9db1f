package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"dyno/bench"
	"dyno/cmd/internal/nodeconfig"
	"dyno/internal/textfile"
	"dyno/loadgen"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the key tables in the docs")

// TestKeyTables checks that the key tables in the docs match the code, and that every key has a description.
func TestKeyTables(t *testing.T) {
	for _, x := range []struct {
		page, mark string
		keys       []textfile.Key
	}{
		{"../../docs/workloads.md", "workload keys", loadgen.WorkloadKeys()},
		{"../../docs/workloads.md", "OpenMessaging keys", loadgen.OpenMessagingKeys()},
		{"../../docs/gate-any-broker.md", "project keys", bench.ProjectKeys()},
		{"../../docs/node.md", "node keys", textfile.Keys(nodeconfig.File{})},
	} {
		table := "| key | |\n|---|---|\n"
		for _, k := range x.keys {
			if k.Doc == "" {
				t.Errorf("%s: key %s has no description", x.mark, k.Name)
			}
			table += fmt.Sprintf("| `%s` | %s |\n", k.Name, strings.ReplaceAll(k.Doc, "|", `\|`))
		}
		b, err := os.ReadFile(x.page)
		if err != nil {
			t.Fatal(err)
		}
		part := regexp.MustCompile(`(?s)(<!-- ` + x.mark + `[^\n]*-->\n).*?(<!-- end -->)`)
		if !part.Match(b) {
			t.Fatalf("%s has no marker for the %s", x.page, x.mark)
		}
		want := part.ReplaceAllString(string(b), "${1}"+strings.ReplaceAll(table, "$", "$$")+"${2}")
		switch {
		case want == string(b):
		case !*rewrite:
			t.Errorf("%s: the %s are out of date: run this test with -rewrite", x.page, x.mark)
		default:
			if err := os.WriteFile(x.page, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}
