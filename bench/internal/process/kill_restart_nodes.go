package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"dyno/internal/proc"

	"golang.org/x/sys/unix"
)

// This file stops and restarts individual nodes of a running cluster, and detects when they have recovered. Node
// indexes start at 0.

// pollInterval is the time between two checks of the condition in PollUntil.
const pollInterval = 10 * time.Millisecond

// End sends sig to node i and waits up to stopTimeout for the node to exit. It returns the Monotonic time at which the
// signal was sent. The exit status of a child of `dyno up` is not available to the lab, so it is not checked.
func (c *Cluster) End(i int, sig syscall.Signal) (at int64, err error) {
	if p := c.Restarted[i]; p != nil {
		return p.End(sig, stopTimeout)
	}
	n := &c.Nodes[i]
	fail := func(err error) (int64, error) { return at, fmt.Errorf("stop node %d (pid %d): %w", n.ID, n.PID, err) }
	fd, err := unix.PidfdOpen(n.PID, 0)
	if err != nil {
		return fail(err)
	}
	defer unix.Close(fd)
	// A pidfd is not affected by later pid reuse. Check that the pid still belonged to the node when the pidfd was
	// opened.
	if !n.running() {
		return fail(errors.New("the process has already exited"))
	}
	c.upChildren.Add(-1)
	at = proc.Monotonic()
	if err := unix.PidfdSendSignal(fd, sig, nil, 0); err != nil {
		return fail(err)
	}
	switch ended, err := awaitPidfd(fd, stopTimeout); {
	case err != nil:
		return fail(err)
	case !ended:
		return fail(errors.Join(fmt.Errorf("the process did not exit within %v", stopTimeout),
			unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0)))
	}
	return at, nil
}

// awaitPidfd reports whether the process exits within the given time. See pidfd_open(2).
func awaitPidfd(fd int, within time.Duration) (bool, error) {
	for deadline := time.Now().Add(within); ; {
		left := time.Until(deadline)
		if left <= 0 {
			return false, nil
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(left.Milliseconds())+1)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return false, err
		}
		if n > 0 {
			return true, nil
		}
	}
}

// Start restarts the stopped node i as a child of the lab. It does not wait until the node is ready.
func (c *Cluster) Start(i int) error { return c.serve(i, "--config", c.Nodes[i].Config) }

func (c *Cluster) serve(i int, args ...string) error {
	n := &c.Nodes[i]
	args = slices.Concat(c.dyno[1:], []string{"serve"}, args)
	p, err := proc.Launch(fmt.Sprintf("node %d", n.ID), exec.Command(c.dyno[0], args...))
	if err != nil {
		return err
	}
	c.Restarted[i] = p
	n.PID = p.Cmd.Process.Pid
	u, err := ReadUsage(n.PID)
	n.startTicks = u.StartTicks
	return err
}

// Part returns a view of the nodes with the indexes from up to but excluding to. It serves only for loads and samples.
func (c *Cluster) Part(from, to int) *Cluster {
	return &Cluster{Bootstrap: strings.Join(c.Brokers()[from:to], ","), Nodes: c.Nodes[from:to], Up: c.Up,
		ClientProperties: c.ClientProperties}
}

// Each calls the given function for every node index in parallel.
func (c *Cluster) Each(do func(i int) error) error { return Parallel(len(c.Nodes), do) }

