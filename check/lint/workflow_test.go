package lint_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// perfSteps returns the scripts of the gate's job, by the name of their step.
func perfSteps(t *testing.T) map[string]string {
	raw, err := os.ReadFile(".github/workflows/perf.yml")
	if err != nil {
		t.Fatal(err)
	}
	var flow struct {
		Jobs map[string]struct{ Steps []struct{ Name, Run string } }
	}
	if err := yaml.Unmarshal(raw, &flow); err != nil {
		t.Fatal(err)
	}
	steps := map[string]string{}
	for _, s := range flow.Jobs["gate"].Steps {
		steps[s.Name] = s.Run
	}
	return steps
}

// TestPerfWorkflow runs the workflow steps that read the gate's output. For every kind of output, the job must report
// the outcome and fail if the gate has failed.
func TestPerfWorkflow(t *testing.T) {
	atRoot(t)
	steps := perfSteps(t)
	const counters, latency, timed = "results/local/gate-x/", "results/local/gate-latency/", "results/local/"
	for name, c := range map[string]struct {
		code    string
		left    []string // directories with a verdict and a summary
		exit    int
		says    string
		summary string
	}{
		"passes":         {"0", []string{counters, timed}, 0, "", "gate, time"},
		"a counter rose": {"1", []string{counters}, 1, "::error title=perf counters::", "gate, counters"},
		"counters unfit": {"3", []string{counters}, 1, "::error title=perf counters::", "gate, counters"},
		"slower":         {"1", []string{counters, timed}, 1, "::error title=perf FAIL::slower", "gate, time"},
		"waits":          {"1", []string{counters, latency}, 1, "FAIL::clients wait longer", "gate, latency"},
		"unclear":        {"2", []string{counters, timed}, 0, "::warning title=perf INCONCLUSIVE::", "gate, time"},
		"busy":           {"3", []string{counters, timed}, 0, "::warning title=perf UNMEASURABLE::", "gate, time"},
		"could not run":  {"64", nil, 1, "could not run (exit code 64)", "could not run to its end"},
		"time could not": {"64", []string{counters}, 1, "could not run (exit code 64)", "could not run to its end"},
		// files of an earlier job
		"not built":           {"", []string{counters, timed}, 1, "could not run", "could not run to its end"},
		"no file of counters": {"1", nil, 1, "::error title=perf counters::", ""},
	} {
		dir := t.TempDir()
		for _, d := range c.left {
			text := map[string]string{counters: "gate, counters", latency: "gate, latency", timed: "gate, time"}[d]
			err := errors.Join(os.MkdirAll(filepath.Join(dir, d), 0o755),
				os.WriteFile(filepath.Join(dir, d, "verdict.json"), []byte("{}"), 0o644),
				os.WriteFile(filepath.Join(dir, d, "summary.md"), []byte(text), 0o644))
			if err != nil {
				t.Fatal(err)
			}
		}
		run := func(step string) (said string, exit int) {
			cmd := exec.Command("bash", "-e", "-c", steps[step]) // as GitHub runs it
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "CODE=" + c.code,
				"GITHUB_STEP_SUMMARY=" + filepath.Join(dir, "summary")}
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState == nil {
				t.Fatal(err)
			}
			return string(out), cmd.ProcessState.ExitCode()
		}
		if said, exit := run("verdict"); exit != c.exit || !strings.Contains(said, c.says) ||
			(c.says == "") != (said == "") {
			t.Errorf("%s: exit code %d, %q", name, exit, said)
		}
		said, exit := run("summary")
		summary, err := os.ReadFile(filepath.Join(dir, "summary"))
		if exit != 0 || err != nil || !strings.Contains(string(summary), c.summary) {
			t.Errorf("%s: summary %q, %v; exit code %d, %q", name, summary, err, exit, said)
		}
		if c.code == "" && strings.Contains(string(summary), "gate,") {
			t.Errorf("%s: the summary is an earlier job's: %q", name, summary)
		}
	}
}

// A release is built only after .ci/run has passed on its commit.
func TestReleaseNeedsChecks(t *testing.T) {
	atRoot(t)
	type step struct{ Run string }
	type job struct {
		Needs, Uses string
		Steps       []step
	}
	jobs := func(name string) map[string]job {
		var flow struct{ Jobs map[string]job }
		if err := yaml.Unmarshal([]byte(read(t, name)), &flow); err != nil {
			t.Fatal(err)
		}
		return flow.Jobs
	}
	release := jobs(".github/workflows/release.yml")
	steps := jobs(release[release["release"].Needs].Uses)["part"].Steps
	if !slices.ContainsFunc(steps, func(s step) bool { return strings.HasSuffix(s.Run, ` .ci/run "$PART"`) }) {
		t.Errorf("the job that a release needs does not call .ci/run: %q", steps)
	}
}

// A workflow runs each part of .ci/run. Without arguments, the script runs all parts that are not nightly.
func TestEveryPartRuns(t *testing.T) {
	atRoot(t)
	script := read(t, ".ci/run")
	names := func(pattern string) (list []string) {
		for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(script, -1) {
			list = append(list, strings.Fields(m[1])...)
		}
		return list
	}
	everyChange, nightly := names(`^every_change=\((.+)\)`), names(`^nightly=\((.+)\)`)
	if defined := names(`^part_(\w+)\(\)`); !slices.Equal(defined, slices.Concat(everyChange, nightly)) {
		t.Errorf(".ci/run defines the parts %v, but lists %v and %v", defined, everyChange, nightly)
	}
	if called := names(`^\t?part_(\w+)(?: &)?$`); !slices.Equal(called, everyChange) {
		t.Errorf(".ci/run without arguments runs %v, want %v", called, everyChange)
	}
	for workflow, parts := range map[string][]string{"ci.yml": everyChange, "nightly.yml": nightly} {
		want := `'["` + strings.Join(parts, `", "`) + `"]'`
		if !strings.Contains(read(t, ".github/workflows/"+workflow), want) {
			t.Errorf("%s does not run the parts %s", workflow, want)
		}
	}
}

// A merge queue waits for each required check, but starts only the workflows that list its event.
func TestChecksRunInAMergeQueue(t *testing.T) {
	atRoot(t)
	names, err := filepath.Glob(".github/workflows/*.yml")
	if err != nil || len(names) == 0 {
		t.Fatalf("found no workflow: %v", err)
	}
	for _, name := range names {
		text := read(t, name)
		if strings.Contains(text, "\n  pull_request:") && !strings.Contains(text, "\n  merge_group:") {
			t.Errorf("%s checks pull requests, but lacks the event merge_group", name)
		}
	}
}
