package leadership

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// start returns a single node that leads all partitions of one topic.
func start(t *testing.T, partitions int) (*metatest.Node, *Config, []*hosting.Replica) {
	t.Helper()
	n := metatest.Start(t, "", "", "")
	topic := n.Topic("t", slices.Repeat([][]ids.NodeID{{1}}, partitions)...)
	var list []*hosting.Replica
	for p := range ids.Partition(partitions) {
		list = append(list, n.HostPartition(topic, p))
	}
	return n, &Config{
		Life: n.Life, Meta: n.Meta, Raft: n.Raft, Replicas: n.Manager, Tick: multiraft.TickDefault, Log: n.Log,
		Health: health.New(health.Config{Node: 1, Image: n.Meta.Image}),
	}, list
}

// After the first round, collecting the views allocates nothing for each group, and each view describes its own group.
func TestRoundReusesMemory(t *testing.T) {
	const partitions, rounds = 200, 50
	n, _, replicas := start(t, partitions)
	n.Fill(replicas[1], 1, 10)
	n.Fill(replicas[2], 2, 10)
	groups := &ledGroups{}
	collect := func() {
		groups.reset()
		if err := n.Raft.Led(t.Context(), groups.add); err != nil {
			t.Fatal(err)
		}
	}
	collect()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range rounds {
		collect()
	}
	runtime.ReadMemStats(&after)
	if bytes := (after.TotalAlloc - before.TotalAlloc) / rounds; bytes > 20*partitions { // a view has 48 bytes
		t.Errorf("one round allocated %d bytes for %d groups", bytes, partitions)
	}
	for _, r := range replicas {
		v, status := groups.find(r.Group.ID()), r.Group.Status()
		if v == nil || len(v.Members) != 1 || v.Members[0].ID != r.Group.Replica() ||
			v.Members[0].Match != status.Last || v.Term != status.Term {
			t.Fatalf("partition %d has the view %+v and the status %+v", r.Number, v, status)
		}
	}
}

// Partitions do not share the memory of their in-sync sets, neither in the leader nor in the published changes.
func TestInSyncSetsAreApart(t *testing.T) {
	n, cfg, replicas := start(t, 2)
	want := [][]ids.NodeID{{1, 2}, {2, 3}}
	var led []ledReplica
	for p, r := range replicas {
		var members []metadata.Replica
		v := &groupView{Lead: multiraft.Lead{Term: r.Group.Status().Term + 1}}
		for _, node := range want[p] {
			id := ids.ReplicaID(100 + node)
			members = append(members, metadata.Replica{ID: id, Node: node})
			v.Members = append(v.Members, replica.Progress{ID: id})
		}
		r.SetMembers(members)
		led = append(led, ledReplica{r, v})
	}
	tracker := &NewLoop(cfg, nil).isr
	for range 2 { // the second round reuses the memory of the first round
		changes := tracker.update(n.Meta.Image(), led)
		tracker.lags.end(n.Log, true)
		if len(changes) != len(want) {
			t.Fatalf("changes %+v", changes)
		}
		for p, c := range changes {
			if kept := replicas[p].InSync(); !slices.Equal(c.ISR, want[p]) || !slices.Equal(kept, want[p]) {
				t.Errorf("partition %d: %v is published and %v is kept, want %v", p, c.ISR, kept, want[p])
			}
		}
	}
}

// A new leader does not know the logs of its followers. Followers that were in sync stay in sync for graceRounds, and
// no other follower joins.
func TestInSyncAfterElection(t *testing.T) {
	_, _, replicas := start(t, 1)
	r := replicas[0]
	r.SetMembers([]metadata.Replica{{ID: 101, Node: 1}, {ID: 102, Node: 2}, {ID: 103, Node: 3}})
	v := &groupView{Lead: multiraft.Lead{
		Term: 9, Commit: 1 << 20, Members: []replica.Progress{{ID: 101, Match: 1 << 20}, {ID: 102}, {ID: 103}},
	}}
	inSync := func(fenced ids.NodeID) []ids.NodeID {
		rule := isrRule{silence: 500, lagTimeMax: time.Hour, down: func(n ids.NodeID) bool { return n == fenced }}
		return rule.inSync(nil, ledReplica{r, v}, []ids.NodeID{1, 2})
	}
	for round := 1; round <= graceRounds+1; round++ {
		r.Leadership.Count(v.Term)
		want := []ids.NodeID{1, 2}
		if round > graceRounds {
			want = want[:1]
		}
		if got := inSync(0); !slices.Equal(got, want) {
			t.Errorf("round %d: %v, want %v", round, got, want)
		}
	}
	r.Leadership = hosting.Leadership{}
	r.Leadership.Count(v.Term)
	if got := inSync(2); !slices.Equal(got, []ids.NodeID{1}) {
		t.Errorf("with node 2 fenced: %v", got)
	}
	v.Members[1].Silent = responsiveTicks + 1
	if got := inSync(0); !slices.Equal(got, []ids.NodeID{1}) {
		t.Errorf("with node 2 silent: %v", got)
	}
}

// A round reuses the previous round's list, and keeps no reference to a replica that was removed meanwhile.
func TestRemovedReplicaIsNotRetained(t *testing.T) {
	n, _, replicas := start(t, 3)
	views := []groupView{{group: ids.MetadataGroup}} // not a partition
	for _, r := range replicas {
		views = append(views, groupView{group: r.Group.ID()})
	}
	old := findReplicas(n.Manager, views, nil)
	if err := n.Remove(replicas[1]); err != nil {
		t.Fatal(err)
	}
	now := findReplicas(n.Manager, views, old)
	removed := func(r ledReplica) bool { return r.Replica == replicas[1] }
	if len(old) != 3 || len(now) != 2 || slices.ContainsFunc(now[:cap(now)], removed) || &now[0] != &old[0] {
		t.Errorf("%d partitions, then %d", len(old), len(now))
	}
	for _, r := range now {
		if r.view.group != r.Group.ID() {
			t.Errorf("partition %d has the view of group %d", r.Number, r.view.group)
		}
	}
}

// A leader that cannot confirm the target with the metadata group takes no step of a move.
func TestMoveNeedsTheMetadata(t *testing.T) {
	n, cfg, replicas := start(t, 1)
	advance := func(ctx context.Context) error {
		return reassigner{Config: cfg}.advancePartitions(ctx, []ledReplica{{replicas[0], &groupView{}}})
	}
	if err := advance(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.LoseMajority(n.Meta.Group)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := advance(ctx); !errors.Is(err, replica.ErrTimeout) {
		t.Errorf("without a majority of the metadata group: got %v, want a timeout", err)
	}
}
