// Package lint_test checks the tree as a whole: which package may import which, how long lines, functions and files may
// be, and what no file may contain. Each finding is a test failure with a file and a line.
package lint_test

import (
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"dyno/bench/record"
)

const module = "dyno/"

// atRoot moves a test to the root of the repository. TestMain cannot do that: the go command would not see the change
// of directory, and would keep a cached PASS after a file has changed.
func atRoot(t *testing.T) { t.Chdir("../..") }

// raftpbIn are the packages that may use Raft's wire types. bench/peers needs them for etcd's WAL.
var raftpbIn = []string{"engine/replica", "engine/multiraft", "engine/transport", "bench/peers", "check/compat/api"}

// judging lists the packages that turn measurements into conclusions. The same measurements and the same seed must
// always lead to the same conclusion.
var judging = []string{"bench/stats", "bench/gate", "bench/internal/ratesearch/maxrate", "internal/timeseries"}

// clocks lists the functions of package time that read the clock or wait.
var clocks = []string{"Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Sleep"}

// core lists the packages whose results depend only on their arguments.
var core = []string{"engine/replica", "engine/partition", "engine/placement", "engine/metadata"}

const (
	funcLinesMax = 70
	fileLinesMax = 600
	lineWidthMax = 120 // a tab counts as four columns
)

// labtest is a package of helpers for the lab's tests. It counts as test code.
const labtest = "bench/internal/labtest"

// source is one Go file of the module.
type source struct {
	name string // path below the root
	dir  string
	test bool
	file *ast.File
	text []byte
}

// tree is every file that belongs to the project.
type tree struct {
	fset  *token.FileSet
	files []source // Go
	texts []string // all other files, below the root
}

// skipDirs are not checked, because they hold build output, local results or caches.
var skipDirs = []string{".git", ".cache", "bin", "results/local", "profiles/local", "cluster", "data"}

// load returns the tree, which is parsed only once. Tests must not change it.
func load(t *testing.T) *tree {
	t.Helper()
	tr, err := parseTree()
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

var parseTree = sync.OnceValues(func() (*tree, error) {
	if !exists("go.mod") {
		return nil, errors.New("the test must call atRoot first")
	}
	tr := &tree{fset: token.NewFileSet()}
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		if d.IsDir() {
			if slices.Contains(skipDirs, name) {
				return filepath.SkipDir
			}
			return nil
		}
		if name == ".git" { // in a linked worktree or a submodule, this is a file with the path of the repository
			return nil
		}
		if path.Ext(name) != ".go" {
			tr.texts = append(tr.texts, name)
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(tr.fset, name, text, parser.ParseComments)
		if err != nil {
			return err
		}
		tr.files = append(tr.files, source{name: name, dir: path.Dir(name),
			test: strings.HasSuffix(name, "_test.go") || path.Dir(name) == labtest, file: f, text: text})
		return nil
	})
	return tr, err
})

func (tr *tree) at(p token.Pos) string { return tr.fset.Position(p).String() }

// below reports whether dir is root or lies under root.
func below(dir, root string) bool { return dir == root || strings.HasPrefix(dir, root+"/") }

func TestPackageDocs(t *testing.T) {
	atRoot(t)
	documented, first := make(map[string]bool), make(map[string]string)
	for _, s := range load(t).files {
		if s.test && s.dir != "check/lint" {
			continue
		}
		if first[s.dir] == "" {
			first[s.dir] = s.name
		}
		if s.file.Doc != nil &&
			(strings.HasPrefix(s.file.Doc.Text(), "Package ") || strings.HasPrefix(s.file.Doc.Text(), "Command ")) {
			documented[s.dir] = true
		}
	}
	for dir, name := range first {
		if !documented[dir] {
			t.Errorf("%s: package %s has no package comment", name, dir)
		}
	}
}

