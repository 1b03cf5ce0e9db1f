package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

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

// metadataConflict returns the error of a metadata replica that has stopped with replica.ErrConflict, or nil.
func (n *Node) metadataConflict() error {
	if n.meta.IsOpen() {
		if err := n.meta.Group.Status().Damage; errors.Is(err, replica.ErrConflict) {
			return withConflictAdvice(err)
		}
	}
	return nil
}

func withConflictAdvice(err error) error {
	return fmt.Errorf(`%w; see "%s" in the runbook`, err, problem.LogsConflict.Title)
}
