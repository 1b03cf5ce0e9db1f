package limitednet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, l Link) *Network {
	if err := Check(); err != nil {
		t.Skip(err)
	}
	n, err := Create(2, l)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	return n
}

// TCP is no faster than the links allow. A busy machine only makes TCP slower.
func TestTCPObeysTheLimits(t *testing.T) {
	const roundTrip, bytes = 20 * time.Millisecond, 200_000
	n := create(t, Link{})
	n.SetLink(1, Link{BytesPerSecond: 10 * bytes, RoundTrip: roundTrip})
	var listener net.Listener
	must(t, n.on(1, func() (err error) {
		listener, err = net.Listen("tcp", netip.AddrPortFrom(Address(1), 0).String())
		return err
	}))
	defer listener.Close()
	begun := time.Now()
	client, err := n.Dial(t.Context(), 0, listener.Addr().String())
	must(t, err)
	if took := time.Since(begun); took < roundTrip {
		t.Errorf("the handshake took %v, want at least %v", took, roundTrip)
	}
	go func() {
		defer client.Close()
		_, _ = client.Write(make([]byte, bytes)) // The server counts the bytes.
	}()
	server, err := listener.Accept()
	must(t, err)
	defer server.Close()
	got, err := io.Copy(io.Discard, server)
	if took := time.Since(begun); got != bytes || err != nil || took < roundTrip+time.Second/10 {
		t.Errorf("%d bytes took %v: %v", got, took, err)
	}
	if _, err := n.Dial(t.Context(), 0, "localhost:1"); err == nil || !strings.Contains(err.Error(), "with limits") {
		t.Errorf("a name was not refused: %v", err)
	}
}

// A broken link drops the packets of one direction until it is repaired.
func TestBrokenLink(t *testing.T) {
	n := create(t, Link{})
	var ends [2]*net.UDPConn
	for host := range ends {
		must(t, n.on(host, func() (err error) {
			ends[host], err = net.ListenUDP("udp", &net.UDPAddr{IP: Address(host).AsSlice()})
			return err
		}))
		defer ends[host].Close()
	}
	send := func(from int, text string) {
		_, err := ends[from].WriteTo([]byte(text), ends[1-from].LocalAddr())
		must(t, err)
	}
	expect := func(host int, want string) {
		buffer := make([]byte, 100)
		must(t, ends[host].SetReadDeadline(time.Now().Add(time.Minute)))
		if size, err := ends[host].Read(buffer); err != nil || string(buffer[:size]) != want {
			t.Fatalf("host %d received %q, %v; want %q", host, buffer[:size], err, want)
		}
	}
	n.SetBroken(0, 1, true)
	send(0, "lost")
	for sent := (Traffic{}); sent.Bytes == 0; sent, _ = n.Traffic(0) { // until the router has read the packet
		send(1, "back")
		expect(0, "back")
	}
	n.SetBroken(0, 1, false)
	send(0, "repaired")
	expect(1, "repaired")
}

func TestCommandRunsOnItsHost(t *testing.T) {
	n := create(t, Link{})
	var want string
	must(t, n.on(1, func() (err error) {
		want, err = os.Readlink(ownNamespace)
		return err
	}))
	argv := append(n.Command(1), "readlink", ownNamespace)
	got, err := exec.Command(argv[0], argv[1:]...).Output()
	must(t, err)
	if own, _ := os.Readlink(ownNamespace); strings.TrimSpace(string(got)) != want || own == want {
		t.Errorf("the command ran in %s, want %s; the test runs in %s", got, want, own)
	}
}
