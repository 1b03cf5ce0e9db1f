package main

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// expectFailures requires one failure for each wanted substring, and no other failure.
func expectFailures(t *testing.T, result tally, want ...string) {
	t.Helper()
	for _, text := range want {
		if !slices.ContainsFunc(result.Failures, func(failure string) bool { return strings.Contains(failure, text) }) {
			t.Errorf("no failure contains %q", text)
		}
	}
	if t.Failed() || len(result.Failures) != len(want) {
		t.Errorf("got the failures %q, want %d", result.Failures, len(want))
	}
}

func TestParseSkipList(t *testing.T) {
	got, err := parseSkipList("# note\n[a b]\nOne  share groups: a remark\n\n[b]\nTwo SASL\n", "a")
	if want := (skipList{"One": "share groups"}); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, text := range []string{"One SASL", "[a]\nOne", "[a]\nOne SASL\n[a b]\nOne ACLs"} {
		if _, err := parseSkipList(text, "a"); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestSkipListNamesChecks(t *testing.T) {
	for _, section := range regexp.MustCompile(`(?m)^\[(.*)\]$`).FindAllStringSubmatch(skippedText, -1) {
		for name := range strings.FieldsSeq(section[1]) {
			if !slices.ContainsFunc(allChecks(), func(c check) bool { return c.name == name }) {
				t.Errorf("skipped.txt has a section for %s, which is not a check", name)
			}
			if _, err := parseSkipList(skippedText, name); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestChoose(t *testing.T) {
	clients, checks, err := choose(t.TempDir(), []string{"java", "java-admin", "sarama-tests/TestOne"})
	if err != nil || !slices.Equal(clients, []string{"java"}) || len(checks) != 2 {
		t.Errorf("got the clients %v, %d checks and the error %v", clients, len(checks), err)
	}
	if _, _, err := choose(t.TempDir(), []string{"jav"}); err == nil || !strings.Contains(err.Error(), "migration") {
		t.Errorf("got %v, want an error that lists the valid names", err)
	}
}

func TestRunChecks(t *testing.T) {
	returning := func(result tally, err error) check {
		return check{"example", func(context.Context, string, string) (tally, error) { return result, err }}
	}
	passes, leftOut := returning(tally{Passed: 1}, nil), returning(tally{}, errLeftOut)
	for name, test := range map[string]struct {
		checks []check
		ok     bool
	}{
		"one is left out":  {[]check{passes, leftOut}, true},
		"all are left out": {[]check{leftOut}, false},
		"a failure":        {[]check{returning(tally{Failures: []string{"wrong"}}, nil), passes}, false},
		"an error":         {[]check{returning(tally{}, errors.New("no cluster")), passes}, false},
	} {
		var out strings.Builder
		if err := runChecks(t.Context(), &out, "", "", test.checks, false); (err == nil) != test.ok {
			t.Errorf("%s: got %v after\n%s", name, err, &out)
		}
	}
	if runChecks(t.Context(), new(strings.Builder), "", "", []check{passes, leftOut}, true) == nil {
		t.Error("a check that the user has named was left out without an error")
	}
}

func TestJudgeAdminCalls(t *testing.T) {
	const common = "call good\ncall flaky\ncall once\ncall new\ncall acl\ncall served\ncall unlisted\n" +
		"ok good\nok flaky\nrefused acl\nok served\nrefused unlisted\n"
	outputs := map[int]string{1: common + "ok once", 3: common + "fail flaky got 1, want 2"}
	result := judgeAdminCalls(outputs, skipList{"acl": "ACLs", "served": "quotas", "gone": "SASL"})
	expectFailures(t, result, "flaky (nodes: 3): got 1, want 2", "once was not checked", "new was not checked",
		"unlisted was not checked", "served passes", "lists gone")
	if result.Passed != 1 || result.skippedByFeature() != "1 (ACLs 1)" {
		t.Errorf("%d calls passed and %s were skipped", result.Passed, result.skippedByFeature())
	}
}

const exampleSuite = `package example

import "testing"

func TestPasses(t *testing.T) {}
func TestFails(t *testing.T)  { t.Fail() }
func TestPanics(t *testing.T) { go panic("example"); select {} }
func TestSkips(t *testing.T)  { t.Run("part", func(t *testing.T) { t.Skip() }) }
func TestListed(t *testing.T) { t.Fail() }

func TestPartlyListed(t *testing.T) {
	t.Run("part (one)", func(t *testing.T) { t.Fail() })
	t.Run("two", func(t *testing.T) { t.Fail() })
}

func TestSimilarName(t *testing.T) {
	t.Run("part", func(t *testing.T) { t.Fail() })
	t.Run("part two", func(t *testing.T) { t.Fail() })
}
`

func TestRunnerAppliesSkipList(t *testing.T) {
	if testing.Short() {
		t.Skip("runs processes")
	}
	dir := t.TempDir()
	source := filepath.Join(dir, "source")
	err := errors.Join(os.Mkdir(source, 0o755), os.WriteFile(source+"/go.mod", []byte("module example\n"), 0o644),
		os.WriteFile(source+"/example_test.go", []byte(exampleSuite), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := goCommand(t.Context(), source, "test", "-c", "-vet=off", "-o", testProgram(dir, ".")); err != nil {
		t.Fatal(err)
	}
	runner := &testRunner{suite: &suite{packages: []string{"."}, concurrency: 2}, dir: dir, skips: skipList{
		"TestListed": "ACLs", "TestPartlyListed/part_(one)": "SASL", "TestPartlyListed/two": "SASL",
		"TestSimilarName/part": "SASL", "TestGone": "ACLs", "TestPasses/gone": "ACLs",
	}}
	result, err := runner.run(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	expectFailures(t, result, "TestFails failed", "TestPanics panicked", "TestSkips/part skipped itself",
		"TestSimilarName/part_two failed", "lists TestGone", "lists TestPasses/gone")
	if result.Passed != 2 || result.skippedByFeature() != "4 (ACLs 1, SASL 3)" {
		t.Errorf("%d tests passed and %s were skipped", result.Passed, result.skippedByFeature())
	}
}
