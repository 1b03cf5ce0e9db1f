package anybroker

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"dyno/bench/internal/process"
	"dyno/internal/gittest"
)

// toyDyno writes its arguments as the summary, and exits with $CODE. The format verb takes its version.
const toyDyno = `#!/bin/sh -e
[ "$1" != version ] || { echo "toy %s"; exit; }
[ -f dyno.yaml ] || exit 64
[ "$CODE" != panic ] || exit 2
for results; do :; done
mkdir "$results"
echo "$*" >"$results/summary.md"
exit "$CODE"
`

// toyDynoRepo returns a repository whose tag v1, branch next and default branch build three versions of toyDyno.
func toyDynoRepo(t *testing.T) *gittest.Repo {
	r := gittest.New(t)
	r.Write("Makefile", "build:\n\tinstall -D dyno bin/dyno\n")
	for _, version := range []string{"v1", "v2", "v3"} {
		r.Write("dyno", fmt.Sprintf(toyDyno, version))
		r.Commit(version)
	}
	r.Git("branch", "next", "v2")
	return r
}

// forkPullRequest returns a repository with a pull request whose branch is older than the files of dyno init.
func forkPullRequest(t *testing.T, source Source) *gittest.Repo {
	r := gittest.New(t)
	r.Write("broker", "1")
	r.Commit("forked")
	r.Write("broker", "2")
	r.Commit("change")
	r.Git("checkout", "--quiet", "forked")
	if _, err := WriteStarterFrom(t.Context(), r.Dir, source); err != nil {
		t.Fatal(err)
	}
	r.Commit("target")
	r.Git("merge", "--quiet", "--no-edit", "change")
	return r
}

// runWorkflow runs the steps as GitHub does for a fork, without repository variables. It returns their output and the
// job summary.
func runWorkflow(t *testing.T, r *gittest.Repo, event, code string) (output string, err error) {
	read := func(dir, name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // a missing file is empty
		return strings.TrimSpace(string(text))
	}
	type step struct {
		Uses, Run string
		Env, With map[string]string
	}
	var flow struct {
		On   map[string]struct{}
		Env  map[string]string
		Jobs map[string]struct{ Steps []step }
	}
	if err := yaml.Unmarshal([]byte(read(r.Dir, workflowFile)), &flow); err != nil {
		t.Fatal(err)
	}
	temp := t.TempDir()
	env := []string{"CODE=" + code, "GIT_CONFIG_NOSYSTEM=1", "RUNNER_TEMP=" + temp + "/with space",
		"GITHUB_PATH=" + temp + "/path", "GITHUB_STEP_SUMMARY=" + temp + "/summary"}
	if _, starts := flow.On[event]; !starts {
		t.Fatalf("the event %s does not start the workflow", event)
	}
	values := map[string]map[string]string{
		"pull_request": {"github.event.pull_request.base.sha": "target",
			"github.event.pull_request.head.sha": "change"},
		"merge_group": {"github.event.merge_group.base_sha": "target", "github.event.merge_group.head_sha": "change"},
	}[event]
	for name, value := range flow.Env {
		env, values["env."+name] = append(env, name+"="+value), value
	}
	evaluate := func(expression string) (value string) {
		for word := range strings.FieldsSeq(expression) {
			value = cmp.Or(value, values[word])
		}
		return value
	}
	for _, s := range flow.Jobs["gate"].Steps {
		if strings.HasPrefix(s.Uses, "actions/checkout@") {
			r.Git("checkout", "--quiet", cmp.Or(evaluate(s.With["ref"]), "HEAD"))
		}
		cmd := exec.CommandContext(t.Context(), "bash", "-e", "-c", s.Run)
		cmd.Dir, cmd.Env = r.Dir, append(env, "PATH="+cmp.Or(read(temp, "path"), temp)+":"+os.Getenv("PATH"))
		for name, expression := range s.Env {
			cmd.Env = append(cmd.Env, name+"="+evaluate(expression))
		}
		var out []byte
		out, err = cmd.CombinedOutput()
		output += string(out)
		if err != nil {
			break
		}
	}
	return output + read(temp, "summary"), err
}

