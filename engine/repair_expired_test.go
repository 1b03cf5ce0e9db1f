package engine

import (
	"fmt"
	"testing"
	"time"

	"dyno/engine/ids"
)

// The files of the replicas end at different entries, so an expired batch can remain on only one replica. If that batch
// is damaged, the replica drops it.
func TestRepairDropsDeletedBatch(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		for _, id := range []ids.NodeID{2, 3} {
			b.localReplica(id, "t").Files.SetFileLimits(1024, time.Hour.Milliseconds())
		}
		b.write(bedRecords)
		pass(3 * time.Second)
		if _, err := b.localReplica(b.leader("t", 0), "t").DeleteRecords(b.ctx(), bedRecords); err != nil {
			return err
		}
		pass(time.Second)
		b.runRetention()
		b.flip(1, 20)
		pass(10 * time.Second)
		if first := b.localReplica(1, "t").Files.First(); first < 20 || b.nodes[0].repairer.Stats().Rebuilds != 1 {
			return fmt.Errorf("node 1 starts at entry %d, want one rebuild without the damaged batch", first)
		}
		return b.readRange(1, bedRecords, b.records)
	}, scrubbing)
}

// Expired batches of which no good copy exists do not stop a move.
func TestMovePassesLostExpiredBatches(t *testing.T) {
	const logStart = 50
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.moveTo("t", 1)
		b.awaitReassigned("t", 0, 1)
		if _, err := b.localReplica(1, "t").DeleteRecords(b.ctx(), logStart); err != nil {
			return err
		}
		b.flip(1, 20)
		b.flip(1, logStart-1)
		b.moveTo("t", 2)
		pass(30 * time.Second)
		b.awaitReassigned("t", 0, 2)
		return b.readRange(2, logStart, b.records)
	}, noAutoRebalance)
}
