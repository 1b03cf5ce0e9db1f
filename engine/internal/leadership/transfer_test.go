package leadership

import (
	"context"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// A silent replica receives no leadership, however small its lag is.
func TestMayLead(t *testing.T) {
	v := &groupView{Lead: multiraft.Lead{Commit: 5000, Members: []replica.Progress{
		{ID: 1, Match: 5000}, {ID: 2, Match: 4500, Silent: responsiveTicks},
		{ID: 3, Match: 5000, Silent: responsiveTicks + 1}, {ID: 4, Match: 1000}, {ID: 5, Match: 5000, Learner: true},
	}}}
	for id := range ids.ReplicaID(7) {
		if got := v.mayLead(id); got != (id == 1 || id == 2) {
			t.Errorf("replica %d: %v", id, got)
		}
	}
}

func TestTransferTarget(t *testing.T) {
	const end = 5 * CaughtUpLag
	self := replica.Progress{ID: 1, Match: end}
	near, nearest := replica.Progress{ID: 2, Match: end - 10}, replica.Progress{ID: 3, Match: end - 1}
	lagging := replica.Progress{ID: 4, Match: end - CaughtUpLag - 1}
	draining := replica.Progress{ID: 5, Match: end}
	silent := replica.Progress{ID: 6, Match: end, Silent: responsiveTicks + 1}
	learner := replica.Progress{ID: 7, Match: end, Learner: true}
	for name, c := range map[string]struct {
		members []replica.Progress
		to      ids.ReplicaID
		wait    bool
	}{
		"the smallest lag":        {[]replica.Progress{self, near, nearest, lagging}, 3, false},
		"in another order":        {[]replica.Progress{nearest, near, self}, 3, false},
		"one eligible follower":   {[]replica.Progress{self, draining, silent, learner, near}, 2, false},
		"every follower lags":     {[]replica.Progress{self, lagging}, 0, true},
		"no follower is eligible": {[]replica.Progress{self, draining, silent, learner}, 0, false},
	} {
		eligible := func(id ids.ReplicaID) bool { return id != draining.ID }
		to, wait := transferTarget(1, multiraft.Lead{Commit: end, Members: c.members}, 0, eligible)
		if to != c.to || wait != c.wait {
			t.Errorf("%s: replica %d, wait %v; want %d, %v", name, to, wait, c.to, c.wait)
		}
	}
}

// Followers that are about equally far receive the leaderships in turn.
func TestTransferTargetsTakeTurns(t *testing.T) {
	lead := multiraft.Lead{Commit: 100, Members: []replica.Progress{{ID: 2, Match: 100}, {ID: 3, Match: 100 - evenLag}}}
	for turn, want := range []ids.ReplicaID{2, 3, 2} {
		if to, _ := transferTarget(1, lead, turn, func(ids.ReplicaID) bool { return true }); to != want {
			t.Errorf("turn %d: replica %d, want %d", turn, to, want)
		}
	}
}

func TestCountDependent(t *testing.T) {
	n := metatest.Start(t, "", "", "")
	topic := n.Topic("t", []ids.NodeID{1, 2, 3})
	var second, third health.State
	of := func(node ids.NodeID) health.State {
		s := map[ids.NodeID]health.State{2: second, 3: third}[node]
		b, _ := n.Meta.Image().Broker(node)
		s.Reached, s.Draining = true, b.Draining
		return s
	}
	n.Change(&metadata.SetISR{Node: 1, Partitions: []metadata.PartitionISR{
		{Topic: topic.ID, Term: 1, ISR: []ids.NodeID{1, 2, 3}}}})
	for _, third = range []health.State{{CatchingUp: true}, {DiskFull: true}, {Silent: true}} {
		if got := countDependent(n.Meta.Image(), 1, of); got != 1 {
			t.Errorf("node 3 is in sync with %+v: %d partitions depend on node 1, want 1", third, got)
		}
	}
	second, third = health.State{CatchingUp: true}, health.State{CatchingUp: true}
	if got := countDependent(n.Meta.Image(), 1, of); got != 1 {
		t.Errorf("both followers are catching up: %d partitions depend on node 1, want 1", got)
	}
	second, third = health.State{}, health.State{}
	for _, c := range []struct {
		isr  []ids.NodeID
		want int
	}{{[]ids.NodeID{1, 2, 3}, 0}, {[]ids.NodeID{1}, 0}, {[]ids.NodeID{1, 2}, 1}} {
		n.Change(&metadata.SetISR{Node: 1, Partitions: []metadata.PartitionISR{{Topic: topic.ID, Term: 1, ISR: c.isr}}})
		if got := countDependent(n.Meta.Image(), 1, of); got != c.want {
			t.Errorf("in sync %v: %d partitions depend on node 1, want %d", c.isr, got, c.want)
		}
	}
	n.Change(&metadata.FenceBroker{Node: 3, Incarnation: 1, Drain: true})
	if got := countDependent(n.Meta.Image(), 1, of); got != 0 {
		t.Errorf("while node 3 drains too: %d partitions depend on node 1", got)
	}
}

// registrar registers node 1 with the next incarnation.
type registrar struct {
	node  *metatest.Node
	count uint64
	err   error // fails an attempt
}

func (r *registrar) Registrations() uint64 { return r.count }

func (r *registrar) Reregister(context.Context) error {
	r.count++
	if r.err != nil {
		return r.err
	}
	r.node.Change(&metadata.RegisterBroker{
		Node: 1, Kafka: "k:1", Raft: "r:1", Admin: "a:1", Incarnation: 1 + r.count,
		Directory: r.node.Dir.Meta().Directory,
	})
	return nil
}

// A node stays marked as draining while its disk is full, even if it registers again after it was fenced.
func TestFullDiskMarksTheNode(t *testing.T) {
	n, cfg, _ := start(t, 1)
	full, registration := true, &registrar{node: n}
	cfg.DiskFull = func() bool { return full }
	disk := &NewLoop(cfg, registration).Disk
	check := func(when string, wantLeaders bool) {
		t.Helper()
		disk.check(t.Context())
		if err := n.Meta.CatchUp(t.Context()); err != nil || cfg.Health.Of(1).MayLead() != wantLeaders {
			t.Errorf("%s: the node accepts leaderships: %v (%v)", when, !wantLeaders, err)
		}
	}
	check("full", false)
	_ = registration.Reregister(t.Context())
	check("full, after a registration", false)
	full = false
	for range roomRounds - 1 {
		check("soon after the disk has room", false)
	}
	registration.err = replica.ErrTimeout
	check("after a failed registration", false)
	registration.err = nil
	check("after a retry", true)
	n.Change(&metadata.FenceBroker{Node: 1, Incarnation: 1 + registration.count, Drain: true})
	check("after a mark that had timed out was committed", true)
	full = true
	check("full again", false)
	full, registration.err = false, replica.ErrTimeout
	for range roomRounds {
		check("before a registration that times out is committed", false)
	}
	full, registration.err = true, nil
	registration.count--
	_ = registration.Reregister(t.Context())
	check("full, after that registration was committed", false)
}
