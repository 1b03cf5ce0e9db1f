package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// slowConn takes a second for each write.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(time.Second)
	return c.Conn.Write(b)
}

func TestCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		sentinels := []error{errors.New("unused"), context.Canceled}
		served := make(chan error)
		go func() {
			served <- Serve(t.Context(), far, 5*time.Second, sentinels, func(ctx context.Context, v any) (any, error) {
				if large, ok := v.([]byte); ok {
					return len(large), nil
				}
				<-ctx.Done()
				return "partial", fmt.Errorf("stopped: %w", ctx.Err())
			})
		}()
		c := NewClient(slowConn{near}, 5*time.Second, sentinels, func(err error) { t.Error(err) })

		// The transfer of a large request takes longer than the idle timeout.
		if n, err := c.Call(t.Context(), bytes.Repeat([]byte{1}, 20*pieceBytes)); n != 20*pieceBytes || err != nil {
			t.Errorf("a large request: %v, %v", n, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		reply, err := c.Call(ctx, "wait")
		if reply != "partial" || !errors.Is(err, context.Canceled) || errors.Is(err, sentinels[0]) {
			t.Errorf("a cancelled call: %v, %v", reply, err)
		}
		c.Close()
		if _, err := c.Call(t.Context(), "late"); !errors.Is(err, ErrLost) || <-served == nil {
			t.Errorf("a call after Close: %v", err)
		}
	})
}
