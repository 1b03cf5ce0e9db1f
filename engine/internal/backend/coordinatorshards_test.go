package backend

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore/metatest"
)

// fakeShard records when it is closed.
type fakeShard struct {
	events  *[]string
	stopped bool
}

func (s *fakeShard) Close() { *s.events = append(*s.events, "close") }

func TestShardFollowsTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "")
		n.Attach(hosting.Config{Node: 1, Storage: n.Storage, Raft: n.Raft, CloseGroup: n.Raft.CloseGroup})
		topic := n.Topic(coordinator.Topic, nodes{1})
		var events []string
		var shard *fakeShard
		x := shardSet[*fakeShard]{
			backend: newBackend(n), topic: coordinator.Topic, wake: lifecycle.NewSignal(),
			shards:  map[ids.Partition]termShard[*fakeShard]{},
			stopped: func(s *fakeShard) bool { return s.stopped },
			retire:  func(*fakeShard) { events = append(events, "retire") },
			open: func(_ *hosting.Replica, _ ids.Term, barrier bool) *fakeShard {
				events = append(events, fmt.Sprint("open, barrier=", barrier))
				shard = &fakeShard{events: &events}
				return shard
			},
		}
		// step checks the answer to a request before and after the set has reacted to a change.
		step := func(change string, before, after error, want ...string) {
			t.Helper()
			if _, err := x.of("g"); !errors.Is(err, before) {
				t.Errorf("%s: a request gets %v at first, want %v", change, err, before)
			}
			events = nil
			x.sync(x.led())
			if _, err := x.of("g"); !errors.Is(err, after) || !slices.Equal(events, want) {
				t.Errorf("%s: got %v after the events %q, want %v after %q", change, err, events, after, want)
			}
		}
		step("no replica", coordinator.ErrLost, coordinator.ErrLost)
		h := n.HostPartition(topic, 0)
		step("the replica leads", coordinator.ErrLoading, nil, "open, barrier=false")
		step("no change", nil, nil)
		shard.stopped = true
		step("the shard has stopped", coordinator.ErrLoading, nil, "retire", "close", "open, barrier=true")
		must(t, n.CloseReplica(h))
		h = n.HostPartition(topic, 0)
		step("a new term", coordinator.ErrLoading, nil, "retire", "close", "open, barrier=false")
		n.LoseMajority(h.Group)
		step("the leadership has ended", coordinator.ErrLost, coordinator.ErrLost, "retire", "close")
	})
}
