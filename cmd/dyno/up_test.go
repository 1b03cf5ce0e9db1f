package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/localcluster"
)

// upProcess is a running `dyno up --json`.
type upProcess struct {
	cmd    *exec.Cmd
	stderr *bufio.Reader
	nodes  []localcluster.Node
}

func startUp(t *testing.T, dir string) *upProcess {
	t.Helper()
	u := &upProcess{cmd: exec.Command("dyno", "up", "--data", dir, "--kafka-port", strconv.Itoa(freePorts(t)),
		"--json")}
	out, err := u.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	errs, err := u.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	u.stderr = bufio.NewReader(errs)
	if err := u.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = u.cmd.Process.Kill() })
	var told struct {
		Bootstrap string              `json:"bootstrap"`
		Nodes     []localcluster.Node `json:"nodes"`
	}
	if err := json.NewDecoder(out).Decode(&told); err != nil {
		rest, _ := io.ReadAll(u.stderr)
		t.Fatalf("up printed no JSON: %v\n%s", err, rest)
	}
	if len(told.Nodes) != 1 || told.Bootstrap != told.Nodes[0].Kafka {
		t.Fatalf("up printed %+v", told)
	}
	u.nodes = told.Nodes
	return u
}

// gone waits until the process has exited. An orphan is normally reaped by init, but stays a zombie if init does not
// reap it; both cases count.
func gone(t *testing.T, pid int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		stat, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
		if err != nil || strings.Contains(string(stat), ") Z ") {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("process %d is still running", pid)
		case <-tick.C:
		}
	}
}

// TestUpTells checks the JSON output, the plain bootstrap line, and that a signal stops up without any message.
func TestUpTells(t *testing.T) {
	dir := t.TempDir()
	u := startUp(t, dir)
	n, pid := u.nodes[0], u.nodes[0].PID
	port, err := strconv.Atoi(strings.TrimPrefix(n.Kafka, "127.0.0.1:"))
	if err != nil {
		t.Fatal(err)
	}
	at := func(offset int) string { return "127.0.0.1:" + strconv.Itoa(port+offset) }
	want := localcluster.Node{ID: 1, PID: pid, Kafka: at(0), Raft: at(100), Admin: at(200),
		Config: filepath.Join(dir, "node-1", "node.yaml")}
	if n != want {
		t.Errorf("got %+v, want %+v", n, want)
	}
	if err := u.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if said, _ := io.ReadAll(u.stderr); len(said) > 0 {
		t.Errorf("unexpected stderr %q", said)
	}
	if err := u.cmd.Wait(); err != nil {
		t.Error(err)
	}
	gone(t, pid)

	plain := exec.Command("dyno", "up", "--data", dir, "--kafka-port", strconv.Itoa(port))
	out, err := plain.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := plain.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = plain.Process.Kill() })
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "bootstrap: "+at(0)+"\n" {
		t.Errorf("up printed %q: %v", line, err)
	}
	if err := plain.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := plain.Wait(); err != nil {
		t.Error(err)
	}
}

func TestUpChildDoesNotOutliveIt(t *testing.T) {
	u := startUp(t, t.TempDir())
	if err := u.cmd.Process.Kill(); err != nil { // no chance to clean up
		t.Fatal(err)
	}
	_ = u.cmd.Wait() // "signal: killed" is expected
	gone(t, u.nodes[0].PID)
}

// TestUpReportsDeath checks that up reports a dead node on standard error, with the command that restarts it, and that
// up exits when no node is left.
func TestUpReportsDeath(t *testing.T) {
	u := startUp(t, t.TempDir())
	if err := syscall.Kill(u.nodes[0].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	line, err := u.stderr.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"node 1", "signal: killed", "dyno serve --config " + u.nodes[0].Config} {
		if !strings.Contains(line, want) {
			t.Errorf("%q lacks %q", line, want)
		}
	}
	if line, _ = u.stderr.ReadString('\n'); line != "dyno: all nodes have exited\n" {
		t.Errorf("up ended with %q", line)
	}
	var exit *exec.ExitError
	if err := u.cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != exitcode.Unavailable {
		t.Errorf("up ended with %v", err)
	}
}

// TestUpKnowsItsNodes checks that up prints no address if an unrelated server responds on the node's admin port.
func TestUpKnowsItsNodes(t *testing.T) {
	port := freePorts(t)
	l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port+localcluster.AdminPortOffset))
	if err != nil {
		t.Fatal(err)
	}
	stranger := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"node":1,"cluster":"another"}`)
	}))
	stranger.Listener.Close()
	stranger.Listener = l
	stranger.Start()
	defer stranger.Close()
	cmd := exec.Command("dyno", "up", "--data", t.TempDir(), "--kafka-port", strconv.Itoa(port))
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); !errors.As(err, &exit) || exit.ExitCode() != exitcode.Unavailable {
		t.Errorf("up ended with %v", err)
	}
	if out.Len() > 0 || !strings.Contains(errs.String(), "address already in use") {
		t.Errorf("up printed %q and %q", out.String(), errs.String())
	}
}
