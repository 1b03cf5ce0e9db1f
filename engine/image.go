package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// imageName is the snapshot of the metadata that replaces the log's first entries.
const imageName = "image.json"

// restoreImage reads the snapshot, if there is one, and gives the term of its last entry.
func (n *Node) restoreImage() (ids.Term, error) {
	b, err := readFile(n.cfg.FS, path.Join(n.home, imageDir, imageName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	var f imageFile
	if err == nil {
		err = json.Unmarshal(b, &f)
	}
	if err != nil {
		return 0, fmt.Errorf("read the metadata snapshot: %w", err)
	}
	n.metaConf = f.Members
	if err := n.meta.Restore(f.Image); err != nil {
		return 0, fmt.Errorf("restore the metadata snapshot: %w", err)
	}
	n.saved.at, n.saved.level = n.meta.Applied(), n.meta.Image().Level()
	return f.Term, nil
}

// saveImage writes a snapshot of the metadata and cuts the entries it covers
// from the log. The snapshot is durable before the log is cut.
func (n *Node) saveImage(ctx context.Context) error {
	at, err := n.takeImage(ctx)
	if err != nil {
		return err
	}
	return n.metaGroup.Compact(at + 1)
}

// takeImage writes a snapshot of the metadata and gives its last entry.
func (n *Node) takeImage(ctx context.Context) (ids.LogIndex, error) {
	var s replica.Snapshot
	var err error
	if cerr := n.metaGroup.Call(ctx, func() { s, err = metaSnapshots{n}.Take() }); cerr != nil {
		return 0, fmt.Errorf("snapshot the metadata: %w", cerr)
	}
	if err != nil {
		return 0, fmt.Errorf("snapshot the metadata: %w", err)
	}
	s.Members = *n.metaGroup.Members() // of a later entry, perhaps: see replica/snapshot.go
	return s.Index, n.writeImage(s)
}

// saveFirstImage writes the first snapshot of the metadata, which names its voters. Until then
// the configuration names them, and a node whose configuration lacks the others would elect
// itself and commit alone.
func (n *Node) saveFirstImage(ctx context.Context) error {
	n.saved.mu.Lock()
	there := n.saved.at > 0
	n.saved.mu.Unlock()
	if there {
		return nil
	}
	n.raiseNew(ctx)
	_, err := n.takeImage(ctx)
	if hosting.IsDiskFull(err) {
		n.cfg.Log.Warn("no room to write down who belongs to the cluster: keep --peers as it is", "node", n.identity.NodeID, "err", err)
		return nil
	}
	return err
}
