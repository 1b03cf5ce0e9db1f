package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/internal/sleep"
)

// The cluster level (metadata/featurelevel.go) keeps nodes from writing data that an older dyno cannot read. An
// operator raises the level. A new cluster raises its level itself, once all of its nodes have registered.

const (
	// newClusterFormat is the value of metadata.ClusterCreated.Format that this version writes. It equals the newest
	// cluster level, so that a later version can tell its own new cluster from a cluster that it upgrades. Older
	// versions have written 1 or 2, and all versions accept any format.
	newClusterFormat = metadata.LevelNewest
	// levelTimeout bounds the wait for a node to report its cluster level. A node that has just started may not answer
	// immediately.
	levelTimeout = 5 * time.Second
	upgradeRetry = 250 * time.Millisecond
)

// Upgrade raises the cluster level to the highest level that this node supports, and returns the new level. All
// nodes must be running and support that level. A node that restarts meanwhile is asked for its level again. Errors:
// metadata.ErrRaise, metadata.ErrStaleBroker, and any error from committing a metadata record.
func (m *Manager) Upgrade(ctx context.Context) (level int, err error) {
	for {
		level, err = m.upgradeOnce(ctx)
		if now := m.Meta.Image().Level(); now >= metadata.LevelNewest {
			return now, nil // even if this attempt has failed, because a concurrent one may have succeeded
		}
		if !errors.Is(err, metadata.ErrStaleBroker) || !sleep.For(ctx, upgradeRetry) {
			return level, err
		}
	}
}

func (m *Manager) upgradeOnce(ctx context.Context) (level int, err error) {
	// Read the metadata before asking the nodes for their levels. If a node restarts after it has answered, the
	// RaiseLevel record then names an old incarnation of that node and is refused.
	img := m.Meta.Image()
	raise := &metadata.RaiseLevel{Level: metadata.LevelNewest}
	if img.Level() >= raise.Level {
		return img.Level(), nil
	}
	for _, b := range img.Brokers() {
		readable, err := m.levelOf(ctx, b.Node)
		if err != nil {
			return 0, fmt.Errorf("%w: node %d does not answer: start it with this version of dyno, then try again: %w",
				metadata.ErrRaise, b.Node, err)
		}
		raise.Nodes = append(raise.Nodes, metadata.NodeLevel{Node: b.Node, Incarnation: b.Incarnation, Level: readable})
	}
	if err := raise.Check(img); err != nil { // checked locally too, because the leader may run an older dyno
		return 0, err
	}
	_, err = m.Meta.Change(ctx, raise)
	return raise.Level, err
}

// levelOf asks a node for the highest cluster level that it supports. A binary without cluster levels reports 0.
func (m *Manager) levelOf(ctx context.Context, node ids.NodeID) (int, error) {
	if node == m.Dir.Node {
		return metadata.LevelNewest, nil
	}
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	for {
		w, err := m.Hello(ctx, node)
		if err == nil {
			return max(w.Level, metadata.LevelFirst), nil
		}
		if !sleep.For(ctx, upgradeRetry) {
			return 0, err
		}
	}
}

// upgradeNewCluster tries to raise the level of a cluster that this version has created. Such a cluster has no
// older version to roll back to. The attempt fails if some node cannot be reached yet, so the controller repeats it.
func (m *Manager) upgradeNewCluster(ctx context.Context) {
	img := m.Meta.Image()
	down := slices.ContainsFunc(img.Cluster.Replicas, func(r metadata.Replica) bool {
		return metastore.Down(img, r.Node)
	})
	if img.Cluster.Format != newClusterFormat || img.Cluster.Level > 0 || down {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*levelTimeout)
	defer cancel()
	if level, err := m.Upgrade(ctx); err != nil {
		m.Log.Debug("could not raise the level of the new cluster yet", "err", err)
	} else {
		m.Log.Info("raised the level of the new cluster", "level", level)
	}
}
