package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/engine"
	"dyno/engine/events"
	"dyno/engine/replica"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// A mishap destroys or deletes whole replicas. Together with the random faults, it could take the last copy of a
// record. So the mishaps happen one at a time, after the random faults.

// rollsBack reports whether the run for this seed rolls a disk back. Other runs lose a WAL.
func rollsBack(seed uint64) bool { return (seed+seed/2)%2 == 1 }

// runMishaps lets a node lose its WAL or its recent data, and then shrinks a damaged partition.
func (r *run) runMishaps() error {
	rng := r.newRand(15)
	n := r.c.founders[rng.IntN(len(r.c.founders))]
	checked, mishap := walLossSurvived, r.loseWAL
	if rollsBack(r.cfg.Seed) {
		checked, mishap = rollbackSurvived, r.rollBack
	}
	if err := r.t.check(checked, r.underLoad(func() error { return mishap(n, rng) })); err != nil {
		return err
	}
	if err := r.t.check(shrinkSafe, r.shrinkDamaged(rng)); err != nil {
		return err
	}
	return r.verifyRecords(r.timeout(), groups[rng.IntN(len(groups))])
}

// underLoad runs clients from before a mishap until a second after it, and waits for the cluster to settle.
func (r *run) underLoad(mishap func() error) error {
	ctx, stop := context.WithCancel(r.timeout())
	var clients sync.WaitGroup
	clients.Go(func() { r.produce(ctx, 2) })
	clients.Go(func() { r.updateKeys(ctx) })
	clients.Go(func() { r.sampleReplicas(ctx) })
	clients.Go(func() {
		for ; ctx.Err() == nil; sleep.For(ctx, 300*time.Millisecond) {
			_ = r.commitKeys(r.timeout(), writtenParts) // the history allows for an unknown outcome
		}
	})
	sleep.For(ctx, 200*time.Millisecond)
	err := mishap()
	sleep.For(ctx, time.Second)
	stop()
	clients.Wait()
	if err != nil {
		return err
	}
	return r.settle(r.timeout())
}

// rollBack takes a snapshot of a running node's disk, and later restarts the node from that snapshot.
func (r *run) rollBack(n *node, rng *rand.Rand) error {
	snapshot := n.currentDisk().Crash(rng.Uint64())
	sleep.For(r.timeout(), between(rng, time.Second, 2*time.Second)) // the other nodes see the WAL grow
	r.t.note("node %d", n.id)
	r.facts.fault("disk rolled back")
	n.cutPower()
	n.mu.Lock()
	n.disk = snapshot
	n.rolledBack.Store(true)
	n.mu.Unlock()
	sleep.For(r.timeout(), between(rng, 0, time.Second))
	return r.c.serve(r.timeout(), []*node{n})
}

// Event implements events.Listener. A node recovers from a rollback by itself, so that recovery could hide a bug that
// loses synced data.
func (n *node) Event(e events.Event) {
	switch e := e.(type) {
	case events.ReplicaRolledBack:
		n.c.trace.expect(syncedKept, n.rolledBack.Load(), "node %d has lost entries of group %d", n.id, e.Group)
	case events.ReplicaDamaged:
		n.c.trace.expect(identical, !errors.Is(e.Err, replica.ErrConflict), "node %d: %v", n.id, e.Err)
	}
}

// checkRollbackNoticed checks that a node that has started believes in a rollback if and only if there was one.
func (n *node) checkRollbackNoticed(disk vfs.FS) {
	meta := contentOf(disk, path.Join(dataDir, "meta.json"))
	n.c.trace.expect(syncedKept, bytes.Contains(meta, []byte("rolled back")) == n.rolledBack.Load(),
		"node %d (rolled back: %t) has recorded %s", n.id, n.rolledBack.Load(), meta)
}

// loseWAL deletes a node's WAL segments, or the WAL's directory. Only in the second case may the node need an operator
// to rejoin. The node may lose power again while its replicas are rebuilt.
func (r *run) loseWAL(n *node, rng *rand.Rand) error {
	r.t.note("node %d", n.id)
	r.facts.fault("WAL lost")
	n.cutPower()
	disk, wholeDirectory := n.currentDisk(), rng.IntN(2) == 0
	names := filesOf(disk, ".wal")
	if wholeDirectory {
		r.facts.fault("WAL directory lost")
		names = []string{path.Join(dataDir, "wal")}
	}
	for _, name := range names {
		if err := errors.Join(disk.RemoveAll(name), disk.SyncDir(path.Dir(name))); err != nil {
			return err
		}
	}
	sleep.For(r.timeout(), between(rng, 0, time.Second))
	n.start()
	err := eventually(r.timeout(), func() error {
		if wholeDirectory && errors.Is(n.checkReady(), engine.ErrWiped) { // follow the advice of the error
			n.cutPower()
			r.t.fail(n.format(rng.Uint64(), engine.Rejoin))
			n.start()
		}
		return n.checkReady()
	})
	if err == nil && rng.IntN(2) == 0 {
		sleep.For(r.timeout(), between(rng, 0, 500*time.Millisecond))
		n.cutPower()
		n.start()
	}
	return err
}

// shrinkDamaged damages a batch on one node, and at once removes the partition's other replicas. It then adds those
// replicas again, which copy the batch from that node.
func (r *run) shrinkDamaged(rng *rand.Rand) error {
	ctx, v := r.timeout(), &damager{run: r, rng: rng, victims: map[position]*node{}}
	var n *node
	var p position
	for value := ""; n == nil; {
		sleep.For(ctx, 100*time.Millisecond)
		if ctx.Err() != nil {
			return errors.New("found no batch to damage")
		}
		if p, value, _ = r.facts.anyAcked(rng); p.topic == "a" { // the other topic needs replicas on two sites
			n = v.damageBatch(p, value)
		}
	}
	before, err := r.placement(ctx, p.part)
	if err != nil {
		return err
	}
	r.facts.fault("damaged partition shrunk")
	if err := r.move(ctx, p.part, int32(n.id)); err != nil {
		return err
	}
	if _, err := r.readRecords(ctx, p.part, p.offset+1); err != nil {
		return err
	}
	return r.move(ctx, p.part, before.Replicas...)
}

// move changes the replicas of a partition, and waits until the move is complete.
func (r *run) move(ctx context.Context, p part, to ...int32) error {
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(p.topic, p.partition, to)
	if err := eventually(ctx, func() error {
		res, err := r.admin.AlterPartitionAssignments(ctx, req)
		return errors.Join(err, res.Error())
	}); err != nil {
		return fmt.Errorf("move %v to %v: %w", p, to, err)
	}
	sleep.For(ctx, 500*time.Millisecond) // all nodes and the client's cache learn of the move
	return r.settle(ctx)
}
