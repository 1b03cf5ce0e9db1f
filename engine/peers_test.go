package engine

import (
	"fmt"
	"strings"
	"testing"
)

// TestClusterOverGRPC runs Raft over both gRPC transports, with and without TLS, and checks that a restarted node
// reconnects.
func TestClusterOverGRPC(t *testing.T) {
	t.Parallel()
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				ca := testCA(t)
				forms := []PeerTransport{TransportGRPC, TransportGRPC, TransportGRPCStock}
				c := newTestCluster(t, 3, func(cfg *Config) {
					cfg.PeerTransport, forms = forms[0], forms[1:]
					if secure {
						cfg.PeerTLS = ca.config(t)
					}
				})
				c.topic("t", 3, 3)
				c.produce("t", 0, 50)
				c.stop(3)
				c.produce("t", 50, 50)
				c.start(3)
				c.consume("t", 100)
				c.awaitConnected(3)
				s := c.nodes[0].peers.Stats()
				if s.SentMessages == 0 || s.SentFrames == 0 || s.ReceivedBytes == 0 || s.Connects == 0 ||
					len(s.Peers) != 2 || s.Peers[1].Node != 3 {
					t.Errorf("unexpected stats %+v", s)
				}
				if s.Writes != 0 {
					t.Errorf("%d frame writes, want none", s.Writes)
				}
			})
		})
	}
}

// awaitConnected waits until all other nodes are connected to node id.
func (c *testCluster) awaitConnected(id int) {
	c.t.Helper()
	until(c.t, fmt.Sprint("all nodes are connected to node ", id), func() bool {
		up := 0
		for i, n := range c.nodes {
			for _, p := range n.peers.Stats().Peers {
				if i != id-1 && int(p.Node) == id && p.Lanes[0].Connected {
					up++
				}
			}
		}
		return up == len(c.nodes)-1
	})
}

// TestOtherTransportIsRefused checks that a node with a different transport cannot join, and that both sides log the
// reason.
func TestOtherTransportIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		logs := make([]logBuffer, 3)
		left := logs
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Log, left = left[0].logger(), left[1:]
		})
		c.stop(3)
		c.cfg[2].PeerTransport = TransportGRPC
		opened := make(chan *Node)
		go func() {
			n, err := Open(c.cfg[2]) // returns once the other nodes use the same transport
			if err != nil {
				t.Error(err)
			}
			opened <- n
		}()
		for i := range logs {
			logs[i].await(t, "peer uses another transport; configure the same transport on all nodes")
		}
		select {
		case <-opened:
			t.Fatal("a node with a different transport has started")
		default:
		}
		c.stop(1, 2)
		c.cfg[0].PeerTransport, c.cfg[1].PeerTransport = TransportGRPC, TransportGRPC
		c.start(1, 2)
		c.nodes[2] = <-opened
	})
}

func TestUnknownTransport(t *testing.T) {
	c := Config{DataDir: testDir, PeerTransport: "quic"}
	c.setDefaults()
	if err := c.validate(); err == nil ||
		!strings.Contains(err.Error(), `transport "quic": want tcp, grpc or grpc-stock`) {
		t.Errorf("%v", err)
	}
}
