package lint_test

import (
	"flag"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table in docs/metrics.md")

// docs/metrics.md lists every metric of a node, with its labels and its help text. The table comes from the source
// code, because a node exports many metrics only in certain states. With -rewrite, the test updates the page.
func TestMetricsTable(t *testing.T) {
	atRoot(t)
	const name = "docs/metrics.md"
	rows := metricRows(t)
	table := "| metric | labels | meaning |\n|---|---|---|\n"
	for _, metric := range slices.Sorted(maps.Keys(rows)) {
		table += rows[metric]
	}
	page := read(t, name)
	at := regexp.MustCompile(`(?s)<!-- metrics[^\n]*-->\n(.*?)<!-- end -->`).FindStringSubmatchIndex(page)
	switch {
	case at == nil:
		t.Fatalf("%s has no marker for the metrics", name)
	case page[at[2]:at[3]] == table:
	case !*rewrite:
		t.Errorf("%s: the metrics are out of date: run this test with -rewrite", name)
	default:
		if err := os.WriteFile(name, []byte(page[:at[2]]+table+page[at[3]:]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// metricRows returns a table row for each metric that package adminhttp declares with count, gauge or NewDesc.
func metricRows(t *testing.T) map[string]string {
	var files []source
	for _, s := range load(t).files {
		if !s.test && slices.Contains([]string{"adminhttp", "stages"}, path.Base(s.dir)) {
			files = append(files, s)
		}
	}
	known, rows := stringConstants{}, map[string]string{}
	visit := func(n ast.Node) bool {
		known.declare(n) // Functions reuse the names of local constants, so the latest declaration counts.
		if metric, help, labels := known.metric(n); strings.HasPrefix(metric, "dyno_") {
			rows[metric] = fmt.Sprintf("| `%s` | %s | %s |\n", metric, strings.Join(labels, ", "), help)
		}
		return true
	}
	for range 2 { // The first pass finds the constants that are declared after their use.
		for _, s := range files {
			ast.Inspect(s.file, visit)
		}
	}
	for _, s := range files {
		for _, m := range regexp.MustCompile(`"(dyno_[a-z0-9_]+)"`).FindAllSubmatch(s.text, -1) {
			if rows[string(m[1])] == "" {
				t.Errorf("%s: found no declaration of the metric %s", s.name, m[1])
			}
		}
	}
	return rows
}

// stringConstants maps the names of string constants, without their package, to their values.
type stringConstants map[string]string

func (c stringConstants) declare(n ast.Node) {
	if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Names) == len(spec.Values) {
		for i, name := range spec.Names {
			c[name.Name] = c.value(spec.Values[i])
		}
	}
}

// value returns the value of a constant string expression, or "" for any other expression.
func (c stringConstants) value(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return s
		}
	case *ast.BinaryExpr:
		return c.value(e.X) + c.value(e.Y)
	case *ast.Ident:
		return c[e.Name]
	case *ast.SelectorExpr:
		return c[e.Sel.Name]
	}
	return ""
}

// metric returns the name, the help text and the labels of the metric that n declares, if n declares one.
func (c stringConstants) metric(n ast.Node) (name, help string, labels []string) {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return "", "", nil
	}
	switch args := call.Args; types.ExprString(call.Fun) {
	case "count", "gauge":
		if len(args) < 4 {
			break
		}
		for i := 4; i < len(args); i += 2 {
			labels = append(labels, c.value(args[i]))
		}
		return c.value(args[1]), c.value(args[2]), labels
	case "prometheus.NewDesc":
		if list, ok := args[2].(*ast.CompositeLit); ok {
			for _, label := range list.Elts {
				labels = append(labels, c.value(label))
			}
		}
		return c.value(args[0]), c.value(args[1]), labels
	}
	return "", "", nil
}
