package peers

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

type nameAnswer struct {
	after     time.Duration
	addresses []string
	err       error
}

// scriptedNames is a host whose name server gives one answer for all names.
type scriptedNames struct {
	*memnet.Host
	answer atomic.Pointer[nameAnswer]
}

func (n *scriptedNames) LookupHost(ctx context.Context, _ string) ([]string, error) {
	a := n.answer.Load()
	sleep.For(ctx, a.after)
	return a.addresses, a.err
}

func TestAttemptsDoNotDependOnQuickLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second, silent = "127.0.0.2", "127.0.0.3", "127.0.0.4"
		network := memnet.NewSwitch(1, func(int, int, []byte) {})
		_, err2 := network.Host(2).Listen(first + ":1")
		_, err3 := network.Host(3).Listen(second + ":1")
		if err := errors.Join(err2, err3); err != nil {
			t.Fatal(err)
		}
		network.Cut(1, 4, true)
		names := &scriptedNames{Host: network.Host(1)}
		r := newResolver(names)
		defer r.Close()
		for _, step := range []struct {
			answer nameAnswer
			want   string // the address that is reached, or the error
		}{
			{nameAnswer{5 * time.Second, []string{first}, nil}, "has not answered yet"},
			{nameAnswer{5 * time.Second, []string{second}, nil}, first},
			{nameAnswer{0, nil, &net.DNSError{Err: "server misbehaving"}}, second},
			{nameAnswer{freshWait / 2, []string{first}, nil}, first},
			{nameAnswer{0, []string{silent, second}, nil}, second},
			{nameAnswer{0, []string{first, second}, nil}, second},
			{nameAnswer{0, nil, &net.DNSError{Err: "no such host", IsNotFound: true}}, "no such host"},
			{nameAnswer{time.Hour, nil, nil}, "no such host"},
		} {
			names.answer.Store(&step.answer)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			var got string
			if c, err := r.Dial(ctx, "node:1"); err == nil {
				got = c.RemoteAddr().String()
			} else {
				got = err.Error()
			}
			cancel()
			if !strings.Contains(got, step.want) {
				t.Fatalf("with the answer %v, the attempt got %q, want %q", step.answer, got, step.want)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
