package process_test

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	labtest.PlayDyno(bench.ServeChild)
	goleak.VerifyTestMain(m, goleak.Cleanup(labtest.RemoveDyno))
}

// A node has caught up when it has committed what the others had, and when it is
// in sync everywhere: neither alone says that it is back.
func TestCaughtUpIsCommittedAndInSync(t *testing.T) {
	const out, in = `{"partitions":[{"topic":"bench","partition":0,"leader":1,"replicas":[1,2],"isr":[1]}]}`,
		`{"partitions":[{"topic":"bench","partition":0,"leader":1,"replicas":[1,2],"isr":[2,1]}]}`
	c, scripts, client := labtest.Scripted(t,
		map[string][]string{"/status": {labtest.StatusPage(90, 70)}},
		map[string][]string{
			"/status":  {labtest.StatusPage(10, 10), labtest.StatusPage(90, 69), labtest.StatusPage(89, 70), labtest.StatusPage(90, 70)},
			"/cluster": {out, out, in},
		})
	if err := c.AwaitCaughtUp(t.Context(), client, 1); err != nil {
		t.Fatal(err)
	}
	if asked := scripts[1].Asked; asked["/status"] != 6 || asked["/cluster"] != 3 {
		t.Errorf("it was believed after %v", asked)
	}
}

// Single nodes end and start again, the first time as children of up, then as the
// lab's own; up's end with its last child is no death of the cluster, but the end
// of a node that nobody asked is.
func TestLongNodesEndAndStart(t *testing.T) {
	labtest.Long(t)
	labtest.FakeLab(t, labtest.FakeGood) // wants every process to end
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	c, err := process.StartCluster(ctx, []string{labtest.BuildDyno(t)}, process.DefaultNodes, filepath.Join(t.TempDir(), "cluster"))
	if err != nil {
		t.Fatal(err)
	}
	cycle := func(i int, sig syscall.Signal) {
		t.Helper()
		pid := c.Nodes[i].PID
		before := process.Monotonic()
		at, err := c.End(i, sig)
		if err != nil || at < before || at > process.Monotonic() {
			t.Fatalf("end node %d at %d: %v", i, at, err)
		}
		if _, err := process.FetchPage(ctx, client, c.Nodes[i].Admin, "/readyz"); err == nil {
			t.Errorf("node %d still serves", i)
		}
		if err := c.Start(i); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.AwaitReady(ctx, client, i), c.AwaitCaughtUp(ctx, client, i)); err != nil || c.Nodes[i].PID == pid {
			t.Fatalf("node %d, process %d after %d: %v", i, c.Nodes[i].PID, pid, err)
		}
	}
	err = c.WhileUp(ctx, func(ctx context.Context) error {
		cycle(0, syscall.SIGKILL)
		cycle(0, syscall.SIGTERM) // now the lab's own
		for i := 1; i < process.DefaultNodes; i++ {
			cycle(i, syscall.SIGTERM)
		}
		<-c.Up.Exited // it has no child any more
		return errors.Join(ctx.Err(), c.Died())
	})
	if err != nil {
		t.Errorf("the end of up was taken for that of the cluster: %v", err)
	}
	if err := syscall.Kill(c.Nodes[1].PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-c.Again[1].Exited
	if err := c.Died(); err == nil || !strings.Contains(err.Error(), "node 2 ended during the run") {
		t.Errorf("a node that ended by itself: %v", err)
	}
	if _, err := c.End(1, syscall.SIGKILL); err == nil {
		t.Error("a node that had ended by itself was ended")
	}
	if err := c.Stop(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("a node that ended by itself did not show: %v", err)
	}
}
