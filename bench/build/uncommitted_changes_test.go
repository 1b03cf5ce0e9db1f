package build

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func (r toy) snapshot() Commit {
	r.T.Helper()
	c, err := r.open().Snapshot(r.T.Context(), filepath.Join(r.Dir, "results"), r.Dir)
	if err != nil {
		r.T.Fatal(err)
	}
	return c
}

// wantSnapshot checks how the snapshot differs from HEAD.
func (r toy) wantSnapshot(want string) Commit {
	r.T.Helper()
	c := r.snapshot()
	got := strings.Join(strings.Fields(r.Git("diff-tree", "-r", "--name-status", "HEAD", c.Hash)), " ")
	if got != want || c.SnapshotOf != r.Git("rev-parse", "HEAD") {
		r.T.Errorf("%+v has the changes %q, want %q", c, got, want)
	}
	return c
}

// contents returns all files of the checkout and of its repository, except for git's objects.
func (r toy) contents() string {
	all := r.files(r.Dir, func(path string, _ fs.DirEntry) (string, error) {
		text, err := os.ReadFile(path)
		return fmt.Sprintf("%q", text), err
	})
	return regexp.MustCompile(`(?m)^/\.git/objects/.*\n`).ReplaceAllString(all, "")
}

func TestSnapshotHoldsTheWorkingTree(t *testing.T) {
	r := newToy(t)
	for _, name := range []string{".gitignore", "deleted", "file", "results/tracked"} {
		r.Write(name, "ignored.go\n")
	}
	r.Commit("more")
	for _, name := range []string{"ignored.go", "results/tree/a.go", "-*.txt", "bench.log"} {
		r.Write(name, "1\n")
	}
	r.Git("init", "--quiet", "nested")
	if c := r.snapshot(); c != r.resolve("HEAD") || c.Uncommitted() {
		t.Errorf("no source has changed, but the snapshot is %+v", c)
	}
	r.Write("New.java", "1\n")
	first := r.wantSnapshot("A -*.txt A New.java")

	r.Write("go.mod", "staged\n")
	r.Git("add", "go.mod")
	if err := errors.Join(os.Remove(r.Dir+"/deleted"), os.Remove(r.Dir+"/file")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go.mod", "file/below", "results/tracked"} {
		r.Write(name, "unstaged\n")
	}
	before := r.contents()
	c := r.wantSnapshot("A -*.txt A New.java D deleted D file A file/below M go.mod M results/tracked")
	if text := r.Git("show", c.Hash+":go.mod"); text != "unstaged" || c == first || c.At != r.resolve("HEAD").At {
		t.Errorf("go.mod of %+v is %q", c, text)
	}
	t.Setenv("GIT_AUTHOR_DATE", "@1 +0100")
	t.Setenv("GIT_CONFIG_GLOBAL", file(t, fmt.Sprintf(spiteful, "false", "false", t.TempDir(), os.DevNull)))
	if again := r.snapshot(); again != c {
		t.Errorf("the same files gave %+v and %+v", c, again)
	}
	if after := r.contents(); after != before {
		t.Errorf("the checkout was modified:\n%s\nbefore:\n%s", after, before)
	}
}

func TestSnapshotOfOtherCheckouts(t *testing.T) {
	r := newToy(t)
	sparse, linked := r.clone("--sparse"), r.clone()
	linked.Git("worktree", "add", "--quiet", "--detach", "linked")
	linked.Dir += "/linked"
	for _, c := range []toy{sparse, linked} {
		c.Write("go.mod", "changed\n")
		c.Write("new/new.go", "new\n")
		c.wantSnapshot("M go.mod A new/new.go")
	}
	r.Git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add", sparse.Dir, "lib")
	r.wantSnapshot("A .gitmodules A lib")
	r.Write("lib/go.mod", "changed\n")
	if _, err := r.open().Snapshot(t.Context()); !errors.Is(err, ErrDirty) {
		t.Errorf("changes inside a submodule: %v", err)
	}
}

// The edit changes neither the size nor the time of the file.
func TestSnapshotSeesAnEditAsOldAsTheIndex(t *testing.T) {
	r := newToy(t)
	r.Git("config", "core.trustCtime", "false")
	backdate := func(name string) {
		if err := os.Chtimes(filepath.Join(r.Dir, name), time.Time{}, time.Unix(1e9, 0)); err != nil {
			t.Fatal(err)
		}
	}
	r.Write("number", "1")
	backdate("number")
	r.Commit("one")
	r.Write("number", "2")
	backdate("number")
	backdate(".git/index")
	r.wantSnapshot("M number")
}
