package kafka

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestClosedConnectionIsLogged(t *testing.T) {
	cut := frame(&kmsg.MetadataRequest{Version: 4}, 1)
	cut = cut[:len(cut)-1]
	binary.BigEndian.PutUint32(cut, uint32(len(cut)-4))
	for _, c := range []struct {
		request []byte
		want    string // expected suffix of the line
	}{
		{cut, `api=Metadata version=4 client=test`},
		{frame(&kmsg.DescribeQuorumRequest{Version: 1}, 1), `api=DescribeQuorum version=1 client=test`},
		{[]byte("GET /?password=secret HTTP/1.1\r\n\r\n"), ""},
	} {
		var out bytes.Buffer
		s, _, addr := start(t, func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&out, nil)) })
		client := dial(t, addr)
		client.write(c.request)
		client.closed()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		want := strings.TrimSpace("address="+client.nc.LocalAddr().String()+" "+c.want) + "\n"
		if got := out.String(); !strings.HasSuffix(got, want) || !strings.Contains(got, "cause=") {
			t.Errorf("got %q, want a line that ends with %q", got, want)
		}
	}
}

func TestReconnectingClientCannotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		var l closeLog
		log := slog.New(slog.NewTextHandler(&out, nil))
		client, _ := net.Pipe()
		for range 1001 {
			l.write(log, closedGarbage, client, nil)
			l.write(log, closedByClient, client, nil)
			time.Sleep(closeLogEvery / 1000)
		}
		if got := out.String(); strings.Count(got, "\n") != 2 || !strings.HasSuffix(got, "not_logged=999\n") {
			t.Errorf("got:\n%s", got)
		}
	})
}
