package build

import (
	"os"
	"path/filepath"
	"testing"

	"dyno/internal/gittest"
)

// newToyWithSubmodule returns a repository with the tags base and next. Its submodule lib has a relative URL, and
// changes between the two commits.
func newToyWithSubmodule(t *testing.T, objectFormat string) toy {
	home := filepath.Join(t.TempDir(), `it's "here" \ #;`)
	lib, r := &gittest.Repo{T: t, Dir: home + "/lib"}, toy{&gittest.Repo{T: t, Dir: home + "/toy"}}
	for _, each := range []*gittest.Repo{lib, r.Repo} {
		if err := os.MkdirAll(each.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		each.Git("init", "--quiet", "--object-format="+objectFormat)
		each.Write("version", "0")
		each.Commit("first")
	}
	lib.Write("version", "1")
	lib.Commit("one")
	r.Git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add", "../lib", "lib")
	r.Commit("base")
	lib.Write("version", "2")
	lib.Commit("two")
	r.Git("-C", "lib", "-c", "protocol.file.allow=always", "pull", "--quiet")
	r.Commit("next")
	return r
}

// The git commands of a build work in the export of every kind of repository, and the repository stays unchanged.
func TestExportServesTheGitCommandsOfABuild(t *testing.T) {
	for name, c := range map[string]struct {
		objectFormat string
		checkout     func(toy) toy
	}{
		"no remote": {"sha1", func(r toy) toy { r.Git("config", "--remove-section", "submodule.lib"); return r }},
		"recursive": {"sha1", func(r toy) toy { r.Git("config", "submodule.recurse", "true"); return r }},
		"SHA-256":   {"sha256", func(r toy) toy { return r }},
		"shallow":   {"sha1", func(r toy) toy { return r.clone("--depth", "2") }},
		"upstream":  {"sha1", func(r toy) toy { return r.clone("--origin", "upstream") }},
		"worktree of a bare clone": {"sha1", func(r toy) toy {
			bare, tree := r.clone("--bare"), filepath.Join(r.T.TempDir(), "tree")
			bare.Git("worktree", "add", "--quiet", "--detach", tree)
			return toy{&gittest.Repo{T: r.T, Dir: tree}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, dir := c.checkout(newToyWithSubmodule(t, c.objectFormat)), filepath.Join(t.TempDir(), "export")
			before, base := r.written(), r.resolve("HEAD~1")
			if err := r.open().Export(t.Context(), base, dir); err != nil {
				t.Fatal(err)
			}
			export := &gittest.Repo{T: t, Dir: dir}
			export.Git("-c", "protocol.file.allow=always", "submodule", "update", "--init")
			export.Git("log")
			export.Git("tag", "made-by-the-build", "HEAD^{tree}")
			got := [...]string{export.Git("rev-parse", "HEAD"), export.Git("describe", "--tags"),
				export.Git("status", "--short"), export.Git("-C", "lib", "show", "HEAD:version")}
			if want := [...]string{base.Hash, "base", "", "1"}; got != want {
				t.Errorf("the build sees %q, want %q", got, want)
			}
			if after := r.written(); after != before {
				t.Errorf("the repository was modified:\n%s\nbefore:\n%s", after, before)
			}
		})
	}
}
