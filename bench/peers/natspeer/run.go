package natspeer

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"dyno/bench/internal/process"
	"dyno/bench/peers/launch"
	"dyno/loadgen"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/procfs"
)

// Run starts a NATS cluster and measures it under one workload. Before it returns, it stops the servers and, unless
// Config.Keep is set, removes their data. A correctness violation is reported in Result.Violation, not as an error.
// Errors: loadgen.ErrUsage and the errors of launch.While and loadgen.Run.
func Run(ctx context.Context, cfg Config) (res Result, err error) {
	err = serve(ctx, &cfg, func(ctx context.Context, s *servers, up []process.Node) (err error) {
		res, err = s.load(ctx, up)
		return err
	})
	return res, err
}

// Up runs a cluster that receives its load from another process. Once all servers are ready, it writes one line of JSON
// to the given writer and blocks until ctx ends. Errors: loadgen.ErrUsage and the errors of launch.While.
func Up(ctx context.Context, cfg Config, out io.Writer) error {
	err := serve(ctx, &cfg, func(ctx context.Context, s *servers, up []process.Node) error {
		return launch.Tell(ctx, out, s.urls(), up)
	})
	if errors.Is(err, context.Canceled) { // a requested shutdown
		return nil
	}
	return err
}

// serve starts three servers with their data in cfg.Dir and calls the work callback. Before it returns, it stops the
// servers and, unless Config.Keep is set, removes their data. Errors: loadgen.ErrUsage and the errors of launch.While.
func serve(ctx context.Context, cfg *Config, work func(context.Context, *servers, []process.Node) error) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	if cfg.Progress != nil {
		cfg.Progress(loadgen.Progress{Phase: "start"})
	}
	s := &servers{Config: cfg, Password: rand.Text(), Port: cfg.Port}
	if s.Port == 0 {
		if s.Port, err = process.FreePorts(serverCount); err != nil {
			return err
		}
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate the running executable: %w", err)
	}
	if err := s.makeDir(); err != nil {
		return err
	}
	end := syscall.SIGTERM // shut down cleanly if the data is kept
	if !cfg.Keep {
		end = syscall.SIGKILL
		defer func() { err = errors.Join(err, s.clear()) }()
	}
	cmds := make([]*exec.Cmd, serverCount)
	for s.Node = range cmds {
		told, err := json.Marshal(s)
		if err != nil {
			return err
		}
		cmds[s.Node] = exec.Command(self, ServerArg)
		cmds[s.Node].Stdin = bytes.NewReader(told)
	}
	return launch.While(ctx, cmds, end, func(ctx context.Context, up []process.Node) error {
		if err := s.await(ctx); err != nil {
			return fmt.Errorf("%w NATS JetStream: %w", process.ErrStart, err)
		}
		return work(ctx, s, up)
	})
}

// await blocks until every server accepts connections. makeStreams later checks that they have formed a cluster.
func (s *servers) await(ctx context.Context) error {
	return retry(ctx, attemptTimeout, "the servers accept connections", func(context.Context) error {
		for _, url := range s.urls() {
			conn, err := dial(url, "hello", nil)
			if err != nil {
				return err
			}
			conn.Close()
		}
		return nil
	})
}

// load applies the load to the servers and builds the result.
func (s *servers) load(ctx context.Context, up []process.Node) (r Result, err error) {
	cfg := s.Config.load(s.urls())
	if err := Attach(&cfg); err != nil {
		return r, err
	}
	sys := cfg.System.(*system)
	sys.connect = s.Config.Connect
	var begun, used []ServerUse
	var useErr error
	cfg.Marked = func() {
		now, err := readUse(up)
		begun, used = used, now
		useErr = errors.Join(useErr, err)
	}
	got, err := loadgen.Run(ctx, cfg)
	if err = errors.Join(err, useErr); err != nil {
		return r, err
	}
	for i, from := range begun {
		used[i].CPUSeconds -= from.CPUSeconds
		if used[i].DiskBytes >= 0 && from.DiskBytes >= 0 {
			used[i].DiskBytes -= from.DiskBytes
		}
	}
	for _, leader := range sys.leaders {
		used[leader].Leads++
	}
	d := &got.Detail
	r = Result{
		Report: got.Report, Mode: d.Mode, Sync: syncWords[s.Config.Sync], ServerVersion: server.VERSION,
		ClientVersion: nats.Version, Window: d.Window, Why: d.Why, Backpressure: d.Backpressure, Unsent: d.Unsent,
		Late: d.Late, Censored: d.Censored, Errors: d.Errors, Servers: used, Verification: sys.verification(got),
		Violation: got.Violation(), Config: *s.Config,
	}
	r.Schema, r.Config.Dir = JSONSchema, "" // results must not contain local paths
	return r, nil
}

// readUse returns the resource usage of each server since it started.
func readUse(up []process.Node) (all []ServerUse, err error) {
	for i, n := range up {
		now, err := process.ReadUsage(n.PID)
		if err != nil {
			return nil, fmt.Errorf("read resource usage of server %s: %w", nodeName(i), err)
		}
		u := ServerUse{Name: nodeName(i), PID: n.PID, CPUSeconds: now.Cpu, RSSBytes: now.RssBytes, DiskBytes: -1}
		if proc, err := procfs.NewProc(n.PID); err == nil {
			if io, err := proc.IO(); err == nil { // some kernels have no I/O accounting
				u.DiskBytes = int64(io.WriteBytes)
			}
		}
		all = append(all, u)
	}
	return all, nil
}

// syncWords describes each sync policy for the result.
var syncWords = map[string]string{SyncAlways: "always", SyncDefault: "every 2m0s, in the background (as shipped)"}
