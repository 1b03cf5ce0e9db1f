package reclaim

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
)

// A node can start with far more entries in its WAL than its IndexBudget allows, because its memory limit was lowered
// or an older dyno wrote the WAL. The WAL's own index is small, but the partitions could not index all these entries
// at once. The entries then go to the partitions' files while they are replayed. The first round finds them there, and
// only truncates them from the WAL.

// Replay offloads the entries of the replicas that a starting node opens.
type Replay struct {
	o       *Offloader
	turn    sleep.Mutex // the reconciler's goroutine may call Offload while End is called
	active  bool
	shared  segmentRange
	keepMax ids.LogIndex     // the entries that a replica may keep in memory once it is open
	failed  *hosting.Replica // the last replica that could not be offloaded
	err     error
}

// fileEntryBytes is about the disk space of a small batch's entry in a partition's index.
const fileEntryBytes = 10

// CheckReplay returns ENOSPC if the WAL's entries fit neither into half of a memory limit nor onto the disk. A replay
// would then run out of memory, so the node must wait for free space.
func (o *Offloader) CheckReplay(memoryBytes int64) error {
	if o.cfg.Index.cost() <= memoryBytes/2 {
		return nil
	}
	entries, _ := o.cfg.WAL.Live()
	free, err := o.cfg.Reserve.FS.Free(o.cfg.Reserve.Dir)
	if needed := entries * fileEntryBytes; err == nil && free < needed {
		return fmt.Errorf("the WAL's %d entries do not fit into the memory limit, and the disk has only %d of the %d "+
			"bytes that their indexes need; free space or raise the limit: %w", entries, free, needed, syscall.ENOSPC)
	}
	return nil
}

// BeginReplay prepares the start of a node. No round may run until Replay.End has returned.
func (o *Offloader) BeginReplay() *Replay {
	p := &Replay{o: o, turn: sleep.NewMutex()}
	index := o.cfg.Index
	log := o.cfg.WAL
	if index.above(1) <= 0 || mutant.NoReplayOffload.On() {
		return p
	}
	p.active = true
	p.keepMax = ids.LogIndex(index.bytesMax() / entryCost / 4 / int64(len(log.Streams())))
	// The segments are shared even if space is low, because a copy for each replica in turn would read the whole WAL
	// for each replica.
	if o.cfg.Shared != nil && o.cfg.MayShare() {
		p.err = p.shareAll()
	}
	return p
}

func (p *Replay) shareAll() error {
	log := p.o.cfg.WAL
	_, sealErr := log.Seal()
	var sealed []uint64
	for seg, ok := log.Next(0); ok; seg, ok = log.Next(seg.Seq) {
		sealed = append(sealed, seg.Seq)
	}
	if len(sealed) == 0 {
		return sealErr
	}
	err := log.Share(sealed...)
	p.o.cfg.Shared.Changed()
	if err == nil {
		p.shared = segmentRange{sealed[0], sealed[len(sealed)-1]}
	}
	return errors.Join(sealErr, err)
}

// Offload implements hosting.Config.OnReplay. After an error, the replica keeps its entries in memory.
func (p *Replay) Offload(r *hosting.Replica, done bool) {
	p.turn.Lock()
	defer p.turn.Unlock()
	if !p.active || p.failed == r {
		return
	}
	keep, applied := p.keepMax, r.AppliedIndex()
	if !done {
		keep = ids.LogIndex(p.o.cfg.Index.bytesMax() / entryCost / 2)
	}
	if applied <= r.Files.Last()+keep {
		return
	}
	err := withFiles(r, func() error {
		if err := p.o.stage(r, applied, p.shared); err != nil {
			return err
		}
		return checkpoint(r)
	})
	if err != nil {
		p.failed, p.err = r, err
	}
}

// End runs the first round if the WAL has too many entries, so that the node accepts records as soon as it serves. It
// returns the errors that the replay has met, none of which has lost anything. Later calls of Offload do nothing.
func (p *Replay) End(ctx context.Context) error {
	p.turn.Lock()
	active := p.active
	p.active, p.failed = false, nil
	p.turn.Unlock()
	if !active {
		return nil
	}
	return errors.Join(p.err, p.o.Round(ctx))
}
