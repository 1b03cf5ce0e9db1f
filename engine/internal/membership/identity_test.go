package membership

import (
	"testing"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/peers"
	"dyno/engine/metadata"
)

// After an older dyno, only the snapshot has the identity. The node must know it before it loads the metadata.
func TestIdentityOfAnOlderDirectory(t *testing.T) {
	n := metatest.Start(t, "")
	if _, err := n.Meta.SaveSnapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := newManager(n, 3)
	m.Peers = peers.New(peers.Config{Dir: n.Dir, Image: func() *metadata.Image { return &metadata.Image{} }})
	m.LoadIdentity()
	want := datadir.IdentityOf(n.Meta.Image().Cluster)
	if got := m.Peers.Identity(); got != want || !got.Known() {
		t.Errorf("the node presents %+v, want %+v", got, want)
	}
	m.saveIdentity()
	if stored, err := datadir.ReadMeta(n.Dir.FS, "d"); stored.Identity != want || stored.Format != datadir.FormatFirst {
		t.Errorf("meta.json has %+v, %v", stored, err)
	}
}
