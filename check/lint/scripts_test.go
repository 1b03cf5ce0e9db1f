package lint_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/internal/gittest"
)

// writeProgram writes a shell script into a checkout.
func writeProgram(r *gittest.Repo, name, script string) {
	r.Write(name, "#!/bin/bash\n"+script)
	if err := os.Chmod(filepath.Join(r.Dir, name), 0o755); err != nil {
		r.T.Fatal(err)
	}
}

// compareImages runs the script of make compare-images with fakes of the programs that it calls. The first attempt of
// each command of kubectl fails with the given message, if there is one.
func compareImages(t *testing.T, r *gittest.Repo, failure string) (output string, err error) {
	for _, name := range []string{"packaging/kubernetes/compare.sh", "packaging/kubernetes/compare.Dockerfile"} {
		r.Write(name, read(t, name))
	}
	for name, script := range map[string]string{
		"go":     "",
		"sleep":  "",
		"docker": `[ "$1" != push ] || echo "$2" >>pushed`,
		"dyno":   `if [ "$1" = unpack ]; then cat >unpacked; else echo "$@"; fi`,
		"kubectl": `
			if [ -n "$FAILURE" ] && ! grep -qsxF -- "$*" tried; then
				echo "$*" >>tried
				echo "$FAILURE" >&2
				exit 1
			fi
			case $* in
			*--dry-run*) ;;
			apply*) cat "${*: -1}" >>applied ;;
			get*) echo Succeeded ;;
			"logs --follow"*) echo "a part of the log" ;;
			logs*) echo "the whole log" ;;
			delete*) touch deleted ;;
			esac`,
	} {
		writeProgram(r, "bin/"+name, script)
	}
	r.Git("commit", "--quiet", "--allow-empty", "-m", "head")
	cmd := exec.CommandContext(t.Context(), "bash", filepath.Join(r.Dir, "packaging/kubernetes/compare.sh"))
	cmd.Env = []string{"PATH=" + r.Dir + "/bin:" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), "BASE=base",
		"REGISTRY=example.com/dyno", "FAILURE=" + failure}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func repoWithBase(t *testing.T) *gittest.Repo {
	r := gittest.New(t)
	r.Write("file", "")
	r.Commit("base")
	return r
}

func TestCompareImagesPushesEachTagOnce(t *testing.T) {
	atRoot(t)
	r := repoWithBase(t)
	for range 2 {
		if out, err := compareImages(t, r, ""); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	pushed, applied := strings.Fields(read(t, r.Dir+"/pushed")), strings.Fields(read(t, r.Dir+"/applied"))
	for i, tag := range pushed {
		if slices.Index(pushed, tag) != i || !slices.Contains(applied, tag) {
			t.Errorf("%s was pushed twice, or is not in a manifest: pushed %q, applied %q", tag, pushed, applied)
		}
	}
}

func TestCompareImagesOutlastsABusyServer(t *testing.T) {
	atRoot(t)
	for _, reason := range []string{"Conflict", "TooManyRequests", "InternalError", "ServerTimeout",
		"ServiceUnavailable", "Timeout"} {
		r := repoWithBase(t)
		out, err := compareImages(t, r, "Error from server ("+reason+"): busy")
		if err != nil || !strings.Contains(out, reason) || read(t, r.Dir+"/unpacked") != "the whole log\n" ||
			!exists(r.Dir+"/deleted") {
			t.Errorf("%s: want the cause, the whole result and a removal: %v\n%s", reason, err, out)
		}
	}
	if out, err := compareImages(t, repoWithBase(t), "Error from server (Forbidden): no"); err == nil {
		t.Errorf("a refusal was retried:\n%s", out)
	}
}

// Go downloads a newer toolchain into its module cache, and refuses an overlay for the files there.
func TestSimulationWithADownloadedGo(t *testing.T) {
	atRoot(t)
	installed, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	r, cache := gittest.New(t), t.TempDir()
	root := filepath.Join(cache, "toolchain")
	err = os.Symlink(strings.TrimSpace(string(installed)), root)
	for _, dir := range []string{"internal/seeded", "engine/internal/simulation/overlay"} {
		err = errors.Join(err, os.CopyFS(filepath.Join(r.Dir, dir), os.DirFS(dir)))
	}
	if err != nil {
		t.Fatal(err)
	}
	r.Write("Makefile", read(t, "Makefile"))
	r.Write("go.mod", "module dyno\ngo 1.26.0\n")
	// Instead of building a test with the overlay, this go command lists the files of the runtime.
	writeProgram(r, "go", `
		[ "$1" = test ] || exec go "$@"
		[[ $* =~ -overlay\ ([^ ]+) ]] || exit 0
		exec go list -overlay "${BASH_REMATCH[1]}" -f '{{.GoFiles}}' runtime`)
	targets := []string{"sim", "age", "mutants"}
	cmd := exec.CommandContext(t.Context(), "make", append(targets, "GO=./go")...)
	cmd.Dir = r.Dir
	cmd.Env = append(os.Environ(), "GOROOT="+root, "GOMODCACHE="+cache, "GOTOOLCHAIN=local", "GOWORK=off", "MAKEFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil || strings.Count(string(out), " seeded.go ") < len(targets) {
		t.Errorf("want the patched runtime in each of the targets %v: %v\n%s", targets, err, out)
	}
}
