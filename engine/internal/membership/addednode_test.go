package membership

import (
	"context"
	"net"
	"testing"

	"dyno/engine/gossip"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/peers"
	"dyno/engine/metadata"
)

// A node that was down while an added node registered must reach that node, which may lead the metadata group by now.
func TestAddrOfAddedNode(t *testing.T) {
	meta := metatest.Start(t, "a")
	meta.Change(&metadata.RaiseLevel{Level: metadata.LevelNodes,
		Nodes: []metadata.NodeLevel{{Node: 1, Incarnation: 1, Level: metadata.LevelNodes}}})
	meta.Change(&metadata.AddNode{Node: 2})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	want := l.Addr().String()
	g, err := gossip.Start(gossip.Config{
		Self: gossip.Info{Cluster: "c", Node: 2, Directory: "new", Peer: want, Incarnation: 1}, Listener: l,
		Dial:  func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed },
		Seeds: func() []gossip.Seed { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	p := peers.New(peers.Config{Image: meta.Meta.Image})
	p.Gossip = g
	if got, _ := p.Addr(2); got != want {
		t.Errorf("the address of node 2 is %q, want %q", got, want)
	}
}
