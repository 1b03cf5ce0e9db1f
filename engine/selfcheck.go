package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/internal/adminhttp"
	"dyno/engine/internal/health"
	"dyno/engine/internal/lifecycle"
	"dyno/internal/problem"
	"dyno/internal/tlsconn"
)

const certificateInterval = 2 * time.Second

// watchCertificates runs early in the start, because a node with an expired certificate never finishes starting.
func (n *Node) watchCertificates() *tlsconn.Watch {
	w := n.certificates
	if len(w.Ports) > 0 {
		w.Check(time.Now())
		n.onClose(lifecycle.Every(certificateInterval, func(context.Context) { w.Check(time.Now()) }).Close)
	}
	return w
}

// checkSelf looks for the problems that no failed operation reveals. The disk comes first, because logging may block
// if the disk does not respond.
func (n *Node) checkSelf(ctx context.Context) {
	problem.Raise(n.logger, problem.DiskStalled, "write the WAL", adminhttp.CheckDisk(n.log))
	n.clock.sample(ctx)
	n.fallbacks.LogNew()
	problem.Attempt(n.logger, problem.ReplicaStopped, "replicate", n.checkReplicas())
	if n.peers != nil {
		n.health.Refresh()
		n.health.LogChanges()
		var late error // the status already names a missing majority, a node that is down, and a stalled disk
		if err := n.health.Outdated(); errors.Is(err, health.ErrOldMetadata) {
			late = err
		}
		problem.Raise(n.logger, problem.MetadataOld, "follow the metadata", late)
		problem.Raise(n.logger, problem.NodeSlow, "lead partitions", n.health.Slowness())
		n.peerWatch.Check(n.peers, n.logger)
	}
	n.logReadiness()
}

// logReadiness logs the answer of /readyz. The start and the stop log their own progress.
func (n *Node) logReadiness() {
	if !n.life.Serving() || n.life.DrainPhase() != nil {
		return
	}
	switch err := n.admin.Ready(); {
	case err == nil && n.notReady.Due(""):
		n.logger.Info("ready")
	case err != nil && n.notReady.Due(err.Error()):
		n.logger.Info("not ready", "err", err)
	}
}

// describeSelf supplies this node's reports to the other nodes.
func (n *Node) describeSelf() health.Local {
	l := health.Local{Stopping: n.life.DrainPhase() != nil, DiskFull: n.log.Full(), Controller: n.meta.Controller()}
	l.RefusesEntries = n.indexBudget.Refuses()
	l.ProducersFull = n.replicas.ProducerStats().Percent() >= 100
	l.FollowerRead = n.replicas.TakeFollowerRead()
	l.ReplicasMax = int(n.replicasMax.Load())
	l.Disk.Syncs, l.Disk.Bytes, l.Disk.Time = n.log.Work()
	l.DiskBacklog = n.disk.HadBacklog(time.Second)
	l.Clients.Received, l.Clients.Sent = n.front.Traffic()
	return l
}

// checkReplicas returns an error if a replica has stopped and is still open. The reconciler closes each replica that
// a repair can help.
func (n *Node) checkReplicas() error {
	stopped := n.raft.Health().Damaged
	if stopped == 0 {
		return nil
	}
	if err := n.meta.Group.Status().Damage; err != nil {
		return fmt.Errorf("the replica of the metadata has stopped: %w", err)
	}
	for _, r := range n.replicas.List() {
		if err := r.Group.Status().Damage; err != nil {
			return fmt.Errorf("the replica of %s/%d has stopped (1 of %d): %w", r.Name, r.Number, stopped, err)
		}
	}
	return nil
}
