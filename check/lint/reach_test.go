package lint_test

import (
	"go/ast"
	"go/build/constraint"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests check that the other checks are actually run, and that they cover every package.

var mutatedLine = regexp.MustCompile(`(?m)^(?:MUTATED|SIMULATED) := (.*)$`)

// `make mutants`, which CI runs, includes every test that needs the build tag mutants.
func TestMutantsAreRun(t *testing.T) {
	atRoot(t)
	makefile, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var unused []string
	for _, m := range mutatedLine.FindAllSubmatch(makefile, -1) {
		unused = append(unused, strings.Fields(string(m[1]))...)
	}
	listed := slices.Clone(unused)
	for _, s := range load(t).files {
		if !s.test || !onlyMutants(s.file) {
			continue
		}
		dir := "./" + s.dir + "/"
		unused = slices.DeleteFunc(unused, func(d string) bool { return d == dir })
		if !slices.Contains(listed, dir) {
			t.Errorf("%s: make mutants runs no test of this package: add %s to MUTATED", s.name, dir)
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Test") && f.Name.Name != "TestMain" &&
				!strings.Contains(f.Name.Name, "Mutants") {
				t.Errorf("%s: make mutants skips %s: name it TestMutants...", s.name, f.Name.Name)
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("Makefile: no test of %s needs the tag mutants: remove it from MUTATED", strings.Join(unused, " "))
	}
	if ci, err := os.ReadFile(".ci/run"); err != nil || !strings.Contains(string(ci), "\n\tmake mutants\n") {
		t.Errorf(".ci/run does not run make mutants (%v)", err)
	}
}

// onlyMutants reports whether a file is compiled only with the tag mutants.
func onlyMutants(f *ast.File) bool {
	for _, group := range f.Comments {
		if group.Pos() > f.Package {
			break
		}
		for _, c := range group.List {
			expr, err := constraint.Parse(c.Text)
			if err != nil {
				continue // no build line
			}
			with := func(mutants, others bool) bool {
				return expr.Eval(func(tag string) bool {
					return tag == "mutants" && mutants || tag != "mutants" && others
				})
			}
			if with(true, true) && !with(false, true) || with(true, false) && !with(false, false) {
				return true
			}
		}
	}
	return false
}

// leaksUnchecked lists the packages that start goroutines but have no leak check of their own, with the reason.
var leaksUnchecked = map[string]string{
	"engine/transport/transporttest": "the tests of the transports run it and check for leaks",
	"internal/faultproxy":            "the tests of bench and loadgen run it and check for leaks",
}

// If a package starts goroutines, its TestMain fails when a goroutine leaks.
func TestGoroutinesAreChecked(t *testing.T) {
	atRoot(t)
	tr := load(t)
	starts, checked := make(map[string]string), make(map[string]bool)
	for _, s := range tr.files {
		if pos := startsGoroutine(s.file); !s.test && pos.IsValid() && starts[s.dir] == "" {
			starts[s.dir] = tr.at(pos)
		}
		if s.test && checksLeaks(s.file) {
			checked[s.dir] = true
		}
	}
	for dir, at := range starts {
		if leaksUnchecked[dir] == "" && !checked[dir] {
			t.Errorf("%s: %s starts a goroutine, but has no leak check: call goleak.VerifyTestMain in TestMain", at,
				dir)
		}
	}
	for dir := range leaksUnchecked {
		if starts[dir] == "" || checked[dir] {
			t.Errorf("%s needs no exception from the leak check: remove it", dir)
		}
	}
}

// startsGoroutine returns the position of the first go statement, or of the first call of a function named Go.
func startsGoroutine(f *ast.File) (at token.Pos) {
	ast.Inspect(f, func(n ast.Node) bool {
		if at.IsValid() {
			return false
		}
		switch n := n.(type) {
		case *ast.GoStmt:
			at = n.Pos()
		case *ast.CallExpr:
			if sel, ok := n.Fun.(*ast.SelectorExpr); ok && sel.Sel.Name == "Go" {
				at = n.Pos()
			}
		}
		return true
	})
	return at
}

// checksLeaks reports whether a file has a TestMain and checks all goroutines with goleak. A check within one test is
// not enough.
func checksLeaks(f *ast.File) bool {
	main, asks := false, false
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			main = main || n.Name.Name == "TestMain"
		case *ast.CallExpr:
			sel, ok := n.Fun.(*ast.SelectorExpr)
			if !ok {
				break
			}
			id, ok := sel.X.(*ast.Ident)
			asks = asks || ok && id.Name == "goleak" && (sel.Sel.Name == "VerifyTestMain" || sel.Sel.Name == "Find")
		}
		return true
	})
	return main && asks
}
