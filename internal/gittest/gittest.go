// Package gittest runs git in repositories that tests create. It isolates git from the user's settings, hooks and
// environment variables; otherwise a test started by a git hook would commit to the hook's repository. It makes no
// assertions. It also builds earlier commits of dyno.
package gittest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Run runs git in dir and returns its output without surrounding white space. It fails the test if git fails.
func Run(t testing.TB, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = dir
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1",
		"GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@example.org",
		"GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@example.org",
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Repo is a git checkout that a test works in.
type Repo struct {
	T   testing.TB
	Dir string
}

// New creates an empty repository that is removed when the test ends.
func New(t testing.TB) *Repo {
	t.Helper()
	r := &Repo{T: t, Dir: t.TempDir()}
	r.Git("init", "--quiet")
	return r
}

// Git runs git in the checkout; see Run.
func (r *Repo) Git(args ...string) string {
	r.T.Helper()
	return Run(r.T, r.Dir, args...)
}

// Write writes a file in the checkout.
func (r *Repo) Write(name, text string) {
	r.T.Helper()
	path := filepath.Join(r.Dir, name)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(text), 0o644)
	}
	if err != nil {
		r.T.Fatal(err)
	}
}

// Commit commits all files in the checkout and tags the commit.
func (r *Repo) Commit(tag string) {
	r.T.Helper()
	r.Git("add", "--all")
	r.Git("commit", "--quiet", "-m", tag)
	r.Git("tag", tag)
}
