package membership

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/peers"
	"dyno/engine/metadata"
	"dyno/engine/transport/tcp"
)

func newManager(n *metatest.Node, nodes int) *Manager {
	return NewManager(Config{Dir: n.Dir, Life: n.Life, Meta: n.Meta, Configured: make([]peers.Peer, nodes), Log: n.Log})
}

var errDown = errors.New("connection refused")

func TestAdmitted(t *testing.T) {
	n := metatest.Start(t, "")
	in := func(s admin.State) answer { return answer{Welcome: admin.Welcome{State: s}} }
	down, foreign := answer{err: errDown}, answer{err: &admin.Error{Kind: admin.Foreign}}
	for name, c := range map[string]struct {
		others []answer
		ok     bool
		err    error
	}{
		"no other node answers":         {[]answer{down, down}, false, nil},
		"a majority is empty":           {[]answer{in(admin.Empty), down}, true, nil},
		"half of the nodes are empty":   {[]answer{in(admin.Empty), down, down}, false, nil},
		"a node may know a cluster":     {[]answer{in(admin.Empty), in(admin.Unsure)}, false, nil},
		"a majority confirms a new id":  {[]answer{in(admin.New), in(admin.Unsure)}, true, nil},
		"the cluster knows the id":      {[]answer{in(admin.Empty), in(admin.Met)}, false, datadir.ErrWiped},
		"the cluster lacks the node":    {[]answer{in(admin.Stranger), down}, false, metastore.ErrNotMember},
		"the node was added":            {[]answer{in(admin.Added), down}, false, errAdded},
		"a peer is of another cluster":  {[]answer{in(admin.Empty), foreign}, false, datadir.ErrForeign},
		"an address leads to elsewhere": {[]answer{{err: errWrongAddress}, down}, false, nil},
		"a greeting is foreign":         {[]answer{{err: tcp.ErrForeignCluster}, down}, false, datadir.ErrForeign},
		"one address is outdated":       {[]answer{in(admin.New), foreign}, true, nil},
		"it is outdated, and no leader": {[]answer{in(admin.Unsure), foreign}, false, nil},
		"two clusters answer":           {[]answer{in(admin.Empty), {err: peers.ErrUnconfirmed}}, false, nil},
	} {
		ok, err := newManager(n, len(c.others)+1).admitted(c.others)
		if !errors.Is(err, c.err) || err == nil && ok != c.ok {
			t.Errorf("%s: got %v, %v; want %v, %v", name, ok, err, c.ok, c.err)
		}
	}
}

// Node 3 is lost, and node 1 has received the request.
func TestChooseRecoveryNode(t *testing.T) {
	img := metatest.Start(t, "", "", "").Meta.Image()
	alone := func(node ids.NodeID, term ids.Term, last ids.LogIndex) answer {
		return answer{node, admin.Welcome{State: admin.Unsure, Level: metadata.LevelNewest, Term: term, Last: last},
			nil}
	}
	led := func(node ids.NodeID) answer {
		return answer{node, admin.Welcome{State: admin.Met, Level: metadata.LevelNewest}, nil}
	}
	lost, old := answer{node: 3, err: errDown}, answer{node: 2, Welcome: admin.Welcome{State: admin.Met}}
	for name, c := range map[string]struct {
		answers   []answer
		chosen    ids.NodeID // 0: refused
		hasLeader bool
	}{
		"the longer log":           {[]answer{alone(1, 2, 5), alone(2, 2, 6), lost}, 2, false},
		"the later term":           {[]answer{alone(1, 3, 5), alone(2, 2, 6), lost}, 1, false},
		"a node that has a leader": {[]answer{alone(1, 3, 9), led(2), lost}, 2, true},
		"this node, if possible":   {[]answer{led(2), led(1), lost}, 1, true},
		"the lost node answers":    {[]answer{led(1), led(2), led(3)}, 0, false},
		"a survivor is down":       {[]answer{led(1), {node: 2, err: errDown}, lost}, 0, false},
		"a survivor is empty":      {[]answer{alone(1, 2, 5), alone(2, 0, 0), lost}, 0, false},
		"a survivor is too old":    {[]answer{led(1), old, lost}, 0, false},
	} {
		chosen, hasLeader, err := chooseRecoveryNode(img, 1, []ids.NodeID{3}, c.answers)
		if chosen != c.chosen || hasLeader != c.hasLeader || errors.Is(err, ErrRecovery) != (c.chosen == 0) {
			t.Errorf("%s: got node %d, %v, %v; want node %d, %v", name, chosen, hasLeader, err, c.chosen, c.hasLeader)
		}
	}
}

func TestEstimateLoss(t *testing.T) {
	n := metatest.Start(t, "", "", "", "")
	n.Topic(coordinator.Topic, []ids.NodeID{3})
	n.Topic("gone", []ids.NodeID{3, 4})
	n.Topic("t", []ids.NodeID{1, 3, 4}, []ids.NodeID{1, 2, 3})
	n.Topic("unaffected", []ids.NodeID{1, 2})
	loss := estimateLoss(n.Meta.Configs(), []ids.NodeID{3, 4})
	if !slices.Equal(loss.Gone.First, []string{"gone-0", coordinator.Topic + "-0"}) ||
		!slices.Equal(loss.Behind.First, []string{"t-0"}) || loss.Whole != 1 {
		t.Errorf("%+v", loss)
	}
}

func TestFencedNodeRegistersUnlessItDrains(t *testing.T) {
	for _, draining := range []bool{false, true} {
		n := metatest.Start(t, "")
		m := newManager(n, 0)
		m.Now, m.kafkaAddr, m.RaftAddr, m.AdminAddr = time.Now, "k:1", "r:1", "a:1"
		if draining {
			n.Life.SetDrainPhase(events.DrainPhase{Phase: "leave"})
		}
		n.Fence(1)
		m.CheckRegistration(t.Context())
		if fenced := metastore.Down(n.Meta.Image(), 1); fenced != draining {
			t.Errorf("draining %v: fenced %v", draining, fenced)
		}
	}
}

// A cluster that an older version has created keeps its level, so that the operator can still downgrade.
func TestOnlyANewClusterRaisesItsLevel(t *testing.T) {
	for format, want := range map[int]int{1: 1, 2: 1, newClusterFormat: metadata.LevelNewest} {
		n := metatest.StartFormat(t, format, "")
		newManager(n, 0).CheckRegistration(t.Context())
		if level := n.Meta.Image().Level(); level != want {
			t.Errorf("a cluster with format %d has level %d, want %d", format, level, want)
		}
	}
}
