package hosting

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/wal"
)

// Damage that a read finds is reported as damage of the partition, whether the files or the WAL
// found it. After the removal of the replica has begun, the same error means an unknown topic.
func TestReadError(t *testing.T) {
	reports := 0
	open, removed := &Replica{manager: &Manager{}}, &Replica{}
	open.manager.cfg.OnDamage = func(ids.GroupID, error) { reports++ }
	removed.removed.Store(true)
	for _, cause := range []error{
		fmt.Errorf("read: %w", &store.CorruptError{File: "f", What: "batch"}),
		fmt.Errorf("read: %w", &wal.DamageError{File: "f", Reason: "checksum"}),
	} {
		if err := open.readError(cause); !errors.Is(err, replica.ErrDamaged) || !errors.Is(err, cause) {
			t.Errorf("open replica: %v", err)
		}
		if err := removed.readError(cause); !errors.Is(err, kafka.ErrUnknownTopic) || IsDamage(err) {
			t.Errorf("removed replica: %v", err)
		}
	}
	if reports != 2 {
		t.Errorf("%d errors were reported for repair, want 2", reports)
	}
	if err := open.readError(replica.ErrCompacted); errors.Is(err, replica.ErrDamaged) {
		t.Errorf("compacted: %v", err)
	}
}

// The previous in-sync set is the set that this leader saw last, so that one loss is counted once
// while the metadata group is unavailable.
func TestWasInSync(t *testing.T) {
	r := &Replica{Leadership: Leadership{term: 5, rounds: 1}}
	r.nodes.Store(&map[ids.ReplicaID]ids.NodeID{11: 1, 12: 2, 13: 3})
	r.SetInSync([]ids.NodeID{1, 2})
	for _, c := range []struct {
		term            ids.Term
		published, want []ids.NodeID
	}{
		{5, []ids.NodeID{1, 2, 3}, []ids.NodeID{1, 2}},
		{6, []ids.NodeID{1, 3}, []ids.NodeID{1, 3}},
		{7, nil, []ids.NodeID{1, 2, 3}},
	} {
		r.Leadership.Count(c.term)
		got := r.WasInSync(c.published)
		slices.Sort(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("term %d, published ISR %v: got %v, want %v", c.term, c.published, got, c.want)
		}
	}
}

// A leadership transfer that failed is not retried at once in the same term.
func TestTransferIsRetriedLater(t *testing.T) {
	l := Leadership{term: 5, rounds: 7}
	first, again := l.BeginTransfer(), l.BeginTransfer()
	for range transferRetryRounds {
		l.Count(5)
	}
	later := l.BeginTransfer()
	l.Count(6)
	if next := l.BeginTransfer(); !first || again || !later || !next {
		t.Errorf("BeginTransfer: first call %v, immediate retry %v, later retry %v, in a new term %v", first, again,
			later, next)
	}
}
