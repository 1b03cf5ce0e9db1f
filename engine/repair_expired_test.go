package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/problem"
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
		b.nodes[0].storage.Level = func() int { return metadata.LevelMerged - 1 } // node 1 frees only whole files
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

// Expired batches of which no good copy exists do not stop a move, whether they are in a file or in the WAL.
func TestMovePassesLostExpiredBatches(t *testing.T) {
	for _, logStart := range []int{50, bedRecords - 5} {
		err := onRepairBed(t, 3, func(b *repairBed) error {
			b.moveTo("t", 1)
			b.awaitReassigned("t", 0, 1)
			if _, err := b.localReplica(1, "t").DeleteRecords(b.ctx(), ids.Offset(logStart)); err != nil {
				return err
			}
			b.flip(1, logStart-30)
			b.flip(1, logStart-1)
			b.moveTo("t", 2)
			pass(30 * time.Second)
			b.awaitReassigned("t", 0, 2)
			return b.readRange(2, logStart, b.records)
		}, noAutoRebalance)
		if err != nil {
			t.Errorf("log start %d: %v", logStart, err)
		}
	}
}

// loseReplacedValues gives a table on node 1 a random history, and damages all copies of some values that compaction
// has removed. These copies are producers' batches and pieces, anywhere in the log. It returns the values' numbers.
func loseReplacedValues(c *table, rng *rand.Rand) (lost []int, err error) {
	const keys = 150
	c.moveTo("c", 1)
	c.awaitReassigned("c", 0, 1)
	c.update(keys, 1000)
	current := numbers(1000, 1000+keys)
	for round := range 3 {
		for i := range 2 {
			k := keys/2 + rng.IntN(keys/2) // the first records stay where they are
			lost, current[k] = append(lost, current[k]), 2000+10*round+i
			c.set(fmt.Sprint("key ", k), recordValue(current[k]))
		}
		if err := c.check(1); err != nil {
			return nil, err
		}
	}
	lost = lost[rng.IntN(len(lost)-1):]
	for _, number := range lost {
		c.overwriteAll(1, number)
	}
	if c.checkErased(lost...) == nil {
		return nil, errors.New("no replaced value is left to damage")
	}
	return lost, nil
}

// Lost entries that compaction has replaced stop neither a move nor their own erasure, wherever they are.
func TestLostObsoleteEntriesStopNothing(t *testing.T) {
	places := []func(*Config){copying, sharing, func(c *Config) { c.WAL.BudgetBytes = 1 << 30 }}
	for seed := range 2 * len(places) {
		moves := seed%2 == 0
		err := onRepairBed(t, 2, func(b *repairBed) error {
			c := newTable(b, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.001")
			lost, err := loseReplacedValues(c, rand.New(rand.NewPCG(uint64(seed), 1)))
			if err != nil {
				return err
			}
			if !moves {
				c.alter("max.compaction.lag.ms", "10000")
				pass(time.Minute)
				return errors.Join(b.checkErased(lost...), c.check(1))
			}
			b.moveTo("c", 2)
			pass(30 * time.Second)
			if d := b.nodes[0].repairer.Damage(); b.localReplica(1, "c") != nil || len(d) > 0 {
				return fmt.Errorf("the move has not ended, or has left the damage %+v", d)
			}
			return c.check(2)
		}, noAutoRebalance, eagerCleaner, places[seed/2])
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// The status names a move that makes no progress, until the move continues.
func TestStatusNamesStuckMove(t *testing.T) {
	wantOnRepairBed(t, 2, func(b *repairBed) error {
		b.moveTo("t", 1)
		b.awaitReassigned("t", 0, 1)
		b.flip(1, 20)
		b.moveTo("t", 2)
		pass(time.Minute)
		err := b.statusSays(2, "the move of t/0 to the nodes [2]: no progress for 1m", "node 2 has stored")
		if err != nil {
			return err
		}
		if _, err := b.localReplica(1, "t").DeleteRecords(b.ctx(), 50); err != nil {
			return err
		}
		pass(70 * time.Second)
		b.awaitReassigned("t", 0, 2)
		for _, p := range b.nodes[1].admin.Health().Problems {
			if p.Kind == problem.OperationStuck.Name {
				return fmt.Errorf("after the move, the status says %+v", p)
			}
		}
		return nil
	}, noAutoRebalance)
}
