package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/replica"
	"dyno/internal/hosting"
	"dyno/internal/problem"
)

// conflictInterval is how often a node with conflicting replicas checks whether an operator has removed them.
const conflictInterval = time.Second

var errReplicaRolledBack = errors.New("the replica was rolled back, or the disk has lost synced writes; the replica " +
	"receives the missing entries again")

// mendInterval is how often a node that scrubs calls mendDir.
const mendInterval = 30 * time.Second

// mendDir restores the parts of the data directory that hold no records, and reports that they were missing.
func (n *Node) mendDir(context.Context) {
	restored, err := n.dir.Mend()
	for _, name := range restored {
		problem.Note(n.logger, problem.FilesLost, name, errors.New("it was missing or outdated, and has been restored"))
	}
	if errors.Is(err, ErrWiped) {
		problem.Note(n.logger, problem.FilesLost, datadir.WALDir, err)
	} else if !hosting.IsDiskFull(err) {
		problem.Attempt(n.logger, problem.TaskFailing, "check the data directory", err)
	}
}

// hosts reports whether the node has a replica of a group, open or closed.
func (n *Node) hosts(g ids.GroupID) bool {
	return g == ids.MetadataGroup || n.replicas.Get(g) != nil || n.replicas.Damaged(g) != nil
}

// conflicts returns the errors of the replicas that have stopped with replica.ErrConflict, by name.
func (n *Node) conflicts() map[string]error {
	found := map[string]error{}
	for _, s := range n.raft.List() {
		if !errors.Is(s.Damage, replica.ErrConflict) {
			continue
		}
		name := fmt.Sprint("group ", s.Group) // the replica is still being opened
		if s.Group == ids.MetadataGroup {
			name = "the metadata"
		} else if r := n.replicas.Get(s.Group); r != nil {
			name = fmt.Sprintf("%s/%d", r.Name, r.Number)
		}
		found[name] = s.Damage
	}
	return found
}

// reportConflicts shows each conflict as a problem, for as long as the replica exists.
func (n *Node) reportConflicts(ctx context.Context) {
	for shown := map[string]error{}; ctx.Err() == nil; lifecycle.Sleep(ctx, conflictInterval) {
		if len(shown) == 0 {
			select {
			case <-n.wake.conflicts:
			case <-ctx.Done():
			}
		}
		found := n.conflicts()
		for name := range shown {
			problem.Raise(n.logger, problem.LogsConflict, name, found[name])
		}
		for name, err := range found {
			problem.Raise(n.logger, problem.LogsConflict, name, err)
		}
		if shown = found; !n.life.Serving() && n.metadataConflict() != nil {
			n.life.SetProgress("its metadata conflicts with the metadata of the other nodes")
		}
	}
}

// metadataConflict returns the error of a metadata replica that has stopped with replica.ErrConflict, or nil.
func (n *Node) metadataConflict() error {
	if n.meta.IsOpen() {
		if err := n.meta.Group.Status().Damage; errors.Is(err, replica.ErrConflict) {
			return fmt.Errorf(`%w; see "%s" in the runbook`, err, problem.LogsConflict.Title)
		}
	}
	return nil
}
