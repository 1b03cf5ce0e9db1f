// Package simtest runs a test on the simulated clock of testing/synctest, with an in-memory network. The timeouts of
// such a test do not depend on the speed of the machine, and waiting takes no real time.
//
// A franz-go client in a bubble must follow four rules:
//
//   - It must call ProducerID before it produces to several brokers at once. Otherwise one goroutine requests the id
//     while other goroutines wait for a sync.Mutex, and the clock stops.
//   - It must not commit offsets while it joins a group, for the same reason. Automatic commits begin after 5 s.
//   - If it consumes, its reads from a connection must not sleep, because it holds a sync.Mutex while it ends a fetch.
//   - It must not decode zstd with the default decompressor. The finalizer of the decoder closes a channel from outside
//     the bubble, which crashes the process at a later garbage collection.
package simtest

import (
	"context"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/dialer"
	"dyno/internal/memnet"
)

// T is a test with its own network. Every server and every client of the test must use that network.
type T struct {
	*testing.T
	Net memnet.Network
}

// Run runs a test in a synctest bubble.
func Run(t *testing.T, test func(*T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// The clock stops after the last cleanup, but kfake and memberlist do not wait for their sleeping goroutines.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(&T{T: t})
	})
}

// Parallel runs a parallel subtest in its own bubble.
func Parallel(t *testing.T, name string, test func(*T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		Run(t, test)
	})
}

// RealClock gives a test the network without the simulated clock.
func RealClock(t *testing.T) *T { return &T{T: t} }

// Context returns the test's context, which makes the load generator and the lab dial the test's network.
func (t *T) Context() context.Context { return dialer.With(t.T.Context(), t.Net.DialContext) }

// FreeAddr returns a new address at which nothing listens.
func (t *T) FreeAddr() string {
	l, err := t.Net.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// IsolatePools empties every sync.Pool now and at the end of the test, which must not be parallel. A test needs this if
// its nodes handle zstd: the nodes of a process share a pool of decoders, and each decoder has a channel that only the
// bubble of its creator may use.
func (t *T) IsolatePools() {
	empty := func() {
		runtime.GC()
		runtime.GC() // a pool keeps its items for one collection
	}
	empty()
	t.Cleanup(empty)
}

// These are the costs of a read for a server that uses ListenSlowly. A connection carries at most 10 MB/s.
const (
	timePerRead = 500 * time.Microsecond
	timePerByte = 100 * time.Nanosecond
)

// ListenSlowly listens for a server that needs time to read its requests. If the server answered at once, a saturating
// load or a client that retries without a pause would stop the simulated clock.
func (t *T) ListenSlowly(network, addr string) (net.Listener, error) {
	l, err := t.Net.ListenOn(network, addr)
	if err != nil {
		return nil, err
	}
	return slowListener{l}, nil
}

type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return slowConn{conn}, nil
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(timePerRead + time.Duration(n)*timePerByte)
	return n, err
}
