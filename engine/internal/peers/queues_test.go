package peers

import (
	"testing"
	"testing/synctest"

	"dyno/engine/events"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/transport"
)

type deafHandler struct{}

func (deafHandler) Receive(ids.NodeID, []transport.Envelope)           {}
func (deafHandler) Unreachable(ids.NodeID, ids.GroupID, ids.ReplicaID) {}

// With each transport, the queues to peers that never answer stay within the pool, apart from their first messages.
func TestQueuesToAllPeersShareThePool(t *testing.T) {
	const peers, queueBytes, poolBytes = 20, 100 << 10, 250 << 10
	batch := make([]transport.Envelope, 200)
	for i := range batch {
		batch[i].Message.Context = make([]byte, 1000)
	}
	for _, grpc := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cfg := testConfig(t, "c", 1, clusterA)
			cfg.Network, cfg.QueueBytesMax, cfg.PoolBytesMax = &testNetwork{t: t}, queueBytes, poolBytes
			for i := range ids.NodeID(peers) {
				cfg.Peers = append(cfg.Peers, Peer{i + 2, "silent:1"})
			}
			cfg.GRPC, cfg.Self, cfg.Events = grpc, gossip.Info{Incarnation: 1, Peer: "self:1"}, events.Discard
			cfg.Listen = ":1"
			p := New(*cfg)
			if err := p.Start(nil); err != nil {
				t.Fatal(err)
			}
			p.Transport.Start(deafHandler{})
			for _, peer := range cfg.Peers {
				p.Transport.Send(peer.Node, transport.Bulk, batch)
			}
			var queued int64
			for _, peer := range p.Stats().Peers {
				queued += peer.Lanes[transport.Bulk].QueueBytes
			}
			if queued < 2*queueBytes || queued > poolBytes+peers*transport.Size(&batch[0].Message) {
				t.Errorf("with gRPC %t: %d bytes are queued", grpc, queued)
			}
			if err := p.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
