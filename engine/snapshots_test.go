package engine

import (
	"path"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// TestNewestImageStays: the offloader's snapshot of the metadata, taken before a leader's
// was installed, does not take its place: the log was cut by the newer one.
func TestNewestImageStays(t *testing.T) {
	mem := vfs.NewMem(1)
	if err := mem.MkdirAll(path.Join("d", imageDir)); err != nil {
		t.Fatal(err)
	}
	n := &Node{cfg: Config{FS: mem}, home: "d"}
	for _, at := range []ids.LogIndex{5, 9, 7} {
		if err := n.writeImage(replica.Snapshot{Index: at, Term: ids.Term(at), State: []byte("{}")}); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := readFile(mem, path.Join("d", imageDir, imageName)); err != nil || !strings.Contains(string(b), `"term":9`) {
		t.Errorf("%s, %v", b, err)
	}
}
