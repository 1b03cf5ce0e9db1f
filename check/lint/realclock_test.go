package lint_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const realClockList = "check/lint/testdata/realclock.txt"

// A symbol is a top-level name of a package. The name of a method begins with a dot, and has no package, because the
// syntax does not show the type of a receiver.
type symbol struct{ pkg, name string }

const kfakePath = "github.com/twmb/franz-go/pkg/kfake"

var (
	bubble = symbol{"testing/synctest", "Test"}
	// childNode stands for a command with the argument "serve" or "up".
	childNode = symbol{name: "a node in a child process"}
	// starters start a node or a fake cluster.
	starters = []symbol{{"engine", "Open"}, {"cmd/dyno", "runServe"}, {kfakePath, "NewCluster"},
		{kfakePath, "MustCluster"}, {"bench/micro", "Work"}, {"bench/internal/scenario", "Power"},
		{"bench/internal/scenario", "NewPowerNodes"}, childNode}
	// optOuts ask for the real clock, even if another part of the test runs in a bubble.
	optOuts = []symbol{{"internal/simtest", "RealClock"}, {"engine", "useRealClock"}, {"engine", "useSockets"}}
)

// A test that starts a node or kfake runs on the simulated clock, or else it is listed with a reason.
func TestRealClockTestsAreListed(t *testing.T) {
	atRoot(t)
	list, err := os.ReadFile(realClockList)
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range checkRealClock(load(t).files, string(list)) {
		t.Errorf("%s: %s", realClockList, problem)
	}
}

// checkRealClock compares the tests on the real clock with the list.
func checkRealClock(files []source, list string) (problems []string) {
	unlisted, code := map[symbol]bool{}, parseTestCode(files)
	for test := range code.uses {
		if !strings.HasPrefix(test.name, "Test") || test.name == "TestMain" {
			continue
		}
		reached := code.reachable(test)
		uses := func(s symbol) bool { return reached[s] }
		if slices.ContainsFunc(starters, uses) && (!uses(bubble) || slices.ContainsFunc(optOuts, uses)) {
			unlisted[test] = true
		}
	}
	for line := range strings.Lines(list) {
		switch fields := strings.Fields(line); {
		case len(fields) == 0 || fields[0] == "#":
		case len(fields) < 3:
			problems = append(problems, strings.Join(fields, " ")+" has no reason")
		case !unlisted[symbol{fields[0], fields[1]}]:
			problems = append(problems, fmt.Sprintf("%s %s is stale or repeated: delete the line", fields[0],
				fields[1]))
		default:
			delete(unlisted, symbol{fields[0], fields[1]})
		}
	}
	for test := range unlisted {
		problems = append(problems, fmt.Sprintf("%s %s starts a node or kfake on the real clock: use package simtest, "+
			"or list the test with a reason", test.pkg, test.name))
	}
	slices.Sort(problems)
	return problems
}

// testCode holds the symbols that each declaration uses, in test files and in packages of test helpers.
type testCode struct {
	uses    map[symbol][]symbol
	methods map[symbol]map[symbol][]symbol // by receiver type and by method
}

func parseTestCode(files []source) testCode {
	code := testCode{map[symbol][]symbol{}, map[symbol]map[symbol][]symbol{}}
	for _, s := range files {
		if !s.test && !strings.HasSuffix(s.dir, "test") {
			continue
		}
		for name, object := range s.file.Scope.Objects {
			declared := symbol{s.dir, name}
			code.uses[declared] = append(code.uses[declared], s.symbolsIn(object.Decl.(ast.Node))...)
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil {
				receiver := s.symbolsIn(f.Recv.List[0].Type)[0]
				if code.methods[receiver] == nil {
					code.methods[receiver] = map[symbol][]symbol{}
				}
				code.methods[receiver][symbol{name: "." + f.Name.Name}] = append(s.symbolsIn(f.Type),
					s.symbolsIn(f.Body)...)
			}
		}
	}
	return code
}

// symbolsIn returns the symbols that a part of the file uses.
func (s *source) symbolsIn(root ast.Node) (used []symbol) {
	var serves, executes bool
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			serves = serves || n.Value == `"serve"` || n.Value == `"up"`
		case *ast.Ident:
			if n.Obj == nil || n.Obj == s.file.Scope.Lookup(n.Name) { // not a local name
				used = append(used, symbol{s.dir, n.Name})
			}
		case *ast.KeyValueExpr: // the key is usually the name of a field
			ast.Inspect(n.Value, visit)
			return false
		case *ast.SelectorExpr:
			if pkg := s.packageOf(n.X); pkg != "" {
				used, executes = append(used, symbol{pkg, n.Sel.Name}), executes || pkg == "os/exec"
			} else {
				used = append(used, symbol{name: "." + n.Sel.Name})
				ast.Inspect(n.X, visit)
			}
			return false
		}
		return true
	}
	ast.Inspect(root, visit)
	if serves && executes {
		used = append(used, childNode)
	}
	return used
}

// packageOf returns the imported package that x names, or "".
func (s *source) packageOf(x ast.Expr) string {
	if id, ok := x.(*ast.Ident); ok && id.Obj == nil {
		for _, i := range s.file.Imports {
			if p := imported(i); importName(i, p) == id.Name {
				return strings.TrimPrefix(p, module)
			}
		}
	}
	return ""
}

// reachable returns the symbols that a test uses, directly or through helpers. A method counts if the test reaches both
// the method's name and its receiver type.
func (c testCode) reachable(test symbol) map[symbol]bool {
	reached := map[symbol]bool{}
	var reach func(...symbol)
	reach = func(symbols ...symbol) {
		for _, s := range symbols {
			if !reached[s] {
				reached[s] = true
				reach(c.uses[s]...)
			}
		}
	}
	reach(test)
	for before := 0; before < len(reached); {
		before = len(reached)
		for _, receiver := range slices.Collect(maps.Keys(reached)) {
			for method, used := range c.methods[receiver] {
				if reached[method] {
					reach(used...)
				}
			}
		}
	}
	return reached
}

func TestRealClockTestsAreFound(t *testing.T) {
	var files []source
	for name, text := range map[string]string{
		"faketest/fake.go": `package faketest; import ("testing/synctest"; "` + kfakePath + `")
			func Start() { kfake.NewCluster() }
			func Simulate(f func()) { synctest.Test(nil, f) }`,
		"p/p_test.go": `package p; import ("dyno/engine"; "dyno/faketest"; "dyno/internal/simtest"; "os/exec")
			type cluster struct{}
			func (c *cluster) open() { engine.Open() }
			func newCluster() *cluster { return nil }
			var table = []func(){faketest.Start}
			func TestChild() { exec.Command("dyno", "serve") }
			func TestMethod() { newCluster().open() }
			func TestMixed() { faketest.Simulate(faketest.Start); simtest.RealClock() }
			func TestTable() { table[0]() }
			func TestListed() { engine.Open() }
			func TestSimulated() { faketest.Simulate(faketest.Start) }
			func TestNothingStarted() { newCluster() }
			func TestSameNames(table file) { table.open() }`,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, source{dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), file: f})
	}
	got := checkRealClock(files, "# A comment.\n\np TestListed It needs sockets.\np TestSimulated It did.\np TestTable")
	want := []string{"p TestChild starts", "p TestMethod starts", "p TestMixed starts", "p TestSimulated is stale",
		"p TestTable has no reason", "p TestTable starts"}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got the problems %q, want %q", got, want)
	}
}
