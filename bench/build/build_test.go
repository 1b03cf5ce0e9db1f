package build

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"dyno/internal/gittest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// toy is a checkout of a repository with a module of one package.
type toy struct{ *gittest.Repo }

const toyMain = `package main

var table = [...]int{3, 1, 2}

//go:noinline
func work(n int) int {
	sum := 0
	for _, v := range table {
		sum += v * n
	}
	return sum
}

func main() { println(work(5)) }
`

func newToy(t *testing.T) toy {
	t.Helper()
	r := toy{gittest.New(t)}
	r.Write("go.mod", "module toy\n\ngo 1.26\n")
	r.commit("base", toyMain)
	return r
}

// commit writes main.go and commits it together with all other changes.
func (r toy) commit(tag, main string) {
	r.T.Helper()
	r.Write("cmd/toy/main.go", main)
	r.Commit(tag)
}

// clone returns a new clone that has this repository as its remote.
func (r toy) clone(args ...string) toy {
	r.T.Helper()
	c := toy{&gittest.Repo{T: r.T, Dir: filepath.Join(r.T.TempDir(), "clone")}}
	r.Git(slices.Concat([]string{"clone", "--quiet"}, args, []string{"file://" + r.Dir, c.Dir})...)
	return c
}

func (r toy) open() *Repo {
	r.T.Helper()
	repo, err := Open(r.T.Context(), r.Dir)
	if err != nil {
		r.T.Fatal(err)
	}
	return repo
}

func (r toy) resolve(rev string) Commit {
	r.T.Helper()
	c, err := r.open().Resolve(r.T.Context(), rev)
	if err != nil {
		r.T.Fatal(err)
	}
	return c
}

func (r toy) builder(dir string) *Builder {
	r.T.Helper()
	b, err := NewBuilder(r.T.Context(), r.open(), dir, "./cmd/toy")
	if err != nil {
		r.T.Fatal(err)
	}
	return b
}

func (r toy) checkout(b *Builder, rev string) *Tree {
	r.T.Helper()
	tree, err := b.Checkout(r.T.Context(), r.resolve(rev))
	if err != nil {
		r.T.Fatal(err)
	}
	return tree
}

// link builds a revision, and returns the program's path.
func (r toy) link(b *Builder, rev string, layout uint32) string {
	r.T.Helper()
	path := filepath.Join(r.T.TempDir(), "toy")
	if err := r.checkout(b, rev).Link(r.T.Context(), layout, path); err != nil {
		r.T.Fatal(err)
	}
	return path
}

func TestDifference(t *testing.T) {
	r := newToy(t)
	b := r.builder(t.TempDir())
	base := r.link(b, "base", 0)
	for _, c := range []struct{ rev, main, want string }{
		{"comment", "// What this is for.\n" + strings.ReplaceAll(toyMain, "\tsum := 0\n",
			"\t// Nothing yet,\n\t// and more words.\n\tsum := 0 // so far\n"), ""},
		{"constant", strings.ReplaceAll(toyMain, "work(5)", "work(7)"), ".text"},
		{"data", strings.ReplaceAll(toyMain, "{3, 1, 2}", "{3, 1, 4}"), "data"},
		{"renamed", strings.ReplaceAll(toyMain, "work", "wurk"), "symbol"},
	} {
		r.commit(c.rev, c.main)
		why, err := Difference(base, r.link(b, c.rev, 0))
		if err != nil || (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
			t.Errorf("base against %s: %q, %v", c.rev, why, err)
		}
	}
	if _, err := Difference(base, filepath.Join(r.Dir, "go.mod")); err == nil {
		t.Error("Difference accepted a file that is not a binary")
	}
	if out, err := exec.Command(base).CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "30" {
		t.Errorf("the program printed %q, %v", out, err)
	}
}