func TestSizes(t *testing.T) {
	atRoot(t)
	tr := load(t)
	check := func(what, where string, lines, limit int) {
		if lines > limit {
			t.Errorf("%s: %s has %d lines, the limit is %d", where, what, lines, limit)
		}
	}
	for _, s := range tr.files {
		check(s.name, s.name, bytes.Count(s.text, []byte("\n")), fileLinesMax)
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				lines := tr.fset.Position(f.End()).Line - tr.fset.Position(f.Pos()).Line + 1
				check(s.name+":"+f.Name.Name, tr.at(f.Pos()), lines, funcLinesMax)
			}
		}
	}
}

// Go lines fit into lineWidthMax columns. Generated files and lines inside raw strings are exempt.
func TestLineWidth(t *testing.T) {
	atRoot(t)
	tr := load(t)
	for _, s := range tr.files {
		if ast.IsGenerated(s.file) {
			continue
		}
		raw := map[int]bool{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && strings.HasPrefix(lit.Value, "`") {
				for line := tr.fset.Position(lit.Pos()).Line; line <= tr.fset.Position(lit.End()).Line; line++ {
					raw[line] = true
				}
			}
			return true
		})
		for i, line := range strings.Split(string(s.text), "\n") {
			if width := len([]rune(line)) + 3*strings.Count(line, "\t"); width > lineWidthMax && !raw[i+1] {
				t.Errorf("%s:%d: the line has %d columns, the limit is %d", s.name, i+1, width, lineWidthMax)
			}
		}
	}
}

// rule forbids calls and imports in some files.
type rule struct {
	why   string
	where func(s *source) bool
	calls func(pkg, name string) bool // pkg is the import path
	paths []string                    // imports
	gos   bool                        // go statements
}

var rules = []rule{
	{
		why:   "core code gets time and randomness as arguments, starts no goroutine and does no I/O",
		where: func(s *source) bool { return !s.test && slices.Contains(core, s.dir) },
		calls: func(pkg, name string) bool {
			return pkg == "time" && slices.Contains(clocks, name)
		},
		paths: []string{"math/rand", "math/rand/v2", "crypto/rand", "os", "net", "io/ioutil", "path/filepath"},
		gos:   true,
	}, {
		why:   "statistics and verdicts depend only on their arguments, including the seed",
		where: func(s *source) bool { return !s.test && slices.Contains(judging, s.dir) },
		calls: func(pkg, name string) bool {
			return pkg == "math/rand/v2" && name != "New" && name != "NewPCG" && name != "Rand" ||
				pkg == "time" && slices.Contains(clocks, name)
		},
		paths: []string{"math/rand", "crypto/rand", "os", "io", "net", "sync", "path/filepath"},
		gos:   true,
	}, {
		why:   "gonum is only for checking the statistics in tests",
		where: func(s *source) bool { return !s.test },
		paths: []string{"gonum.org/v1/gonum/stat", "gonum.org/v1/gonum/stat/distuv", "gonum.org/v1/gonum/mat",
			"gonum.org/v1/gonum/floats"},
	}, {
		why:   "the browser is only for checking reports in tests",
		where: func(s *source) bool { return !s.test },
		paths: []string{"github.com/chromedp/chromedp", "github.com/chromedp/chromedp/kb",
			"github.com/chromedp/cdproto/cdp"},
	}, {
		why:   "only cmd prints and ends the process",
		where: func(s *source) bool { return !s.test && !below(s.dir, "cmd") && !below(s.dir, "bench/peers") },
		calls: func(pkg, name string) bool {
			return pkg == "fmt" && strings.HasPrefix(name, "Print") || pkg == "os" && name == "Exit"
		},
	}, {
		why:   "only cmd has flags and signals",
		where: func(s *source) bool { return !s.test && !below(s.dir, "cmd") && !below(s.dir, "bench/peers") },
		paths: []string{"flag", "os/signal", "github.com/spf13/cobra"},
	}, {
		why:   "use the types of sync/atomic",
		where: func(*source) bool { return true },
		calls: func(pkg, name string) bool {
			return pkg == "sync/atomic" && rawAtomic.MatchString(name)
		},
	},
}