// Parallel calls do(0) to do(n-1) concurrently, waits for all calls, and returns their joined errors.
func Parallel(n int, do func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// AwaitReady waits up to proc.StartTimeout for node i to become ready.
func (c *Cluster) AwaitReady(ctx context.Context, client *http.Client, i int) error {
	return PollUntil(ctx, fmt.Sprintf("node %d is ready", c.Nodes[i].ID), func() (bool, error) {
		if p := c.Restarted[i]; p != nil && p.Ended() {
			return false, c.Died()
		}
		_, err := FetchPage(ctx, c.AdminClient(client), c.Nodes[i].Admin, "/readyz")
		return err == nil, nil
	})
}

// AwaitCaughtUp waits until node i, which must be running, is in every ISR. It also waits until the node has reached
// the commit indexes that the cluster had at the time of the call. ISR membership alone is not enough, because a node
// that is down for only a few seconds never leaves an ISR.
func (c *Cluster) AwaitCaughtUp(ctx context.Context, client *http.Client, i int) error {
	want := map[string]uint64{}
	for j := range c.Nodes {
		s, err := c.Status(ctx, client, j)
		if err != nil {
			return err
		}
		for p, at := range s.commits() {
			want[p] = max(want[p], at)
		}
	}
	return PollUntil(ctx, fmt.Sprintf("node %d has caught up", c.Nodes[i].ID), func() (bool, error) {
		s, err := c.Status(ctx, client, i)
		if err != nil {
			return false, err
		}
		commits := s.commits()
		for p, at := range want {
			if commits[p] < at {
				return false, nil
			}
		}
		l, err := c.Layout(ctx, client, i)
		return err == nil && l.inSync(), err
	})
}

// PollUntil calls the ask callback until it returns true or an error, for up to proc.StartTimeout. The string
// argument describes the awaited condition in the timeout error.
func PollUntil(ctx context.Context, what string, ask func() (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, proc.StartTimeout,
		fmt.Errorf("timed out after %v waiting until %s", proc.StartTimeout, what))
	defer cancel()
	return proc.Poll(ctx, pollInterval, ask)
}

// layout is the partition placement returned by GET /cluster. Nodes are identified by ID.
type layout struct {
	ID         string `json:"id"`
	Partitions []struct {
		Topic     string `json:"topic"`
		Partition int    `json:"partition"`
		Leader    int    `json:"leader"` // 0 if unknown
		Replicas  []int  `json:"replicas"`
		ISR       []int  `json:"isr"`
		Adding    []int  `json:"adding"`
		Removing  []int  `json:"removing"`
	} `json:"partitions"`
}

func (c *Cluster) Layout(ctx context.Context, client *http.Client, i int) (l layout, err error) {
	err = readPage(ctx, c.AdminClient(client), c.Nodes[i].Admin, "/cluster", &l)
	return l, err
}

// inSync reports whether every replica of every partition is in the ISR.
func (l *layout) inSync() bool {
	for _, p := range l.Partitions {
		for _, r := range p.Replicas {
			if !slices.Contains(p.ISR, r) {
				return false
			}
		}
	}
	return true
}

// Preferred reports whether every partition is led by its first replica.
func (l *layout) Preferred() bool {
	for _, p := range l.Partitions {
		if p.Leader != p.Replicas[0] {
			return false
		}
	}
	return true
}

// status is the state of a node's replicas, as returned by GET /status.
type status struct {
	Partitions []struct {
		Topic     string `json:"topic"`
		Partition int    `json:"partition"`
		Role      string `json:"role"`
		Commit    uint64 `json:"commit"` // index, inclusive
	} `json:"partitions"`
}

func (c *Cluster) Status(ctx context.Context, client *http.Client, i int) (s status, err error) {
	err = readPage(ctx, c.AdminClient(client), c.Nodes[i].Admin, "/status", &s)
	return s, err
}

// Led returns the partitions of LoadTopic that the node leads, in ascending order.
func (s *status) Led() (parts []int) {
	for _, p := range s.Partitions {
		if p.Topic == LoadTopic && p.Role == "leader" {
			parts = append(parts, p.Partition)
		}
	}
	slices.Sort(parts)
	return parts
}

// commits returns the commit index of each partition.
func (s *status) commits() map[string]uint64 {
	out := map[string]uint64{}
	for _, p := range s.Partitions {
		out[fmt.Sprintf("%s-%d", p.Topic, p.Partition)] = p.Commit
	}
	return out
}

// readPage fetches path from a node's admin address and decodes the JSON response.
func readPage(ctx context.Context, client *http.Client, admin, path string, into any) error {
	page, err := FetchPage(ctx, client, admin, path)
	if err == nil {
		err = json.Unmarshal(page, into)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}
