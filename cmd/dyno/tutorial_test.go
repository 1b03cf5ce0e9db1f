package main

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// tutorialStep is a block of commands in the tutorial, with the output that the tutorial shows for it.
type tutorialStep struct {
	commands string
	output   []string
}

var (
	tutorialBlocks = regexp.MustCompile("(?s)```sh\n(.*?)```\n\n```text\n(.*?)```")
	figureOrSpace  = regexp.MustCompile(`[0-9][0-9.]*|\s+`)
)

func readTutorial(t *testing.T) (steps []tutorialStep) {
	text, err := os.ReadFile("../../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range tutorialBlocks.FindAllStringSubmatch(string(text), -1) {
		steps = append(steps, tutorialStep{m[1], strings.Split(m[2], "\n")})
	}
	if len(steps) == 0 || len(steps) != strings.Count(string(text), "```sh") {
		t.Fatalf("found %d blocks of commands with an output, want an output for each block", len(steps))
	}
	return steps
}

// check fails unless the output has each line that the tutorial shows. Figures and spacing may differ, and an ellipsis
// stands for omitted text.
func (s tutorialStep) check(t *testing.T, output string) {
	t.Helper()
	words := func(text string) string { return figureOrSpace.ReplaceAllString(text, "") }
	for _, line := range s.output {
		for piece := range strings.SplitSeq(line, "…") {
			if !strings.Contains(words(output), words(piece)) {
				t.Fatalf("%s\ndid not print %q:\n%s", s.commands, piece, output)
			}
		}
	}
}

// The commands of the tutorial print what it shows. They run in a network namespace, because they use the default
// ports, and in a copy of the working tree, because they commit.
func TestLongTutorial(t *testing.T) {
	long(t)
	if inNetLab(t, 0) == nil {
		return
	}
	steps, dir := readTutorial(t), t.TempDir()
	shell := func(commands string) *exec.Cmd {
		cmd := exec.Command("bash", "-e", "-c", commands)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com",
			"GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com")
		return cmd
	}
	copyTree := shell(`(cd "$ROOT" && git -c safe.directory="$ROOT" ls-files -z | tar -c --null -T -) | tar -x
		git init -q && git add . && git commit -qm copy`)
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	copyTree.Env = append(copyTree.Env, "ROOT="+root)
	if out, err := copyTree.CombinedOutput(); err != nil {
		t.Fatalf("copy the working tree: %v\n%s", err, out)
	}

	steps[0].check(t, startFirstTerminal(t, shell(steps[0].commands)))
	for _, step := range steps[1:] {
		out, _ := shell(step.commands).CombinedOutput() // some steps fail on purpose, which their output shows
		t.Logf("%s%s", step.commands, out)
		step.check(t, string(out))
	}
	if _, err := os.Stat(filepath.Join(dir, "results/local/failover/report.html")); err != nil {
		t.Error(err)
	}
}

// startFirstTerminal runs commands that end with dyno up, until the test ends. It returns their output once the cluster
// serves, or once they have failed.
func startFirstTerminal(t *testing.T, cmd *exec.Cmd) (output string) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGINT}
	cmd.Stderr = os.Stderr
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT)
		_ = cmd.Wait()
	})
	for lines := bufio.NewScanner(pipe); !strings.Contains(output, "bootstrap") && lines.Scan(); {
		output += lines.Text() + "\n"
	}
	return output
}
