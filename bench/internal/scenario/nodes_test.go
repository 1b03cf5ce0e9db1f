package scenario_test

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/internal/proc"
)

// A node has caught up only when it has reached the cluster's commit indexes and is in every ISR.
func TestCaughtUpIsCommittedAndInSync(t *testing.T) {
	const out, in = `{"partitions":[{"topic":"bench","partition":0,"leader":1,"replicas":[1,2],"isr":[1]}]}`,
		`{"partitions":[{"topic":"bench","partition":0,"leader":1,"replicas":[1,2],"isr":[2,1]}]}`
	c, scripts, client := labtest.Scripted(t,
		map[string][]string{"/status": {labtest.StatusPage(90, 70)}},
		map[string][]string{
			"/status": {labtest.StatusPage(10, 10), labtest.StatusPage(90, 69), labtest.StatusPage(89, 70),
				labtest.StatusPage(90, 70)},
			"/cluster": {out, out, in},
		})
	if err := c.AwaitCaughtUp(t.Context(), client, 1); err != nil {
		t.Fatal(err)
	}
	if asked := scripts[1].Asked; asked["/status"] != 6 || asked["/cluster"] != 3 {
		t.Errorf("the node was reported as caught up after %v", asked)
	}
}

// Nodes are stopped and restarted, first as children of `dyno up` and then as children of the lab. The exit of `dyno
// up` after its last child is not a failure, but the unexpected exit of a node is.
func TestLongNodesEndAndStart(t *testing.T) {
	labtest.Long(t)
	labtest.FakeLab(t, labtest.FakeGood) // fails the test if a process is left
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	c, err := process.StartCluster(ctx, []string{labtest.BuildDyno(t)}, process.DefaultNodes,
		filepath.Join(t.TempDir(), "cluster"))
	if err != nil {
		t.Fatal(err)
	}
	cycle := func(i int, sig syscall.Signal) {
		t.Helper()
		pid := c.Nodes[i].PID
		before := proc.Monotonic()
		at, err := c.End(i, sig)
		if err != nil || at < before || at > proc.Monotonic() {
			t.Fatalf("end node %d at %d: %v", i, at, err)
		}
		if _, err := process.FetchPage(ctx, client, c.Nodes[i].Admin, "/readyz"); err == nil {
			t.Errorf("node %d still serves", i)
		}
		if err := c.Start(i); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.AwaitReady(ctx, client, i), c.AwaitCaughtUp(ctx, client, i)); err != nil ||
			c.Nodes[i].PID == pid {
			t.Fatalf("node %d, process %d after %d: %v", i, c.Nodes[i].PID, pid, err)
		}
	}
	err = c.WhileUp(ctx, func(ctx context.Context) error {
		cycle(0, syscall.SIGKILL)
		cycle(0, syscall.SIGTERM) // now a child of the lab
		for i := 1; i < process.DefaultNodes; i++ {
			cycle(i, syscall.SIGTERM)
		}
		<-c.Up.Exited // dyno up has no children left
		return errors.Join(ctx.Err(), c.Died())
	})
	if err != nil {
		t.Errorf("the exit of dyno up was reported as a cluster failure: %v", err)
	}
	if err := syscall.Kill(c.Nodes[1].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-c.Restarted[1].Exited
	if err := c.Died(); err == nil || !strings.Contains(err.Error(), "node 2 exited during the run") {
		t.Errorf("after a node exited unexpectedly: %v", err)
	}
	if _, err := c.End(1, syscall.SIGKILL); err == nil {
		t.Error("End succeeded for a node that had already exited")
	}
	if err := c.Stop(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("the unexpected exit of a node was not reported: %v", err)
	}
}
