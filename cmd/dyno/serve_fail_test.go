package main

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/internal/simtest"
	"dyno/wal"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestServeDiskError injects a sync error into a serving node. The command must exit with an error that names the cause
// and with a nonzero exit code, and the request that hit the error must fail.
func TestServeDiskError(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		mem := vfs.NewMem(1)
		if err := engine.Format(mem, "d", "fail", 1); err != nil {
			t.Fatal(err)
		}
		var broken atomic.Bool
		disk := vfs.NewFaulty(mem, func(c vfs.Call) vfs.Fault {
			if broken.Load() && c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, ".wal") {
				return vfs.Fault{Err: syscall.EIO}
			}
			return vfs.Fault{}
		})
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		serving, ended := make(chan string, 1), make(chan error, 1)
		go func() {
			ended <- runServe(ctx, engine.Config{
				DataDir: "d", FS: disk, Network: &t.Net, KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0",
				WAL: engine.WALConfig{SegmentBytes: 1 << 20},
				Log: slog.New(servingAt{slog.DiscardHandler, serving}),
			})
		}()
		cl, err := kgo.NewClient(kgo.SeedBrokers(<-serving), kgo.Dialer(t.Net.DialContext), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if err := cl.Ping(ctx); err != nil {
			t.Fatal(err)
		}
		broken.Store(true)
		if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, nil, "t"); err == nil {
			t.Error("a topic was created on a broken disk")
		}
		err = <-ended
		if !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "node 1 failed") || exitcode.Of(err) == 0 {
			t.Errorf("serve ended with %v", err)
		}
	})
}

// TestServeWithoutSpace: the command outlives a write to reserved space that fails for lack of space.
func TestServeWithoutSpace(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		mem := vfs.NewMem(1)
		if err := engine.Format(mem, "d", "full", 1); err != nil {
			t.Fatal(err)
		}
		var full atomic.Bool
		disk := vfs.NewFaulty(mem, func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, ".wal") && full.Swap(false) {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		serving, ended := make(chan string, 1), make(chan error, 1)
		go func() {
			ended <- runServe(ctx, engine.Config{
				DataDir: "d", FS: disk, Network: &t.Net, KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0",
				WAL: engine.WALConfig{SegmentBytes: 1 << 20, Space: wal.SpaceWritten},
				Log: slog.New(servingAt{slog.DiscardHandler, serving}),
			})
		}()
		adm, err := kadm.NewOptClient(kgo.SeedBrokers(<-serving), kgo.Dialer(t.Net.DialContext), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		defer adm.Close()
		full.Store(true)
		if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err == nil {
			t.Error("a topic was created although the sync failed")
		}
		select {
		case <-serving:
		case err := <-ended:
			t.Fatalf("serve ended with %v", err)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// servingAt is a log handler that sends the Kafka address on a channel when the node logs "serving".
type servingAt struct {
	slog.Handler
	at chan string // capacity 1
}

func (s servingAt) Enabled(context.Context, slog.Level) bool { return true }

func (s servingAt) WithAttrs([]slog.Attr) slog.Handler { return s }

func (s servingAt) Handle(_ context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if r.Message == "serving" && a.Key == "kafka" {
			s.at <- a.Value.String()
		}
		return true
	})
	return nil
}