func TestWorkflowInstallsDyno(t *testing.T) {
	dyno := toyDynoRepo(t)
	git := "file://" + dyno.Dir
	odd := filepath.Join(t.TempDir(), `it's"$(a)`)
	dyno.Git("update-index", "--chmod=+x", "dyno")
	dyno.Git("archive", "--prefix=dyno-v3/bin/", "--output=a.tar.gz", dyno.Git("write-tree"))
	archive, err := os.ReadFile(dyno.Dir + "/a.tar.gz")
	if err = cmp.Or(err, os.Symlink(dyno.Dir, odd)); err != nil {
		t.Fatal(err)
	}
	for source, want := range map[Source]string{
		{Git: "file://" + odd}:  "toy v3",
		{Git: git, Ref: "v1"}:   "toy v1",
		{Git: git, Ref: "next"}: "toy v2",
		{Git: git, Ref: dyno.Git("rev-parse", "--short", "v1")}: "toy v1",
		{Git: git, Ref: "v4"}: "::DYNO_REF is not",
		{Git: git + "/none"}:  "::could not clone",
		{}:                    "::set DYNO_GIT",

		{Archive: git + "/a.tar.gz", SHA256: fmt.Sprintf("%x", sha256.Sum256(archive))}: "toy v3",
		{Archive: git + "/a.tar.gz", SHA256: strings.Repeat("0", 64)}:                   "does not match",
	} {
		t.Run(want, func(t *testing.T) {
			if _, err := exec.LookPath("curl"); err != nil && source.Archive != "" {
				t.Skip("curl is not installed")
			}
			out, err := runWorkflow(t, forkPullRequest(t, source), "pull_request", "0")
			if !strings.Contains(out, want) || (err == nil) != strings.HasPrefix(want, "toy") {
				t.Errorf("%+v: %v\n%s", source, err, out)
			}
		})
	}
}

func TestWorkflowReportsTheVerdict(t *testing.T) {
	r := forkPullRequest(t, Source{Git: "file://" + toyDynoRepo(t).Dir})
	for code, want := range map[string]string{
		"0":     "gate --base " + r.Git("rev-parse", "forked") + " --head change ",
		"1":     "::error title=dyno FAIL",
		"2":     "::warning title=dyno INCONCLUSIVE",
		"3":     "::warning title=dyno UNMEASURABLE",
		"panic": "::error title=dyno::the gate could not run",
	} {
		out, err := runWorkflow(t, r, "pull_request", code)
		if !strings.Contains(out, want) || (err != nil) != strings.HasPrefix(want, "::error") {
			t.Errorf("exit code %s: %v\n%s", code, err, out)
		}
	}
}

func TestWorkflowRunsInAMergeQueue(t *testing.T) {
	r := forkPullRequest(t, Source{Git: "file://" + toyDynoRepo(t).Dir})
	want := "gate --base " + r.Git("rev-parse", "forked") + " --head change "
	if out, err := runWorkflow(t, r, "merge_group", "0"); err != nil || !strings.Contains(out, want) {
		t.Errorf("want %q: %v\n%s", want, err, out)
	}
}

func TestInvalidSourcesAreRejected(t *testing.T) {
	const u = "https://example.com/d"
	for _, s := range []Source{{Git: u, Archive: u, SHA256: strings.Repeat("0", 64)}, {Ref: "v1"}, {SHA256: "0"},
		{Archive: u}, {Git: "../dyno"}, {Git: "https://"}, {Git: "git@example.com:d"}, {Git: u + "${{x}}"},
		{Git: "https://me:hidden@example.com/d"}, {Git: u, Ref: "-b"}, {Git: u, Ref: "a\nb"}} {
		_, err := WriteStarterFrom(t.Context(), t.TempDir(), s)
		if !errors.Is(err, process.ErrUsage) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

func TestMistypedURLsAreRejected(t *testing.T) {
	for text, valid := range map[string]bool{"https://example.com/d.git": true, "file:///d": true,
		"https:/example.com/d.git": false, "https:///d.git": false, "HTTPS://example.com/d": false, "file://d": false} {
		if err := (Source{Git: text}).validate(); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}
