package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kfake"
)

// watchedProcess is a dyno process in its own process group, whose standard error a test reads.
type watchedProcess struct {
	*exec.Cmd
	lines *bufio.Scanner
	seen  []string
}

func startWatched(t *testing.T, args ...string) *watchedProcess {
	p := &watchedProcess{Cmd: exec.CommandContext(t.Context(), "dyno", args...)}
	p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stderr, err := p.StderrPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Wait() })
	p.lines = bufio.NewScanner(stderr)
	return p
}

// await returns the rest of the next line that contains text.
func (p *watchedProcess) await(t *testing.T, text string) string {
	t.Helper()
	for p.lines.Scan() {
		p.seen = append(p.seen, p.lines.Text())
		if _, rest, ok := strings.Cut(p.lines.Text(), text); ok {
			return rest
		}
	}
	t.Fatalf("dyno did not print %q:\n%s", text, strings.Join(p.seen, "\n"))
	return ""
}

// startAgentLoad starts a load of one hour on two agents. The returned function reads the load's result.
func startAgentLoad(t *testing.T, args ...string) (*watchedProcess, func() loadgen.Detail) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	out := t.TempDir()
	p := startWatched(t, append([]string{"load", "--brokers", cluster.ListenAddrs()[0], "--create", "--rate", "100",
		"--duration", "1h", "--out", out, "--agents", "2"}, args...)...)
	return p, func() (d loadgen.Detail) {
		raw, err := os.ReadFile(filepath.Join(out, "detail.json"))
		if err == nil {
			err = json.Unmarshal(raw, &d)
		}
		if err != nil || d.Fleet == nil || len(d.Fleet.Agents) != 2 {
			t.Fatalf("the result lacks the two agents: %v\n%s", err, raw)
		}
		return d
	}
}

func TestLongKilledAgentIsNamed(t *testing.T) {
	long(t)
	t.Setenv("KEY", strings.Repeat("k", 32))
	load, result := startAgentLoad(t, "--agents-key", "env:KEY", "--agents-listen", "127.0.0.1:0")
	join := []string{"agent", "--coordinator", load.await(t, "2 agents at "), "--key", "env:KEY", "--name"}
	victim, survivor := startWatched(t, append(join, "victim")...), startWatched(t, append(join, "survivor")...)
	load.await(t, `"phase":"measure"`)
	if err := victim.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	message := load.await(t, "dyno: ")
	if _ = load.Wait(); load.ProcessState.ExitCode() != 69 || !strings.Contains(message, "victim") {
		t.Errorf("%v: %s", load.ProcessState, message)
	}
	if _ = survivor.Wait(); survivor.ProcessState.ExitCode() == exitLeak {
		t.Error("the surviving agent leaked goroutines")
	}
	if agents := result().Fleet.Agents; agents[0].Failure != "" || agents[1].Failure == "" {
		t.Errorf("want a failure only for the victim: %+v", agents)
	}
}

// A terminal sends Ctrl-C to the whole process group. The agents must survive it to deliver their measurements.
func TestLongInterruptKeepsAgentResults(t *testing.T) {
	long(t)
	load, result := startAgentLoad(t, "--agents-local")
	load.await(t, `"phase":"measure"`)
	if err := syscall.Kill(-load.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	load.await(t, "dyno: ")
	if _ = load.Wait(); load.ProcessState.ExitCode() != 69 {
		t.Error(load.ProcessState)
	}
	if d := result(); !d.Interrupted || d.Fleet.Agents[0].Failure != "" || d.Fleet.Agents[1].Failure != "" {
		t.Errorf("interrupted: %v, agents: %+v", d.Interrupted, d.Fleet.Agents)
	}
}

func TestSignalEndsUnpack(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "dyno", "unpack", "--out", t.TempDir())
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	_, inErr = io.WriteString(in, "progress\n")
	_, outErr = bufio.NewReader(out).ReadString('\n') // the command is now waiting for the next line
	if err := errors.Join(inErr, outErr, cmd.Process.Signal(syscall.SIGTERM)); err != nil {
		t.Error(err)
	}
	if cmd.Wait() == nil {
		t.Error("the command succeeded without a result")
	}
}
