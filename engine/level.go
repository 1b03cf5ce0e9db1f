package engine

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// The cluster's level (metadata/level.go) keeps what an older dyno cannot read from being written.
// Here it is raised: by an operator, or by the last node to come up in a new cluster.

// levelsFormat is metadata.ClusterCreated.Format of clusters that begin with the newest level: no
// older dyno has written anything that a user may want to go back to. Commit c5677a4 has 1, and
// reads any.
const levelsFormat = 2

// levelPatience is how long a node has to say what it can read: one that has just come up may take
// a moment.
const levelPatience = 5 * time.Second

// Upgrade raises the cluster's level to the newest that this node knows, and gives it. All nodes
// have to be up and able to read it. A node that starts again meanwhile is asked again. Errors:
// metadata.ErrRaise, metadata.ErrStaleBroker, and those of a change of the metadata.
func (n *Node) Upgrade(ctx context.Context) (level int, err error) {
	for {
		level, err = n.upgradeOnce(ctx)
		if !errors.Is(err, metadata.ErrStaleBroker) {
			return level, err
		}
		select {
		case <-time.After(changeRetryMax):
		case <-ctx.Done():
			return level, err
		}
	}
}

func (n *Node) upgradeOnce(ctx context.Context) (level int, err error) {
	img := n.meta.Image() // taken first: a node that starts again after it was asked has another incarnation
	raise := &metadata.RaiseLevel{Level: metadata.LevelNewest}
	if img.Level() >= raise.Level {
		return img.Level(), nil
	}
	for _, b := range img.Brokers() {
		can, err := n.readableBy(ctx, b.Node)
		if err != nil {
			return 0, fmt.Errorf("%w: node %d does not answer: start it with this version of dyno, then try again: %w", metadata.ErrRaise, b.Node, err)
		}
		raise.Nodes = append(raise.Nodes, metadata.NodeLevel{Node: b.Node, Incarnation: b.Incarnation, Level: can})
	}
	if err := raise.Check(img); err != nil { // here, too: the leader may be the older node
		return 0, err
	}
	_, err = n.change(ctx, raise)
	return raise.Level, err
}

// readableBy asks a node for the highest level that it can read. A dyno that knows of none says
// nothing about it.
func (n *Node) readableBy(ctx context.Context, node ids.NodeID) (int, error) {
	if node == n.identity.NodeID {
		return metadata.LevelNewest, nil
	}
	ctx, cancel := context.WithTimeout(ctx, levelPatience)
	defer cancel()
	for {
		w, err := n.greet(ctx, node)
		if err == nil {
			return max(w.Level, metadata.LevelFirst), nil
		}
		select { // it may have come up just now
		case <-time.After(changeRetryMax):
		case <-ctx.Done():
			return 0, err
		}
	}
}

// raiseNew raises the level of a new cluster, at a node's first start. Only the node that comes up
// last can; where it cannot, the status of the cluster says what is left to do.
func (n *Node) raiseNew(ctx context.Context) {
	img := n.meta.Image()
	down := slices.ContainsFunc(img.Brokers(), func(b *metadata.Broker) bool { return b.Fenced })
	if img.Cluster.Format < levelsFormat || img.Cluster.Level > 0 || down {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*levelPatience)
	defer cancel()
	if level, err := n.Upgrade(ctx); err != nil {
		n.cfg.Log.Debug("the new cluster has its first level until dyno cluster upgrade raises it", "node", n.identity.NodeID, "err", err)
	} else {
		n.cfg.Log.Info("the new cluster has a level", "node", n.identity.NodeID, "level", level)
	}
}

// saveLevel writes a snapshot of the metadata when the level has risen, so that an older dyno
// refuses the directory before it takes part in anything. Owner: the reconciler's goroutine.
func (n *Node) saveLevel() error {
	img := n.meta.Image()
	if img.Level() <= max(n.saved.level, metadata.LevelFirst) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), operationPatience)
	defer cancel()
	if _, err := n.takeImage(ctx); err != nil {
		return fmt.Errorf("write down the cluster's level: %w", err)
	}
	n.saved.level = img.Level()
	return nil
}

// metadataDamaged fails the node where a newer one has written what it cannot read: the cluster's
// level is above its own.
func (n *Node) metadataDamaged(e events.ReplicaDamaged) {
	if e.Group == ids.MetadataGroup && errors.Is(e.Err, metadata.ErrNewer) {
		n.fail(e.Err)
	}
}

// upgrade is POST /cluster/upgrade.
func (a *adminServer) upgrade(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), operationPatience)
	defer cancel()
	level, err := a.node.Upgrade(ctx)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	fmt.Fprintf(w, "the cluster has level %d\n", level)
}
