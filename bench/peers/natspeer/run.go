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

// Run measures one load and blocks until everything it started has ended and,
// without Config.Keep, everything it made on the disk is gone. A violation is not an
// error: see Result.Violation. Errors: serve's and loadgen.Run's.
func Run(ctx context.Context, cfg Config) (res Result, err error) {
	err = serve(ctx, &cfg, func(ctx context.Context, s *servers, up []process.Node) (err error) {
		res, err = s.load(ctx, up)
		return err
	})
	return res, err
}

// Up is the whole life of a cluster that others load: it starts the servers, writes
// one line of JSON to out once all of them serve, and blocks until ctx ends. Errors:
// serve's.
func Up(ctx context.Context, cfg Config, out io.Writer) error {
	err := serve(ctx, &cfg, func(ctx context.Context, s *servers, up []process.Node) error {
		return launch.Tell(ctx, out, s.urls(), up)
	})
	if errors.Is(err, context.Canceled) { // somebody asked for the end
		return nil
	}
	return err
}

// serve has work done while three servers are up, with their data below cfg.Dir. When
// it returns all have ended and, without Config.Keep, what they made on the disk is
// gone. Errors: loadgen.ErrUsage, launch.While's.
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
		return fmt.Errorf("find this program: %w", err)
	}
	if err := s.makeDir(); err != nil {
		return err
	}
	end := syscall.SIGTERM // what is kept is to be whole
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

// await blocks until every server takes clients. Whether they have found each other
// shows when they are asked for streams.
func (s *servers) await(ctx context.Context) error {
	return until(ctx, attemptWait, "the servers take clients", func(context.Context) error {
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

// load loads the servers and puts the report together.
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
		now, err := use(up)
		begun, used, useErr = used, now, errors.Join(useErr, err)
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
	r = Result{Report: got.Report, Mode: d.Mode, Sync: syncWords[s.Config.Sync], ServerVersion: server.VERSION, ClientVersion: nats.Version,
		Window: d.Window, Why: d.Why, Backpressure: d.Backpressure, Unsent: d.Unsent, Late: d.Late, Censored: d.Censored, Errors: d.Errors,
		Servers: used, Verification: sys.verification(got), Violation: got.Violation(), Config: *s.Config}
	r.Schema, r.Config.Dir = JSONSchema, "" // a result names no place of this machine
	return r, nil
}

// use is what each server has used since it started.
func use(up []process.Node) (all []ServerUse, err error) {
	for i, n := range up {
		now, err := process.ReadUsage(n.PID)
		if err != nil {
			return nil, fmt.Errorf("read usage of server %s: %w", nodeName(i), err)
		}
		u := ServerUse{Name: nodeName(i), PID: n.PID, CPUSeconds: now.Cpu, RSSBytes: now.RssBytes, DiskBytes: -1}
		if proc, err := procfs.NewProc(n.PID); err == nil {
			if io, err := proc.IO(); err == nil { // some kernels do not keep it
				u.DiskBytes = int64(io.WriteBytes)
			}
		}
		all = append(all, u)
	}
	return all, nil
}

// syncWords say what a policy means.
var syncWords = map[string]string{SyncAlways: "always", SyncDefault: "every 2m0s, in the background (as shipped)"}
