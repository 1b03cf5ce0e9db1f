package backend

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

// newTransactions returns the Transactions of a node that reaches no other node and has no coordinator.
func newTransactions(n *metatest.Node) *Transactions {
	t := &Transactions{groups: &Groups{}}
	t.backend = newBackend(n)
	t.topic = txn.Topic
	return t
}

func partitionsOf(t *metadata.Topic, numbers ...ids.Partition) txn.Partitions {
	return txn.Partitions{Topic: t.Name, ID: t.ID, Numbers: numbers}
}

// A marker must be sent again to each partition that may lack it, unless the topic has been deleted.
func TestPartitionsThatStillNeedAMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "", "")
		raiseLevel(n)
		const local, unreachable, leaderless, notOpen = 0, 1, 2, 3
		topic, deleted := n.Topic("t", nodes{1}, nodes{2}, nodes{2}, nodes{1}), n.Topic("deleted", nodes{2})
		n.HostPartition(topic, local)
		for p, leader := range map[ids.Partition]ids.NodeID{unreachable: 2, notOpen: 1} {
			n.Change(&metadata.SetISR{Node: leader,
				Partitions: []metadata.PartitionISR{{Topic: topic.ID, Partition: p, Term: 1, ISR: nodes{leader}}}})
		}
		n.Change(&metadata.DeleteTopic{ID: deleted.ID})
		var left []string
		for _, p := range newTransactions(n).mark(t.Context(), partition.Marker{Producer: 1},
			[]txn.Partitions{partitionsOf(deleted, 0), partitionsOf(topic, local, unreachable, leaderless, notOpen)}) {
			left = append(left, fmt.Sprint(p.Topic, p.Numbers))
		}
		slices.Sort(left)
		if want := []string{"t[1]", "t[2]", "t[3]"}; !slices.Equal(left, want) {
			t.Errorf("the partitions %v are left, want %v", left, want)
		}
	})
}

func TestSitesThatATransactionRequires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "a", "b", "c")
		raiseLevel(n)
		requiring := func(name, sites string) txn.Partitions {
			topic := n.Topic(name, nodes{1, 2, 3})
			n.Change(&metadata.SetTopicConfigs{ID: topic.ID, Set: map[string]string{metadata.MinSitesKey: sites}})
			return partitionsOf(topic, 0)
		}
		one, two := requiring("one", "1"), requiring("two", "2")
		internal, deleted := requiring(txn.Topic, "3"), requiring("deleted", "3")
		n.Change(&metadata.DeleteTopic{ID: deleted.ID})
		for name, tt := range map[string]struct {
			topics []txn.Partitions
			want   int
		}{
			"the highest requirement counts":   {[]txn.Partitions{one, two, one}, 2},
			"an internal topic does not count": {[]txn.Partitions{one, internal}, 1},
			"a deleted topic does not count":   {[]txn.Partitions{deleted, two}, 2},
		} {
			if got, known := newTransactions(n).requiredSites(t.Context(), tt.topics); got != tt.want || !known {
				t.Errorf("%s: got %d, %t, want %d", name, got, known, tt.want)
			}
		}
	})
}

func TestRefusedTransactionRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "")
		x := newTransactions(n)
		if x.Unavailable() == nil {
			t.Error("transactions are available at the first cluster level")
		}
		raiseLevel(n)
		must(t, x.Unavailable())
		_, err := x.Transact(t.Context(), []byte(`{"cluster":"other"}`))
		if refusal, ok := errors.AsType[*admin.Error](err); !ok || refusal.Kind != admin.Foreign {
			t.Errorf("a request from another cluster returns %v", err)
		}
		if _, code := x.Join(t.Context(), txn.Join{ID: "a"}); code != txn.InvalidMapping {
			t.Errorf("a join before the first transactional id returns code %v", code)
		}
		n.HostPartition(n.Topic("t", nodes{1}), 0)
		if err := x.Abort(t.Context(), "u", 0, txn.Producer{ID: 1}); !errors.Is(err, kafka.ErrUnknownTopic) {
			t.Errorf("an abort in an unknown topic returns %v", err)
		}
		x.groups.raft = n.Raft
		if err := x.Abort(t.Context(), "t", 0, txn.Producer{ID: 1}); !errors.Is(err, partition.ErrProducerFenced) {
			t.Errorf("an abort without an open transaction returns %v", err)
		}
	})
}