var rawAtomic = regexp.MustCompile(`^(Add|Load|Store|Swap|CompareAndSwap|And|Or)(Int|Uint|Pointer)`)

func TestForbiddenCalls(t *testing.T) {
	atRoot(t)
	tr := load(t)
	for i := range tr.files {
		for _, r := range rules {
			if r.where(&tr.files[i]) {
				r.check(t, tr, &tr.files[i])
			}
		}
	}
}

func (r *rule) check(t *testing.T, tr *tree, s *source) {
	names := make(map[string]string) // local name -> import path
	for _, i := range s.file.Imports {
		p := imported(i)
		names[importName(i, p)] = p
		if slices.Contains(r.paths, p) {
			t.Errorf("%s: imports %s: %s", tr.at(i.Pos()), p, r.why)
		}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			if r.gos {
				t.Errorf("%s: go statement: %s", tr.at(n.Pos()), r.why)
			}
		case *ast.SelectorExpr:
			// An identifier with an object is a variable that hides the import.
			if id, ok := n.X.(*ast.Ident); ok && r.calls != nil && id.Obj == nil &&
				r.calls(names[id.Name], n.Sel.Name) {
				t.Errorf("%s: %s.%s: %s", tr.at(n.Pos()), id.Name, n.Sel.Name, r.why)
			}
		}
		return true
	})
}

// emulatesLatency lists the test files with a fake broker that takes real time to answer. The delay is the input of
// those tests, and not a wait for a result.
var emulatesLatency = []string{labtest + "/brokers.go"}

// A test waits for an event instead of sleeping. Sleeping is allowed only on the virtual clock of testing/synctest.
func TestNoSleeps(t *testing.T) {
	atRoot(t)
	tr := load(t)
	for _, s := range tr.files {
		virtual := slices.ContainsFunc(s.file.Imports, func(i *ast.ImportSpec) bool {
			return imported(i) == "testing/synctest" || imported(i) == module+"internal/simtest"
		})
		if !s.test || virtual || slices.Contains(emulatesLatency, s.name) {
			continue
		}
		for _, pos := range sleeps(s.file) {
			t.Errorf("%s: tests do not sleep: wait for an event, or use testing/synctest", tr.at(pos))
		}
	}
}

// sleeps returns the calls of time.Sleep, and the receives from time.After that are not a case of a select.
func sleeps(f *ast.File) (found []token.Pos) {
	cases := map[ast.Stmt]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CommClause:
			cases[n.Comm] = true
		case *ast.ExprStmt:
			if text := types.ExprString(n.X); strings.HasPrefix(text, "<-time.After(") && !cases[n] {
				found = append(found, n.Pos())
			}
		case *ast.SelectorExpr:
			if types.ExprString(n) == "time.Sleep" {
				found = append(found, n.Pos())
			}
		}
		return true
	})
	return found
}

func TestSleepsAreFound(t *testing.T) {
	const text = "package p; func f() { time.Sleep(1); <-time.After(1); select { case <-c: case <-time.After(1): } }"
	f, err := parser.ParseFile(token.NewFileSet(), "", text, 0)
	if err != nil {
		t.Fatal(err)
	}
	if found := sleeps(f); len(found) != 2 {
		t.Errorf("found %d sleeps, want 2", len(found))
	}
}

var majorVersion = regexp.MustCompile(`^v[0-9]+$`)

func importName(i *ast.ImportSpec, p string) string {
	if i.Name != nil {
		return i.Name.Name
	}
	if base := path.Base(p); !majorVersion.MatchString(base) {
		return base
	}
	return path.Base(path.Dir(p))
}

