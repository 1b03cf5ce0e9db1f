package gittest

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// BuildDyno builds the dyno binary of a commit of the repository that holds the test, and returns its path. An empty
// commit selects the working tree. The test is skipped if the clone lacks the commit.
func BuildDyno(t testing.TB, commit string) string {
	t.Helper()
	run := func(dir string, argv ...string) []byte {
		t.Helper()
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return out
	}
	root, dir := filepath.Dir(string(run("", "go", "env", "GOMOD"))), t.TempDir()
	if commit != "" {
		if err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
			t.Skipf("this clone does not have commit %s: git fetch --unshallow", commit)
		}
		archive := filepath.Join(dir, "source.tar")
		run(root, "git", "archive", "--prefix", "checkout/", "--output", archive, commit, "--", ".", ":!results",
			":!profiles")
		run(dir, "tar", "-xf", archive)
		root = filepath.Join(dir, "checkout")
	}
	binary := filepath.Join(dir, "dyno")
	// Without -trimpath, Go's build cache would not recognize a commit in a new temporary directory.
	trim := "-trimpath=" + strconv.FormatBool(commit != "")
	run(root, "go", "build", "-buildvcs=false", trim, "-ldflags=-w", "-o", binary, "./cmd/dyno")
	return binary
}
