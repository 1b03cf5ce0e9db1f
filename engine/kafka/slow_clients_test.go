package kafka

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Clients that never read cannot keep the Fetch budget exhausted, even if many of them wait for their turn.
func TestStalledConsumersMakeWay(t *testing.T) {
	inTime(t, Config{FetchBrokerBytesMax: 6400}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		fill(topic.parts[0], 20) // about 170 bytes each
		req := fetchFrom(12, topic, 0, 0)
		req.MaxWaitMillis, req.MaxBytes = 300_000, 3000
		dialled(t, dial()).send(req)
		time.Sleep(10 * time.Second)
		if closed := s.Snapshot().Closed; len(closed) > 0 {
			t.Errorf("a client that pauses was disconnected although nobody waits: %v", closed)
		}
		for range 100 {
			dialled(t, dial()).send(req)
			synctest.Wait()
		}
		from := time.Now()
		if p := part1(t, dialled(t, dial()).ask(req)); len(p.RecordBatches) == 0 || time.Since(from) > 10*time.Second {
			t.Errorf("a healthy client got %d bytes after %v", len(p.RecordBatches), time.Since(from))
		}
		if got := s.Snapshot(); got.Closed["replies_not_read"] == 0 || got.FetchBytesInFlight > 6400 {
			t.Errorf("closed: %v, reserved: %d bytes", got.Closed, got.FetchBytesInFlight)
		}
	})
}

// A client that reads slowly keeps its connection while another client waits for the budget.
func TestSlowConsumerIsNotStalled(t *testing.T) {
	inTime(t, Config{FetchBrokerBytesMax: 1000}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		fill(topic.parts[0], 3000)
		req := fetchFrom(12, topic, 0, 0)
		req.MaxWaitMillis, req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 60_000, 1<<20, 1<<20
		slow := dialled(t, dial())
		slow.send(req)
		synctest.Wait()
		dialled(t, dial()).send(req)
		for range 5 {
			time.Sleep(time.Second)
			if _, err := io.CopyN(io.Discard, slow.nc, 70_000); err != nil {
				t.Fatal(err)
			}
		}
		if s.Snapshot().FetchBytesLimitWaits == 0 {
			t.Error("the second client did not wait")
		}
	})
}

// Requests that are queued behind an unread response cannot keep the request budget exhausted.
func TestStalledRequestsMakeWay(t *testing.T) {
	inTime(t, Config{BrokerBytesMax: 100}, func(t *testing.T, _ *Server, _ *fakeNode, dial func() net.Conn) {
		req := &kmsg.MetadataRequest{Version: 4}
		stalled := dialled(t, dial())
		stalled.send(req)
		synctest.Wait()
		stalled.send(req)
		synctest.Wait()
		from := time.Now()
		if dialled(t, dial()).ask(req); time.Since(from) < time.Second || time.Since(from) > 3*time.Second {
			t.Errorf("answered after %v, want about StallTimeout", time.Since(from))
		}
	})
}

// exhaustedListener fails like a listener of a process that has no file descriptor left.
type exhaustedListener struct{ *pipes }

func (exhaustedListener) Accept() (net.Conn, error) { return nil, syscall.EMFILE }

func TestRefusedConnectionsAreLogged(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	inTime(t, Config{ConnectionsMax: 1, Log: log}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		for range 6 {
			dial()
		}
		synctest.Wait()
		if got := s.Snapshot().Closed["connection_limit"]; got != 5 {
			t.Errorf("%d refusals were counted", got)
		}
		other, err := Serve(Config{Listener: exhaustedListener{&pipes{make(chan net.Conn)}}, Backend: n, Log: log})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(closeLogEvery / 2)
		_ = other.Close()
	})
	got := out.String()
	if strings.Count(got, "limits.connections_max") != 1 || strings.Count(got, "too many open files") != 1 {
		t.Errorf("got:\n%s", got)
	}
}
