package record

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"

	"dyno/internal/gittest"
)

func TestSourceOfAnotherProgram(t *testing.T) {
	info := &debug.BuildInfo{Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"},
		{Key: "vcs.modified", Value: "true"}}}
	if c := commitOf(info); c != (Commit{Hash: "abc", Dirty: true}) || c.Exact() {
		t.Errorf("%+v", c)
	}
	info.Settings[1].Value = "false"
	if c := commitOf(info); !c.Exact() {
		t.Errorf("%+v is not exact", c)
	}
	// Reading the test binary's file gives the same commit as asking the running program.
	if c := SourceOf(os.Args[0]); c != Source() {
		t.Errorf("file %+v, process %+v", c, Source())
	}
	script := filepath.Join(t.TempDir(), "dyno")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if c := SourceOf(script); c.Hash != Unknown || c.Exact() {
		t.Errorf("a script: %+v", c)
	}
}

// madeIn runs `make build` in a checkout and returns the commit of the resulting binary.
func madeIn(t *testing.T, dir string) (c Commit, said string) {
	t.Helper()
	cmd := exec.Command("make", "build")
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return Commit{}, string(out)
	}
	return SourceOf(filepath.Join(dir, "bin", "dyno")), string(out)
}

// `make build` stamps the commit in every kind of checkout, regardless of the user's settings, and even if a hook of
// another repository runs make.
func TestMakeBuildTellsTheCommit(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join("..", "..", "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile(filepath.Join("..", "..", "packaging", "build.sh"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOFLAGS", "-buildvcs=auto")
	repo := filepath.Join(t.TempDir(), "a clone")
	if err := os.CopyFS(repo, fstest.MapFS{
		"Makefile": {Data: makefile}, "packaging/build.sh": {Data: script}, ".gitignore": {Data: []byte("/bin/\n")},
		"go.mod":           {Data: []byte("module dyno\n\ngo 1.26\n")},
		"cmd/dyno/main.go": {Data: []byte("package main\n\nfunc main() {}\n")},
	}); err != nil {
		t.Fatal(err)
	}
	if c, said := madeIn(t, repo); c.Hash != Unknown {
		t.Errorf("without a repository: %+v\n%s", c, said)
	}
	gittest.Run(t, repo, "init", "--quiet")
	gittest.Run(t, repo, "add", "--all")
	gittest.Run(t, repo, "commit", "--quiet", "-m", "first")
	head := gittest.Run(t, repo, "rev-parse", "HEAD")

	linked, around := filepath.Join(t.TempDir(), "linked"), t.TempDir()
	gittest.Run(t, repo, "worktree", "add", "--quiet", "--detach", linked)
	gittest.Run(t, around, "init", "--quiet")
	gittest.Run(t, around, "-c", "protocol.file.allow=always", "submodule", "--quiet", "add", repo, "dyno")
	gittest.Run(t, around, "commit", "--quiet", "-m", "around")
	t.Setenv("GIT_DIR", filepath.Join(around, ".git")) // as git sets it for that repository's hooks
	t.Setenv("GIT_INDEX_FILE", filepath.Join(around, ".git", "index"))
	settings := filepath.Join(t.TempDir(), "settings")
	if err := os.WriteFile(settings, []byte("[status]\n\tshowUntrackedFiles = no\n[log]\n\tshowSignature = "+
		"true\n[color]\n\tui = always\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GIT_CONFIG_GLOBAL", settings)
	for _, dir := range []string{repo, linked, filepath.Join(around, "dyno")} {
		if c, said := madeIn(t, dir); c != (Commit{Hash: head}) {
			t.Errorf("%s: %+v, want %s\n%s", filepath.Base(dir), c, head, said)
		}
		if err := os.WriteFile(filepath.Join(dir, "more.go"), []byte("package dyno\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if c, said := madeIn(t, dir); c != (Commit{Hash: head, Dirty: true}) {
			t.Errorf("%s with another file: %+v\n%s", filepath.Base(dir), c, said)
		}
	}
	t.Setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
	if c, said := madeIn(t, repo); c != (Commit{}) ||
		!strings.Contains(said, "git config --global --add safe.directory") {
		t.Errorf("of another user: %+v\n%s", c, said)
	}
	// With Go's own VCS stamping disabled, the build still succeeds, and has the commit if git can provide it.
	t.Setenv("GOFLAGS", "-buildvcs=false")
	if c, said := madeIn(t, repo); c != (Commit{Hash: Unknown}) {
		t.Errorf("of another user, git unasked: %+v\n%s", c, said)
	}
	t.Setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "")
	if c, said := madeIn(t, repo); c != (Commit{Hash: head, Dirty: true}) {
		t.Errorf("git unasked: %+v\n%s", c, said)
	}
}
