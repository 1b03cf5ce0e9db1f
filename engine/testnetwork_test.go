package engine

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/peers"
	"dyno/internal/memnet"
)

// simulate runs a test on the simulated clock, in parallel with other tests. The clock advances only while all
// goroutines of the test wait, so that a busy machine causes no timeout.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The clock stops after the last cleanup, but a closed client does not wait for its delayed reads.
		t.Cleanup(func() { time.Sleep(time.Second) })
		test(t)
	})
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// realStart is later than any simulated time, which begins in the year 2000.
var realStart = time.Now()

func isSimulated() bool { return time.Now().Before(realStart) }

// networks maps each running test to the Network of its nodes and clients.
var networks sync.Map

// networkOf returns the network of a test, which by default is in memory. It fails a test on the real clock that has
// called neither useRealClock nor useSockets. check/lint/testdata/realclock.txt lists the tests that may call them.
func networkOf(t testing.TB) Network {
	if network, ok := networks.Load(t); ok {
		return network.(Network)
	}
	if !isSimulated() {
		t.Fatal("the test runs on the real clock: wrap it in simulate, or call useRealClock or useSockets first")
	}
	return setNetwork(t, new(memnet.Network))
}

// useRealClock lets a test start nodes on the real clock and an in-memory network.
func useRealClock(t testing.TB) { setNetwork(t, new(memnet.Network)) }

// useSockets lets a test start nodes on the real clock and loopback sockets.
func useSockets(t testing.TB) { setNetwork(t, peers.SystemNetwork{}) }

func setNetwork(t testing.TB, network Network) Network {
	networks.Store(t, network)
	t.Cleanup(func() { networks.Delete(t) })
	return network
}

// listen listens on the test's network until the test ends.
func listen(t testing.TB, addr string) net.Listener {
	t.Helper()
	l, err := networkOf(t).Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// freeAddr returns an address on the test's in-memory network that stays free while its server is down.
func freeAddr(t testing.TB) string {
	l := listen(t, "127.0.0.1:0")
	defer l.Close()
	return l.Addr().String()
}

// dialFunc connects a client to the test's network. On the simulated clock, each read of the client takes delay.
func dialFunc(t testing.TB, delay time.Duration) func(context.Context, string, string) (net.Conn, error) {
	network := networkOf(t)
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := network.Dial(ctx, addr)
		if err != nil || delay == 0 || !isSimulated() {
			return c, err
		}
		return delayedConn{c, delay}, nil
	}
}

type delayedConn struct {
	net.Conn
	delay time.Duration
}

func (c delayedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		time.Sleep(c.delay)
	}
	return n, err
}

func httpClient(t testing.TB) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dialFunc(t, 0), DisableKeepAlives: true}}
}

// fetchPage requests a page from an admin address, and returns the status and the body. It follows no redirect.
func fetchPage(t testing.TB, method, addr, page string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(testCtx(t), method, "http://"+addr+page, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := httpClient(t).Transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}
