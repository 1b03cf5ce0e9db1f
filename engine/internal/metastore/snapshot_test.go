package metastore

import (
	"path"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// A local snapshot that was taken before a leader's snapshot was installed must not replace it, because the WAL has
// been compacted up to the newer snapshot.
func TestNewestSnapshotStays(t *testing.T) {
	mem := vfs.NewMem(1)
	if err := datadir.Format(mem, "d", datadir.Meta{ClusterID: "test", NodeID: 1}); err != nil {
		t.Fatal(err)
	}
	dir, err := datadir.Open(mem, "d", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Dir: dir})
	for _, at := range []ids.LogIndex{5, 9, 7} {
		if err := s.writeSnapshot(replica.Snapshot{Index: at, Term: ids.Term(at), State: []byte("{}")}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := datadir.ReadFile(mem, path.Join(s.snapshotDir(), SnapshotFile))
	if err != nil || !strings.Contains(string(b), `"term":9`) {
		t.Errorf("%s, %v", b, err)
	}
}
