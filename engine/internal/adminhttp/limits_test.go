package adminhttp

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/metastore/metatest"
	"dyno/internal/httplimit"
)

// pipeListener accepts connections without buffers, so that the network allocates nothing for a request.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	if c, open := <-l; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

// send writes a request, and returns the status, the body and the delay of the response.
func (l pipeListener) send(t *testing.T, request net.Buffers) (status int, body []byte, delay time.Duration) {
	client, server := net.Pipe()
	l <- server
	start := time.Now()
	var writer sync.WaitGroup
	writer.Go(func() { _, _ = request.WriteTo(client) })
	resp, err := http.ReadResponse(bufio.NewReader(client), nil)
	delay = time.Since(start)
	if err == nil {
		body, err = io.ReadAll(resp.Body)
	}
	synctest.Wait() // The server reads as much as it wants to.
	_ = client.Close()
	writer.Wait()
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, body, delay
}

func allocatedBytes() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

func TestEveryRouteRefusesHugeRequests(t *testing.T) {
	const (
		allocatedMax = 1 << 20
		headers      = " HTTP/1.1\r\nHost: node\r\nContent-Type: multipart/form-data; boundary=b\r\n"
	)
	huge := bytes.Repeat([]byte("x"), 100*max(httplimit.BodyBytesMax, httplimit.HeaderBytesMax))
	cause := regexp.MustCompile("Header Fields Too Large|body: it exceeds the limit")
	statusOf := map[string]int{ // by the text between the path and the huge part
		"?q=":              http.StatusRequestHeaderFieldsTooLarge,
		headers + "Huge: ": http.StatusRequestHeaderFieldsTooLarge,

		headers + fmt.Sprintf("Content-Length: %d\r\n\r\n", len(huge)):               http.StatusRequestEntityTooLarge,
		headers + fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", len(huge)): http.StatusRequestEntityTooLarge,
	}
	synctest.Test(t, func(t *testing.T) {
		n, l := metatest.Start(t, ""), make(pipeListener)
		s := Listen(l, Config{Dir: n.Dir, Life: n.Life, Meta: n.Meta})
		defer s.Close()
		for _, r := range s.routes() {
			target := strings.TrimSuffix(r.pattern, "{$}")
			if strings.HasPrefix(target, "/") {
				target = "POST " + target
			}
			for text, want := range statusOf {
				before := allocatedBytes()
				status, body, delay := l.send(t, net.Buffers{[]byte(target + text), huge})
				if allocated := allocatedBytes() - before; status != want || delay > 0 || allocated > allocatedMax {
					t.Fatalf("%q: status %d after %v and %d bytes of memory, want %d", target+text, status, delay,
						allocated, want)
				}
				if !cause.Match(body) {
					t.Fatalf("%q: the response names no cause: %q", target+text, body)
				}
			}
		}
	})
}
