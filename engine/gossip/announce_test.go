package gossip

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"dyno/engine/ids"
)

// An announcement waits for a timer, so a second announcement that waits for the first must not stop simulated time.
func TestConcurrentAnnouncements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seeds := []Seed{{1, "127.0.0.1:1"}, {2, "127.0.0.1:2"}}
		listeners := map[string]*bufconn.Listener{}
		for _, s := range seeds {
			listeners[s.Peer] = bufconn.Listen(64 << 10)
		}
		nodes := map[ids.NodeID]*node{}
		for _, s := range seeds {
			nodes[s.Node] = start(t, "bed", s.Node, seeds, func(c *Config) {
				_ = c.Listener.Close()
				c.Self.Peer, c.Listener = s.Peer, listeners[s.Peer]
				c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					return listeners[addr].DialContext(ctx)
				}
			})
		}
		<-time.After(10 * probe)
		if state := nodes[1].state(2); state != Alive { // memberlist waits only if it knows another node
			t.Fatalf("node 2 is %q", state)
		}
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				if err := nodes[1].Announce(Info{Directory: "d", Kafka: "k:1"}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		<-time.After(10 * probe)
		if m, _ := nodes[2].Lookup(1); m.Kafka != "k:1" {
			t.Errorf("node 2 sees node 1 as %+v", m)
		}
	})
}
