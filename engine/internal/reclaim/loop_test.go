package reclaim

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal"
)

// testNode implements Node.
type testNode struct{ room bool }

func (n testNode) HasRoom() bool { return n.room }
func (n testNode) Fail(error)    {}

func TestNeedsRestart(t *testing.T) {
	l := &Loop{offloader: newFixture(t, 64<<10).offloader}
	noSpace := fmt.Errorf("%w: %w", store.ErrFailed, syscall.ENOSPC)
	// After a sync fails on a full disk, the node restarts only once the disk has room again.
	for _, room := range []bool{false, true} {
		l.cfg.Node = testNode{room: room}
		for n := 1; n <= failedWithRoomMax+1; n++ {
			if l.needsRestart(errors.New("anything")) || l.needsRestart(noSpace) != (room && n > failedWithRoomMax) {
				t.Errorf("wrong decision after %d failures, with room: %v", n, room)
			}
		}
	}
	if !l.needsRestart(fmt.Errorf("%w: %w", store.ErrFailed, syscall.EIO)) {
		t.Error("no restart after a sync failed with EIO")
	}
	if l.needsRestart(wal.ErrCorrupt) {
		t.Error("a restart for damage that the node can repair")
	}
}

// The loop pauses for long only while the WAL is far below its budget and the disk has room.
func TestPause(t *testing.T) {
	f := newFixture(t, 64<<10)
	r := f.Host(hostingtest.Spec(0))
	l := &Loop{offloader: f.offloader, cfg: LoopConfig{Every: time.Millisecond}}
	if got := l.pause(); got != time.Second {
		t.Errorf("far below the budget: %v", got)
	}
	f.mem.SetRoom(0)
	for hostingtest.Append(r, make([]byte, 1000)) == nil {
	}
	if got := l.pause(); !f.Storage.WAL.Full() || got != l.cfg.Every {
		t.Errorf("on a full disk (%v): %v", f.Storage.WAL.Full(), got)
	}
}

// A failure that lasts is logged rarely, and a full disk neither counts as an error nor hides one.
func TestReport(t *testing.T) {
	var out strings.Builder
	l := &Loop{cfg: LoopConfig{Logger: slog.New(slog.NewTextHandler(&out, nil))}}
	start := time.Now()
	for after := time.Duration(0); after < 2*logEvery; after += retryPause {
		l.report(syscall.ENOSPC, start.Add(after))
		l.report(syscall.EIO, start.Add(after))
	}
	if got := out.String(); strings.Count(got, "level=WARN") != 2 || strings.Count(got, "level=ERROR") != 2 {
		t.Errorf("got:\n%s", got)
	}
}
