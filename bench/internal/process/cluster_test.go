package process

import (
	"errors"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCountersAreSummedOverLabels(t *testing.T) {
	got := Counters{"a": 1}
	page := "# HELP a b\na 1\nb{x=\"}\",y=\"2\"} 2.5 1700000000\nb{x=\"q\"} 1\n\nc 1e3\n"
	if err := got.add([]byte(page)); err != nil {
		t.Fatal(err)
	}
	if got["a"] != 2 || got["b"] != 3.5 || got["c"] != 1000 {
		t.Errorf("%v", got)
	}
	for _, bad := range []string{"a\n", "a x\n", "a}{ 1\n"} {
		if err := got.add([]byte(bad)); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

// A node that has exited counts as lost, even while it is a zombie whose pid still exists.
func TestNodeThatEndedIsLost(t *testing.T) {
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	u, err := ReadUsage(cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Nodes: []Node{{ID: 4, PID: cmd.Process.Pid, startTicks: u.StartTicks}}}
	if lost := c.Lost(); lost != "" {
		t.Errorf("it runs: %s", lost)
	}
	if err := errors.Join(in.Close(),
		unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)); err != nil {
		t.Fatal(err)
	}
	if lost := c.Lost(); lost != "node 4 exited during the run" {
		t.Errorf("a zombie: %q", lost)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if lost := c.Lost(); lost == "" {
		t.Error("a reaped node was not reported as lost")
	}
}
