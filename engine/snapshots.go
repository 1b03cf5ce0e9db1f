package engine

import (
	"encoding/json"
	"fmt"
	"path"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// metaSnapshots implements multiraft.Snapshots for the metadata: the whole image.
type metaSnapshots struct{ n *Node }

// Take implements multiraft.Snapshots.
func (s metaSnapshots) Take() (replica.Snapshot, error) {
	b, err := s.n.meta.Snapshot()
	if err != nil {
		return replica.Snapshot{}, err
	}
	if !s.n.metaOpen.Load() {
		return replica.Snapshot{}, ErrNotReady // the group runs before metaGroup is set
	}
	at := s.n.meta.Applied()
	term, err := s.n.metaGroup.Term(at)
	return replica.Snapshot{Index: at, Term: term, State: b}, err
}

// Install implements multiraft.Snapshots.
func (s metaSnapshots) Install(snap replica.Snapshot) error {
	return hosting.InstallError(s.n.writeImage(snap))
}

// imageFile is what the metadata directory holds: a snapshot with the term of
// its last entry, which the log may have lost, and the membership of its group if
// that ever changed.
type imageFile struct {
	Term    ids.Term         `json:"term"`
	Members *replica.Members `json:"members,omitempty"`
	Image   json.RawMessage  `json:"image"`
}

// savedImage is the snapshot of the metadata on the disk. The offloader writes one, and so does the
// installation of a leader's snapshot.
type savedImage struct {
	mu sync.Mutex // held over the write of the file
	at ids.LogIndex

	level int // see saveLevel
}

// writeImage makes a snapshot of the metadata durable, unless a newer one is: the log
// may be cut by that already.
func (n *Node) writeImage(s replica.Snapshot) error {
	n.saved.mu.Lock()
	defer n.saved.mu.Unlock()
	if s.Index < n.saved.at {
		return nil
	}
	f := imageFile{Term: s.Term, Image: s.State}
	if s.Members.At != 0 {
		f.Members = &s.Members
	}
	b, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("write the metadata snapshot: %w", err)
	}
	if err := writeFile(n.cfg.FS, path.Join(n.home, imageDir), imageName, b); err != nil {
		return err
	}
	n.saved.at = s.Index
	return nil
}
