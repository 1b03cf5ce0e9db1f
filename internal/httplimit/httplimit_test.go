package httplimit

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// The handler runs for longer than ReadTimeout, as a profile or a rebalance does.
func TestHandlerGetsOnlyWholeRequests(t *testing.T) {
	full := "a=b&pad=" + strings.Repeat("x", BodyBytesMax-len("a=b&pad="))
	for name, c := range map[string]struct {
		length     int
		body, want string
	}{
		"no body":      {0, "", `a="", finished=true`},
		"largest body": {BodyBytesMax, full, `a="b", finished=true`},
		"larger body":  {BodyBytesMax + 1, "", "exceeds the limit of 65536 bytes"},
		"stalled body": {100, "a=b", "400 Bad Request"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var network memnet.Network
			l, err := network.Listen("127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintf(w, "a=%q, finished=%t", r.FormValue("a"), sleep.For(r.Context(), 3*ReadTimeout))
			}))
			go func() { _ = server.Serve(l) }()
			defer server.Close()
			conn, err := network.Dial(t.Context(), l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/x-www-form-urlencoded\r\n"+
				"Content-Length: %d\r\n\r\n%s", c.length, c.body)
			if got, _ := io.ReadAll(conn); !strings.Contains(string(got), c.want) {
				t.Errorf("%s: want %q in %q", name, c.want, got)
			}
			time.Sleep(time.Second) // The server lingers after a refusal.
		})
	}
}
