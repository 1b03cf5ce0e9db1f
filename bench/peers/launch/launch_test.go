package launch

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"dyno/bench/internal/process"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Whatever ends first, all servers have exited when While returns, and the error names the cause.
func TestWhileAllRun(t *testing.T) {
	gaveUp, failed := errors.New("the caller gave up"), errors.New("the work failed")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	wait := func(ctx context.Context, _ []process.Node) error { <-ctx.Done(); return failed }
	giveUp := func(ctx context.Context, up []process.Node) error { cancel(gaveUp); return wait(ctx, up) }
	for _, c := range []struct {
		second string
		work   Work
		want   error
		says   string
	}{
		{"echo no port >&2; exit 3", wait, ErrEnded, "node 2 (exit status 3); stderr: no port"},
		{"exec sleep 1000", func(context.Context, []process.Node) error { return nil }, nil, ""},
		{"exec sleep 1000", func(context.Context, []process.Node) error { return failed }, failed, ""},
		{"exec sleep 1000", giveUp, gaveUp, ""},
	} {
		var nodes []process.Node
		servers := []*exec.Cmd{exec.Command("sleep", "1000"), exec.Command("sh", "-c", c.second)}
		err := While(ctx, servers, syscall.SIGKILL, func(ctx context.Context, up []process.Node) error {
			nodes = up
			return c.work(ctx, up)
		})
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v, want %v", err, c.want)
		}
		for _, n := range nodes {
			if err := syscall.Kill(n.PID, 0); !errors.Is(err, syscall.ESRCH) {
				t.Errorf("node %d is still running after %v: %v", n.ID, c.want, err)
			}
		}
	}
}
