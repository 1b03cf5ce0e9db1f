package fleet

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/loadgen"
)

func TestSSHHosts(t *testing.T) {
	var names []string
	for _, c := range must(SSH("dyno", []string{"a", " me@b.example", "a", "ssh://me@[::1]:22", "::1"})) {
		names = append(names, c.Name)
	}
	if got := strings.Join(names, " "); got != "a me@b.example a#2 me@[::1]:22 ::1" {
		t.Errorf("the agents are named %s", got)
	}
	for _, host := range []string{"", "-v", "me@-v", "a b", "a;b", "$(a)", "`a`", "a\nb"} {
		_, err := SSH("dyno", []string{host})
		wantError(t, err, "invalid host")
	}
}

func shell(name, script string) Command { return Command{name, []string{"sh", "-c", script}} }

func coordinate(ctx context.Context, said lines, commands ...Command) error {
	pool := NewPool(Coordinator{Agents: len(commands), Commands: commands, Build: build, Timeout: time.Hour,
		Log: log.New(said, "", 0)})
	defer pool.Close()
	_, err := pool.Run(ctx, loadgen.Config{})
	return err
}

// One agent that cannot start fails the run at once, although another agent is still connecting.
func TestCommandFails(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	writeFile(t, filepath.Join(dir, "ssh"), "#!/bin/sh\nwhile [ $1 != -- ]; do shift; done\nexec sh -c \"$3\"\n")
	program := writeFile(t, filepath.Join(dir, "it's $(my) dyno"), "#!/bin/sh\necho \"ran $*\" >&2\n")
	for text, c := range map[string]Command{
		"agent a ended before the run (exit status 255): a: Permission denied [2J": shell("a",
			`printf 'a: Permission denied\r\n\033[2J' >&2; exit 255`),
		`refused agent a: the agent is build "old"`: shell("a",
			`echo Welcome; printf 'to a '; echo 'dyno-agent {"build":"old"}'; read refusal`),
		"failed to start agent a": {"a", []string{filepath.Join(dir, "missing")}},
		"not found":               must(SSH(filepath.Join(dir, "missing"), []string{"a"}))[0],
		": ran agent --stdio":     must(SSH(program, []string{"a"}))[0],
	} {
		wantError(t, coordinate(t.Context(), make(lines, 10), c, shell("slow", "exec sleep 3600")), text)
	}
}

func TestInterruptEndsCommands(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	said, pidFile := make(lines, 10), filepath.Join(t.TempDir(), "pid")
	done := async(func() error {
		return coordinate(ctx, said, shell("slow", "exec sleep 3600"), shell("a",
			"echo $$ >"+shellQuote(pidFile)+`; echo 'dyno-agent {"build":"build-1"}'; exec sleep 3600`))
	})
	said.await(t, "agent a joined")
	pid := must(strconv.Atoi(strings.TrimSpace(string(must(os.ReadFile(pidFile))))))
	if must(syscall.Getpgid(pid)) == syscall.Getpgrp() {
		t.Error("the agent would receive the terminal's Ctrl-C")
	}
	interrupt()
	wantError(t, done(), "interrupted while waiting for agents")
	if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("the agent is still running: %v", err)
	}
}
