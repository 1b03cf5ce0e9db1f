package fleet

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	secret = "0123456789abcdef0123456789abcdef"
	build  = "build-1"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o755))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func keyOf(t *testing.T, content string) *Key {
	return must(ReadKey(writeFile(t, filepath.Join(t.TempDir(), "key"), content)))
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

// lines is a log that a test can wait for.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func (l lines) await(t *testing.T, text string) string {
	t.Helper()
	for timeout := time.After(5 * time.Minute); ; {
		select {
		case line := <-l:
			if strings.Contains(line, text) {
				return line
			}
		case <-timeout:
			t.Fatalf("the log has no line with %q", text)
		}
	}
}

// async runs f in the background, and returns a function that waits for its error.
func async(f func() error) func() error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return sync.OnceValue(func() error { return <-done })
}

// testLobby is a coordinator that gathers agents, but runs no load.
type testLobby struct {
	*lobby
	log       lines
	addr      string
	agents    []*peer // valid after gathered has returned
	gathered  func() error
	interrupt context.CancelFunc
}

func startLobby(t *testing.T, agents int, listener net.Listener) *testLobby {
	l := &testLobby{log: make(lines, 1000)}
	l.lobby = newLobby(&Coordinator{Agents: agents, Key: keyOf(t, secret), Build: build, Timeout: time.Hour,
		Log: log.New(l.log, "", 0)})
	if listener != nil {
		l.addr = listener.Addr().String()
		l.wg.Go(func() { l.accept(t.Context(), listener) })
	}
	ctx, cancel := context.WithCancel(t.Context())
	l.interrupt = cancel
	l.gathered = async(func() (err error) {
		l.agents, err = l.gather(ctx)
		return err
	})
	t.Cleanup(func() {
		_ = l.gathered()
		for _, a := range l.agents {
			_ = a.Close()
		}
		l.wg.Wait()
	})
	return l
}

func loopback() net.Listener { return must(net.Listen("tcp", "127.0.0.1:0")) }

func (l *testLobby) agent(name string) *Agent {
	return &Agent{Name: name, Coordinator: l.addr, Key: l.Key, Build: build, Timeout: time.Hour,
		Log: log.New(io.Discard, "", 0)}
}

// join connects an agent. Once the run starts, the agent sends its name in place of the load's traffic.
func join(ctx context.Context, a *Agent) func() error {
	return async(func() error {
		conn, err := a.dial(ctx)
		if err != nil {
			return err
		}
		return introduce(ctx, a, conn)
	})
}

func introduce(ctx context.Context, a *Agent, conn net.Conn) error {
	p := newPeer(conn, "")
	defer p.Close()
	err := a.awaitStart(ctx, p)
	if err == nil {
		_, err = io.WriteString(p, a.Name)
	}
	return err
}

// wantStarted checks that the run starts with these agents, and that their connections carry data.
func (l *testLobby) wantStarted(t *testing.T, names ...string) {
	t.Helper()
	if err := l.gathered(); err != nil || len(l.agents) != len(names) {
		t.Fatalf("gathered %d agents: %v", len(l.agents), err)
	}
	for i, a := range l.agents {
		if got, err := io.ReadAll(a); a.name != names[i] || string(got) != a.name {
			t.Errorf("agent %d is %s and sent %q (%v), want %s", i, a.name, got, err, names[i])
		}
	}
}

// Each unsuitable peer is refused with a message on both sides, and the other agents still start.
func TestRefusals(t *testing.T) {
	l, ctx := startLobby(t, 2, loopback()), t.Context()
	silent := must(net.Dial("tcp", l.addr))
	defer silent.Close()
	b := join(ctx, l.agent("b"))
	l.log.await(t, "agent b joined (1 of 2)")

	scanner := must(net.Dial("tcp", l.addr))
	defer scanner.Close()
	must(io.WriteString(scanner, "GET / HTTP/1.0\r\n\r\n"))
	l.log.await(t, "did not identify itself as an agent")

	otherKey, otherBuild := l.agent("c"), l.agent("d")
	otherKey.Key, otherBuild.Build = keyOf(t, secret+"x"), "build-2"
	for text, a := range map[string]*Agent{
		"have different keys": otherKey,
		`the agent is build "build-2" of dyno, and the coordinator is build "build-1"`: otherBuild,
		"another agent with this name has joined":                                      l.agent("b"),
	} {
		wantError(t, join(ctx, a)(), text)
		l.log.await(t, text)
	}

	a := join(ctx, l.agent("a"))
	l.wantStarted(t, "a", "b")
	if err := errors.Join(a(), b()); err != nil {
		t.Error(err)
	}
	wantError(t, join(ctx, l.agent("late"))(), "already begun with all of its 2 agents")
	l.log.await(t, "refused agent late: the run has already begun")
}

// The coordinator checks the agent's key itself, and does not rely on the agent's check.
func TestCoordinatorChecksTheKey(t *testing.T) {
	l := startLobby(t, 1, loopback())
	for _, own := range []tls.Certificate{keyOf(t, secret+"x").agent, l.Key.coordinator} {
		conn := must(tls.Dial("tcp", l.addr, tlsConfig(own, l.Key.coordinator)))
		wantError(t, introduce(t.Context(), l.agent("a"), conn), "lost the coordinator")
		l.log.await(t, "have different keys")
	}
	a := l.agent("a\x1b[2J")
	wantError(t, join(t.Context(), a)(), "lost the coordinator")
	l.log.await(t, `invalid agent name "a\x1b[2J"`)
}

