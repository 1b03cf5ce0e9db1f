package backend

import (
	"errors"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/reconcile"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

type nodes = []ids.NodeID

// simulate runs a subtest on the simulated clock.
func simulate(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// startCluster returns node 1 of a cluster of the newest level, with one broker for each rack, and its Backend.
func startCluster(t *testing.T, racks ...string) (*metatest.Node, *Backend) {
	t.Helper()
	n := metatest.Start(t, racks...)
	raiseLevel(n)
	b := newBackend(n)
	var err error
	b.Reconciler, err = reconcile.Start(reconcile.Config{Life: n.Life, Meta: n.Meta, Raft: n.Raft, Storage: n.Storage,
		Replicas: n.Manager, Wake: lifecycle.NewSignal(), Log: n.Log})
	must(t, err)
	t.Cleanup(func() { must(t, b.Reconciler.Close()) })
	return n, b
}

func raiseLevel(n *metatest.Node) {
	raise := &metadata.RaiseLevel{Level: metadata.LevelNewest}
	for _, b := range n.Meta.Image().Brokers() {
		raise.Nodes = append(raise.Nodes,
			metadata.NodeLevel{Node: b.Node, Incarnation: b.Incarnation, Level: metadata.LevelNewest})
	}
	n.Change(raise)
}

// readOnlyBackend returns a Backend that sees the node's metadata with other settings, and that cannot commit records.
func readOnlyBackend(n *metatest.Node, cfg metastore.Config) *Backend {
	cfg.Dir, cfg.State = n.Dir, n.Meta.State
	b := newBackend(n)
	b.Meta = metastore.New(cfg)
	return b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkOutcome checks the error of a request, and that the request has committed a record only if it was meant to.
func checkOutcome(t *testing.T, b *Backend, name string, want error, commits bool, request func() error) {
	t.Helper()
	before := b.Meta.Image()
	if err := request(); !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", name, err, want)
	}
	if changed := b.Meta.Image().Index != before.Index; changed != commits {
		t.Errorf("%s: the metadata has changed: %t", name, changed)
	}
}

func set(key, value string) []kafka.ConfigOp {
	return []kafka.ConfigOp{{Name: key, Op: int8(metadata.OpSet), Value: &value}}
}

func unset(key string) []kafka.ConfigOp {
	return []kafka.ConfigOp{{Name: key, Op: int8(metadata.OpDelete)}}
}

// assignmentOf returns the nodes of each partition of a topic.
func assignmentOf(t *testing.T, b *Backend, name string) (assignment []nodes) {
	t.Helper()
	topic, ok := b.Topic(name)
	if !ok {
		t.Fatalf("the topic %s does not exist", name)
	}
	for _, p := range topic.Partitions {
		assignment = append(assignment, p.Replicas)
	}
	return assignment
}
