package engine

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/repair"
)

var errCopyDeleted = errors.New("a move has deleted the only intact copy")

// shrinkDamaged damages one replica unnoticed, and then removes the two other replicas.
func shrinkDamaged(t *testing.T, kind string, leads bool) error {
	k, set := damageKinds[kind], []func(*Config){noAutoRebalance}
	if k.set != nil {
		set = append(set, k.set)
	}
	return onRepairBed(t, 3, func(b *repairBed) error {
		stays := b.leader("t", 0)
		if !leads {
			stays = stays%3 + 1
		}
		k.apply(b, stays)
		b.moveTo("t", stays)
		b.awaitReassigned("t", 0, stays)
		pass(5 * time.Second)
		b.stop(stays)
		b.start(stays)
		if err := within(10*time.Second, func() error { return b.readRange(stays, 0, b.records) }); err != nil {
			return fmt.Errorf("%w: %w", errCopyDeleted, err)
		}
		return nil
	}, set...)
}

func TestShrinkRepairsFirst(t *testing.T) {
	for kind, k := range damageKinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if err := shrinkDamaged(t, kind, k.common); err != nil {
				t.Error(err)
			}
		})
	}
}

// A move that only removes replicas waits for a node that may have the only intact copy of a batch. It does not wait
// for a batch that no replica has.
func TestShrinkWaitsForOnlyCopy(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		const onThird, lost = 20, 40
		b.stop(3)
		b.flip(1, onThird)
		b.flip(2, onThird)
		b.moveTo("t", 1)
		if _, err := b.awaitDamage(1, repair.Waiting); err != nil {
			return err
		}
		for _, id := range []ids.NodeID{1, 2, 3} {
			b.flip(id, lost)
		}
		pass(10 * time.Second)
		b.start(3)
		b.awaitReassigned("t", 0, 1)
		return errors.Join(b.readRange(1, lost+1, b.records), b.read(1, onThird))
	}, noAutoRebalance)
}

// A move waits for a batch whose only intact copy is on the replica that leaves, even though the new replica is only a
// few entries behind.
func TestMoveKeepsOnlyCopy(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 4, func(b *repairBed) error {
		b.moveTo("t", 1, 2, 3)
		b.awaitReassigned("t", 0, 1, 2, 3)
		b.stop(3)
		b.flip(1, 200)
		b.flip(2, 200)
		b.moveTo("t", 1, 2, 4)
		pass(10 * time.Second)
		b.start(3)
		pass(30 * time.Second)
		b.awaitReassigned("t", 0, 1, 2, 4)
		return within(10*time.Second, func() error { return b.read(4, 200) })
	}, noAutoRebalance)
	if err != nil {
		t.Error(err)
	}
}
