package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/process"

	"go.uber.org/goleak"
)

// The test binary acts as dyno-peers if it is started with that program's arguments.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		os.Exit(run())
	}
	goleak.VerifyTestMain(m)
}

// ask runs one job in a child process, as the lab does.
func ask[T any](t *testing.T, work string, spec any) (T, error) {
	t.Helper()
	return process.RunJob[T](t.Context(),
		process.Job{Name: work, Argv: []string{os.Args[0], "child"}, Work: work, Spec: spec})
}

// Every peer must do the real work. Its records must be readable from the reopened log. It must sync at least once per
// batch, and at most once per record plus the syncs for opening a segment.
func TestPeersKeepWhatTheyTake(t *testing.T) {
	for name := range systems {
		for _, mode := range []string{cell.Usual, cell.Batched} {
			res, err := ask[cell.Result](t, "append", cell.AppendSpec{Dir: t.TempDir(), System: name, Mode: mode,
				Appenders: 8, Streams: 1, RecordBytes: 1024, Records: 8 * 25, Seed: 5})
			if err != nil || res.Ops != 200 || res.Verified != 200 {
				t.Errorf("%s, %s: %+v, %v", name, mode, res, err)
			}
			if res.Syncs < 200/8 || res.Syncs > 210 || mode == cell.Usual && res.Syncs < 200 {
				t.Errorf("%s, %s: %d syncs for 200 records of 8 appenders", name, mode, res.Syncs)
			}
		}
	}
}

// A cluster from `up` is started, loaded and stopped like a dyno cluster. However `up` exits, the servers exit too, and
// NATS servers remove their data.
func TestUp(t *testing.T) {
	if testing.Short() {
		t.Skip("starts clusters")
	}
	for name, c := range map[string]struct {
		system, policy string
		nodes          int
		end            func(*testing.T, *process.Cluster)
	}{
		"nats": {"nats", "--sync", 3, loadAndStop},
		"a server dies": {"nats", "--sync", 3, func(t *testing.T, c *process.Cluster) {
			kill(t, c, c.Nodes[1].PID, "node 2 (signal: killed)")
		}},
		"up dies": {"nats", "--sync", 3, func(t *testing.T, c *process.Cluster) {
			kill(t, c, c.Up.Cmd.Process.Pid, "")
		}},
		"kafka": {"kafka", "--flush", 1, stop},
	} {
		t.Run(name, func(t *testing.T) {
			if c.system == "kafka" && os.Getenv(kafkaHome) == "" {
				t.Skip(kafkaHome + " is not set")
			}
			dir := filepath.Join(t.TempDir(), "data")
			up, err := process.StartCluster(t.Context(), []string{os.Args[0], c.system}, c.nodes, dir, c.policy,
				"always")
			if err != nil {
				t.Fatal(err)
			}
			c.end(t, up)
			err = process.PollUntil(t.Context(), "the data are gone", func() (bool, error) {
				_, err := os.Stat(dir)
				return c.system == "kafka" || errors.Is(err, fs.ErrNotExist), nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// stop shuts a cluster down cleanly and checks that no server outlives it.
func stop(t *testing.T, c *process.Cluster) {
	if err := c.Stop(); err != nil {
		t.Error(err)
	}
}

func loadAndStop(t *testing.T, c *process.Cluster) {
	defer stop(t, c)
	got, err := ask[cell.LoadResult](t, "load", cell.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Acks: "all",
		Partitions: 2, RF: 3, SizeBytes: 100, Window: 300 * time.Millisecond})
	if r := got.Report; err != nil || r.Acked == 0 || *r.Consumed != r.Sent || got.Violation != "" {
		t.Errorf("%+v, %v", got, err)
	}
}

// kill kills one process of a cluster, and checks that the rest exit and stderr gives the reason.
func kill(t *testing.T, c *process.Cluster, pid int, why string) {
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	<-c.Up.Exited
	if words := c.Up.LastWords(); !strings.Contains(words, why) {
		t.Errorf("%s, want %q", words, why)
	}
}