func TestClocksNeedNotAgree(t *testing.T) {
	l := startLobby(t, 1, loopback())
	settings := tlsConfig(l.Key.agent, l.Key.coordinator)
	settings.Time = func() time.Time { return time.Now().Add(-100 * time.Hour) }
	if err := introduce(t.Context(), l.agent("a"), must(tls.Dial("tcp", l.addr, settings))); err != nil {
		t.Fatal(err)
	}
	l.wantStarted(t, "a")
}

// connect passes one end of an in-memory connection to the lobby, and returns the other end.
func (l *testLobby) connect(t *testing.T) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	l.wg.Go(func() { l.authenticate(t.Context(), tls.Server(far, tlsConfig(l.Key.coordinator, l.Key.agent))) })
	return tls.Client(near, tlsConfig(l.Key.agent, l.Key.coordinator))
}

// An agent whose machine died leaves a connection that is open but silent.
func TestDeadAgentIsReplaced(t *testing.T) {
	for _, order := range [][]string{{"a", "b"}, {"b", "a"}} {
		synctest.Test(t, func(t *testing.T) {
			l := startLobby(t, 2, nil)
			if err := newPeer(l.connect(t), "").send(message{Name: "a", Build: build}, 0); err != nil {
				t.Fatal(err)
			}
			l.log.await(t, "agent a joined")
			for _, name := range order {
				conn := l.connect(t)
				defer async(func() error { return introduce(t.Context(), l.agent(name), conn) })()
				synctest.Wait()
			}
			l.log.await(t, "agent a left before the run")
			l.wantStarted(t, "a", "b")
		})
	}
}

func TestTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLobby(t, 3, nil)
		l.connect(t)
		const text = "timed out after 1h0m0s while waiting for agents: 1 of 3 joined (a)"
		wantError(t, introduce(t.Context(), l.agent("a"), l.connect(t)), text)
		wantError(t, l.gathered(), text)
		l.log.await(t, "did not identify itself as an agent")

		near, far := net.Pipe()
		defer far.Close()
		wantError(t, introduce(t.Context(), l.agent("a"), near), "lost the coordinator before the run")
	})
}

func TestInterrupts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLobby(t, 3, nil)
		ctx, interruptA := context.WithCancel(t.Context())
		connA, connB := l.connect(t), l.connect(t)
		a := async(func() error { return introduce(ctx, l.agent("a"), connA) })
		b := async(func() error { return introduce(t.Context(), l.agent("b"), connB) })
		l.log.await(t, "(2 of 3)")
		interruptA()
		wantError(t, a(), "interrupted while waiting for the run")
		l.log.await(t, "agent a left")
		synctest.Wait()
		l.interrupt()
		wantError(t, l.gathered(), "interrupted while waiting for agents: 1 of 3 joined (b)")
		wantError(t, b(), "interrupted while waiting for agents")
	})
}

// lateListener closes connections until it is opened, as a proxy does whose target has not started.
type lateListener struct {
	net.Listener
	open chan struct{}
}

func (l lateListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		select {
		case <-l.open:
			return conn, nil
		default:
			_ = conn.Close()
		}
	}
}

func TestAgentRetries(t *testing.T) {
	listener := lateListener{loopback(), make(chan struct{})}
	l, said := startLobby(t, 1, listener), make(lines, 1000)
	a := l.agent("a")
	a.Timeout = time.Millisecond
	wantError(t, a.Join(t.Context()), "no coordinator answered at "+l.addr+" within 1ms")

	a.Timeout, a.Log = time.Hour, log.New(said, "", 0)
	ctx, interrupt := context.WithCancel(t.Context())
	joined := join(ctx, a)
	said.await(t, "retrying for")
	interrupt()
	wantError(t, joined(), "interrupted while connecting")

	joined = join(t.Context(), a)
	said.await(t, "retrying for")
	close(listener.open)
	l.wantStarted(t, "a")
	if err := joined(); err != nil {
		t.Error(err)
	}
}

func TestReadKey(t *testing.T) {
	want := keyOf(t, secret).agent.PrivateKey.(interface{ Seed() []byte }).Seed()
	t.Setenv("KEY", secret+"\r\n")
	keys := []*Key{must(ReadKey("env:KEY"))}
	utf16 := "\xff\xfe" + strings.Join(strings.Split(secret+"\r\n", ""), "\x00") + "\x00"
	for _, content := range []string{secret + "\n", secret + " \r\n", "\ufeff" + secret + "\r", secret + " ", utf16} {
		keys = append(keys, keyOf(t, content))
	}
	for i, k := range keys {
		if !bytes.Equal(k.agent.PrivateKey.(interface{ Seed() []byte }).Seed(), want) {
			t.Errorf("form %d gives another key", i)
		}
	}
	file := func(content string) string { return writeFile(t, filepath.Join(t.TempDir(), "key"), content) }
	for source, text := range map[string]string{
		secret: "no such file", "env:UNSET_" + secret: "not set", file(""): "empty",
		file(secret[1:]): "shorter than 32", file(secret + "\n" + secret): "several lines",
		file(secret + "\xe4"): "UTF-8",
	} {
		_, err := ReadKey(source)
		if wantError(t, err, text); strings.Contains(err.Error(), secret[1:]) {
			t.Errorf("the error contains the key: %v", err)
		}
	}
}
