package memory

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

func TestReplicasOfAContainer(t *testing.T) {
	b := Divide(Node{Limit: 512 << 20 / 100 * 85, WorkersMax: 2, SegmentBytes: 64 << 20, HasPeers: true})
	if most := b.ReplicasMax(State{}); most < 10_000 {
		t.Errorf("a container of 512 MiB holds %d replicas, want 10,000", most)
	}
	if percent := b.ClientPercent(State{Replicas: 2000, MetadataBytes: 1 << 20}); percent != 100 {
		t.Errorf("2,000 replicas leave %d %% to the clients", percent)
	}
	if cache := b.IndexCacheBytes(State{Replicas: 10_000}); cache < 10_000*replicaIndexBytes {
		t.Errorf("10,000 replicas have a cache of %d bytes for their indexes", cache)
	}
	if b = Divide(Node{Limit: math.MaxInt64}); b.ReplicasMax(State{ClientBytes: 1 << 40}) != 0 {
		t.Error("a node without a memory limit limits its replicas")
	}
}

// The state stays within its memory, whether the replicas or the clients come first.
func TestReplicasAndClientsShareTheirMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := Divide(drawNode(t))
		clientsMax := b.stateMax() - b.Metadata
		s := State{ClientBytes: rapid.Int64Range(0, clientsMax).Draw(t, "clients")}
		if s.Replicas = b.ReplicasMax(s); s.Bytes() > b.stateMax() {
			t.Fatalf("the replicas exceed the memory: %+v", s)
		}
		s = State{Replicas: rapid.IntRange(0, b.ReplicasMax(State{})).Draw(t, "replicas")}
		percent := b.ClientPercent(s)
		if s.ClientBytes = clientsMax / 100 * percent; s.Bytes() > b.stateMax() {
			t.Fatalf("the clients exceed the memory with %d %% of their budgets: %+v", percent, s)
		}
	})
}

func TestCacheYieldsToExcessState(t *testing.T) {
	b := Divide(Node{Limit: 256 << 20, WorkersMax: 2, SegmentBytes: 64 << 20})
	full, beyond := b.TailPercent(b.stateMax()), b.TailPercent(2*b.stateMax())
	if beyond > full/3 || beyond == 0 {
		t.Errorf("the cache has %d %% beside a full state, and %d %% beside twice that state", full, beyond)
	}
}