// The patterns are split so that this file does not match them.
var (
	unfinishedMarks = []string{"TO" + "DO", "FIX" + "ME"}
	machineRoots    = rootDirs("work", "root", "home", "tmp", "Users")
	unfinished      = regexp.MustCompile(`\b(` + strings.Join(unfinishedMarks, "|") + `)\b`)
	machinePath     = regexp.MustCompile(`(^|[\s"'` + "`" + `=(:,])(` + strings.Join(machineRoots, "|") + `)[\w.]`)
)

// No file may contain a path or the name of the machine that it was written on, or a marker of unfinished work.
func TestTexts(t *testing.T) {
	atRoot(t)
	tr := load(t)
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	hostName := regexp.MustCompile(`\b` + regexp.QuoteMeta(host) + `\b`)
	suspects := slices.Concat(machineRoots, unfinishedMarks)
	if distinctiveHost(host) {
		suspects = append(suspects, host)
	}
	check := func(name string, text []byte) {
		if bytes.IndexByte(text, 0) >= 0 {
			return // binary
		}
		if !slices.ContainsFunc(suspects, func(s string) bool { return bytes.Contains(text, []byte(s)) }) {
			return // much faster than the patterns
		}
		for n, line := range bytes.Split(text, []byte("\n")) {
			if m := machinePath.Find(line); m != nil {
				t.Errorf("%s:%d: absolute path of a machine: %q", name, n+1, m)
			}
			if m := unfinished.Find(line); m != nil {
				t.Errorf("%s:%d: %s: finish it, or file it elsewhere", name, n+1, m)
			}
			if distinctiveHost(host) && hostName.Match(line) {
				t.Errorf("%s:%d: name of this host", name, n+1)
			}
		}
	}
	for _, s := range tr.files {
		check(s.name, s.text)
	}
	for _, name := range tr.texts {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		check(name, text)
	}
}

// rootDirs returns the absolute paths of top-level directories, each with a trailing slash.
func rootDirs(names ...string) (paths []string) {
	for _, name := range names {
		paths = append(paths, "/"+name+"/")
	}
	return paths
}

// distinctiveHost reports whether a host name is unlikely to appear in a text by chance.
func distinctiveHost(host string) bool {
	return len(host) >= 4 && !slices.Contains([]string{"localhost", "debian", "ubuntu", "linux", "docker", "machine",
		"host", "node", "broker"}, host)
}

// Every committed result has a manifest that this dyno can read.
func TestResults(t *testing.T) {
	atRoot(t)
	runs, err := filepath.Glob("results/[0-9]*.*-*") // skips the lab's temporary files
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range runs {
		if _, err := record.Open(dir); err != nil {
			t.Errorf("%s: %v", dir, err)
		}
	}
}

var (
	makeTarget = regexp.MustCompile(`(?m)^([a-z][a-z-]*):(.*)$`)
	makeUse    = regexp.MustCompile("`make ([a-z][a-z-]*)")
)

// Every make target has a line of help, and the docs name only targets that exist.
func TestMakefile(t *testing.T) {
	atRoot(t)
	b, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	targets := make(map[string]bool)
	for _, m := range makeTarget.FindAllStringSubmatch(string(b), -1) {
		targets[m[1]] = true
		if !strings.Contains(m[2], "## ") {
			t.Errorf("Makefile: %s has no help", m[1])
		}
	}
	for _, want := range []string{"build", "test", "race", "lint", "bench", "help"} {
		if !targets[want] {
			t.Errorf("Makefile: no target %s", want)
		}
	}
	pages, err := filepath.Glob("docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Errorf("no pages in docs: %v", err)
	}
	for _, name := range append(pages, "README.md", "ARCHITECTURE.md", "CONTRIBUTING.md") {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Error(err)
			continue
		}
		for _, m := range makeUse.FindAllStringSubmatch(string(text), -1) {
			if !targets[m[1]] {
				t.Errorf("%s: make %s is not a target", name, m[1])
			}
		}
	}
}
