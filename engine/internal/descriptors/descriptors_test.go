package descriptors

import (
	"testing"

	"pgregory.net/rapid"
)

func TestSharesFitTheLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := Node{
			Limit:       rapid.IntRange(LimitMin, 2*LimitMin).Draw(t, "limit") << rapid.IntRange(0, 12).Draw(t, "bits"),
			Peers:       rapid.IntRange(0, 8).Draw(t, "peers"),
			Connections: rapid.IntRange(1, 100_000).Draw(t, "connections"),
			WALSegments: rapid.IntRange(2, 10_000).Draw(t, "segments"),
		}
		s := Divide(n)
		if sum := s.sum() + reserved + n.Peers*perPeer; sum > n.Limit {
			t.Fatalf("the shares take %d descriptors: %+v", sum, s)
		}
		if min(s.Readers, s.Staged, s.Writers, s.CachedFiles, s.WALSegments-1) < 1 ||
			s.Connections < min(n.Connections, n.Limit/8) {
			t.Fatalf("a share is too small: %+v", s)
		}
	})
}

func TestUsualLimitsLowerNothing(t *testing.T) {
	got := Divide(Node{Limit: 1 << 19, Peers: 2, Connections: 10_000, WALSegments: 64})
	if want := (Shares{10_000, 64, cachedFilesMax, 10_000, stagedMax, writersMax}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s := Divide(Node{Limit: 20_000, Peers: 2, Connections: 10_000, WALSegments: 64}); s.Connections != 10_000 {
		t.Errorf("20,000 descriptors allow only %d connections", s.Connections)
	}
}
