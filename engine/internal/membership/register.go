package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/internal/problem"
)

const (
	checkInterval = time.Second     // interval of the leader check and of the registration check
	checkTimeout  = 5 * time.Second // bounds one run of CheckRegistration
)

// Register creates the cluster if necessary, and publishes this node in the metadata. When it returns, the metadata log
// has been replayed, because the registration is applied after all older entries. If a full disk keeps the metadata
// from advancing, the node's progress says so, and so does the error after the timeout.
func (m *Manager) Register(kafkaAddr string) error {
	m.kafkaAddr = kafkaAddr
	watch := lifecycle.Every(checkInterval, func(context.Context) {
		if full := m.Meta.AwaitsSpace(); full != nil {
			m.Life.SetProgress("waiting for free disk space: %v", full)
		}
	})
	defer func() { _ = watch.Close() }() // never fails
	err := m.register()
	if full := m.Meta.AwaitsSpace(); full != nil && err != nil && m.Life.Err() == nil {
		return fmt.Errorf("register node %d: %w", m.Dir.Node, full)
	}
	return err
}

func (m *Manager) register() error {
	ctx, cancel := context.WithTimeout(m.Life.Context(), lifecycle.StartTimeout)
	defer cancel()
	// Do not wait for the record to be applied locally. The wait would never end if the cluster has registered a
	// different data directory for this node.
	if _, err := m.Meta.ChangeNoWait(ctx, m.Meta.CreateCluster(newClusterFormat)); err != nil {
		return fmt.Errorf("join cluster %q: %w", m.Dir.ClusterID, err)
	}
	// A node that has started together with a new cluster was admitted before any node knew the members. If it is not
	// one of them, no leader contacts it. It must not register, because add-node would then find its id in use.
	if m.Peers != nil && m.Meta.Controller() == 0 && m.Meta.LogEmpty() {
		stranger := func(a answer) bool { return a.State == admin.Stranger }
		if slices.ContainsFunc(m.helloAll(ctx, m.Meta.OtherNodes()), stranger) {
			return m.Meta.NotMemberError()
		}
	}
	if err := m.Reregister(ctx); err != nil {
		return fmt.Errorf("register node %d: %w", m.Dir.Node, err)
	}
	if err := m.witness.settle(); err != nil {
		return err
	}
	m.raiseFloors()
	m.upgradeNewCluster(ctx)
	// Save a first snapshot, because it stores the voters. Until then only the configuration names the voters, so a
	// node that restarted without --peers would elect itself and commit alone.
	if !m.Meta.HasSnapshot() {
		if _, err := m.Meta.SaveSnapshot(ctx); hosting.IsDiskFull(err) {
			m.Log.Warn("no disk space to store the members of the cluster: do not change --peers", "err", err)
		} else if err != nil {
			return err
		}
	}
	if !m.Dir.Meta().Rejoin {
		return nil
	}
	return m.Dir.Update(func(meta *datadir.Meta) { meta.Rejoin = false })
}

// Reregister registers this node in the metadata with a new incarnation, which clears its fenced and draining states.
func (m *Manager) Reregister(ctx context.Context) error {
	defer m.registrations.Add(1)
	_, err := m.Meta.Change(ctx, &metadata.RegisterBroker{
		Node: m.Dir.Node, Kafka: m.kafkaAddr, Raft: m.RaftAddr, Admin: m.AdminAddr, Rack: m.Rack,
		Incarnation: uint64(m.Now().UnixNano()), Directory: m.Dir.Meta().Directory,
	})
	switch {
	case errors.Is(err, metadata.ErrOtherDirectory):
		return fmt.Errorf("%w: %w", datadir.ErrWiped, err)
	case errors.Is(err, metadata.ErrUnknownBroker):
		return m.Meta.NotMemberError()
	}
	return err
}

// Registrations returns the number of completed attempts to register.
func (m *Manager) Registrations() uint64 { return m.registrations.Load() }

// StartRegistrationCheck starts the goroutine that runs CheckRegistration.
func (m *Manager) StartRegistrationCheck() *lifecycle.Loop {
	return lifecycle.Every(checkInterval, m.CheckRegistration)
}

// CheckRegistration stops the node with an error if the cluster has removed or replaced it. If the node is fenced
// although it is running, CheckRegistration registers it again. On the controller of a new cluster, it also
// raises the cluster level.
func (m *Manager) CheckRegistration(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	img := m.Meta.Image()
	var failed error
	defer func() { problem.Attempt(m.Log, problem.TaskFailing, "register again", failed) }()
	self, registered := img.Broker(m.Dir.Node)
	fenced := registered && self.Fenced
	switch err := m.Meta.CheckMember(img); {
	case err != nil:
		m.Life.Fail(err)
	case img.IsLeaving(m.Dir.Node):
		m.failIfRemoved(ctx)
	case fenced && m.Life.DrainPhase() == nil && m.Meta.Controller() != 0:
		if failed = m.Reregister(ctx); failed != nil {
			m.Log.Warn("this node is fenced and could not register again; retrying", "err", failed)
		}
	case m.Meta.Controller() == m.Dir.Node:
		m.upgradeNewCluster(ctx)
	}
}

// failIfRemoved stops a leaving node once its removal is complete. The node must not stop earlier, because its vote may
// be needed. A removed node receives no more metadata, so it must ask the other nodes whether it has been removed.
func (m *Manager) failIfRemoved(ctx context.Context) {
	for _, b := range m.Meta.Image().Brokers() {
		if b.Node == m.Dir.Node || b.Fenced {
			continue
		}
		if w, err := m.Hello(ctx, b.Node); err == nil && w.State == admin.Stranger {
			m.Life.Fail(m.Meta.NotMemberError())
			return
		}
	}
}

// AddNode allows a new node to join the cluster. Errors: metadata.ErrNodeExists, metadata.ErrLevel.
func (m *Manager) AddNode(ctx context.Context, id ids.NodeID) error {
	_, err := m.Meta.Change(ctx, &metadata.AddNode{Node: id})
	return err
}

// RemoveNode permanently removes a node, which then stops. Errors: metadata.ErrHolds if the node still has replicas,
// metadata.ErrLastCopy if the other running nodes are not a majority, metadata.ErrLevel.
func (m *Manager) RemoveNode(ctx context.Context, id ids.NodeID) error {
	_, err := m.Meta.Change(ctx, &metadata.RemoveNode{Node: id})
	return err
}