func TestLayoutFollowsItsSeed(t *testing.T) {
	r := newToy(t)
	b := r.builder(t.TempDir())
	program := func(layout uint32) string {
		raw, err := os.ReadFile(r.link(b, "base", layout))
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	seven := program(7)
	if program(7) != seven {
		t.Error("one seed, two trees, two programs")
	}
	if program(8) == seven || program(0) == seven {
		t.Error("a different layout seed produced the same binary")
	}
}

func TestTreesLieAtPathsOfOneLength(t *testing.T) {
	r := newToy(t)
	b := r.builder(t.TempDir())
	if x, y := r.checkout(b, "base").path, r.checkout(b, "base").path; len(x) != len(y) || x == y {
		t.Errorf("paths %q and %q", x, y)
	}
}

func TestWhatDoesNotBuildIsNamed(t *testing.T) {
	r := newToy(t)
	r.commit("broken", strings.ReplaceAll(toyMain, "sum := 0", "sum := nought"))
	err := r.checkout(r.builder(t.TempDir()), "broken").Link(t.Context(), 0, filepath.Join(t.TempDir(), "out"))
	if !errors.Is(err, ErrBuild) || !strings.Contains(err.Error(), "nought") ||
		!strings.Contains(err.Error(), "broken (") {
		t.Errorf("got %v", err)
	}
}

func TestInterruption(t *testing.T) {
	r := newToy(t)
	b := r.builder(t.TempDir())
	tree := r.checkout(b, "base")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.Checkout(ctx, tree.Commit); !errors.Is(err, context.Canceled) {
		t.Errorf("checkout: %v", err)
	}
	if err := tree.Link(ctx, 0, filepath.Join(t.TempDir(), "out")); !errors.Is(err, context.Canceled) ||
		errors.Is(err, ErrBuild) {
		t.Errorf("link: %v", err)
	}
}

func TestRevisionsThatAreNotThere(t *testing.T) {
	if _, err := Open(t.Context(), t.TempDir()); !errors.Is(err, ErrNoRepository) {
		t.Errorf("no repository: %v", err)
	}
	r := newToy(t)
	for _, rev := range []string{"", "nobody", "--all", "HEAD~9"} {
		if _, err := r.open().Resolve(t.Context(), rev); !errors.Is(err, ErrNoRevision) ||
			strings.Contains(err.Error(), "shallow") {
			t.Errorf("%q: %v", rev, err)
		}
	}
	c := r.resolve("base")
	if len(c.Hash) != 40 || c.Short() != "base ("+c.Hash[:10]+")" ||
		(Commit{Hash: c.Hash, Name: c.Hash[:12]}).Short() != c.Hash[:10] {
		t.Errorf("%+v is %q", c, c.Short())
	}
}

func TestDirtyTreesAreRefused(t *testing.T) {
	r := newToy(t)
	r.Write("results.jsonl", "{}\n")
	r.Write("cmd/toy/old.go", "package main\n")
	r.Commit("more")
	for _, c := range []struct {
		what   string
		change func()
		want   error
		word   string
	}{
		{"a clean tree", func() {}, nil, ""},
		{"a file that is no source", func() { r.Write("notes.txt", "mine") }, nil, ""},
		{"a list that grew", func() { r.Write("results.jsonl", "{}\n{}\n") }, nil, ""},
		{"a new source file", func() {
			r.Write("cmd/toy/new.go", "package main\n")
		}, ErrDirty, "new.go: commit them, or name the commit to measure with --head"},
		{"a changed file", func() { r.Write("go.mod", "module toy\n\ngo 1.26\n\n// changed\n") }, ErrDirty, "go.mod"},
		{"a file with another name", func() {
			r.Git("mv", "cmd/toy/old.go", "cmd/toy/older.go")
		}, ErrDirty, "cmd/toy/old.go, cmd/toy/older.go:"},
	} {
		c.change()
		if err := r.open().RequireClean(t.Context()); !errors.Is(err, c.want) ||
			err != nil && !strings.Contains(err.Error(), c.word) {
			t.Errorf("%s: %v", c.what, err)
		}
		r.Git("reset", "--quiet", "--hard")
		r.Git("clean", "--quiet", "--force")
	}
}
