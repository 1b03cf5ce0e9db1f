package backend

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// groupLog implements coordinator.Log on a partition of an internal topic. It accepts appends only during the
// Raft term in which it was opened.
type groupLog struct {
	h      *hosting.Replica
	term   ids.Term
	linger *coordinator.Linger // nil if appends are never delayed
}

// Append implements coordinator.Log.
func (l groupLog) Append(batch []byte, done func(ids.Offset, error)) error {
	if _, err := partition.ParseBatch(batch); err != nil {
		return err
	}
	return l.AppendVerified(batch, 0, done)
}

// AppendVerified implements coordinator.TransactionalLog.
func (l groupLog) AppendVerified(batch []byte, verifiedMS int64, done func(ids.Offset, error)) error {
	a := &partition.Append{Batch: partition.Header(batch), AppendTimeMS: -1, OnlyTerm: l.term, VerifiedMS: verifiedMS}
	a.Data = batch
	a.Wait = replica.WaitCommit
	a.Reply = appended(done)
	if l.linger == nil {
		return l.h.ProposeState(a)
	}
	a.Reply = appended(func(base ids.Offset, err error) {
		l.linger.Answered()
		done(base, err)
	})
	l.linger.Do(func() {
		if err := l.h.ProposeState(a); err != nil {
			a.Refuse(err)
		}
	})
	return nil
}

// Compacted implements coordinator.CompactedLog.
func (l groupLog) Compacted() bool { return l.h.Settings().Compact }

// Horizon implements coordinator.CompactedLog.
func (l groupLog) Horizon() ids.Offset { return l.h.Generation().Horizon }

// Revision implements coordinator.RevisedLog.
func (l groupLog) Revision() ids.LogIndex { return l.h.Generation().First }

// PauseCompaction implements coordinator.RevisedLog.
func (l groupLog) PauseCompaction() (resume func()) {
	l.h.Loading.Add(1)
	return func() { l.h.Loading.Add(-1) }
}

// appended implements partition.Reply.
type appended func(ids.Offset, error)

func (f appended) Appended(a *partition.Append) { f(a.Base, a.Err) }

// groupReadBytes is about how many bytes a coordinator shard reads from its partition at a time. After a restart, all
// shards read at once.
const groupReadBytes = 256 << 10

// Read implements coordinator.Log.
func (l groupLog) Read(from ids.Offset) ([][]byte, error) {
	res, err := l.h.Read(partition.ReadArgs{Offset: from, MaxBytes: groupReadBytes, One: true})
	if err == nil && len(res.Batches) == 0 && l.h.HeldBytes() > 0 {
		err = fmt.Errorf("the records from offset %d on have not reached enough sites (min.insync.sites)", from)
	}
	return res.Batches, err
}

// Bounds implements coordinator.Log.
func (l groupLog) Bounds(ctx context.Context) (start, end ids.Offset, err error) {
	_, err = l.h.Latest(ctx)
	if errors.Is(err, hosting.ErrEndUnknown) { // the bounds below include the hidden records
		err = nil
	}
	if s := l.h.Group.Status(); err == nil && (s.State != replica.Leader || s.Term != l.term) {
		err = replica.ErrNotLeader
	}
	hidden := l.h.HeldBytes() > 0
	o := l.h.Offsets()
	if hidden { // Committed records wait for another site. A coordinator must not start without them.
		return o.LogStart, o.LogEnd, err
	}
	return o.LogStart, o.HighWatermark, err
}

// Cut implements coordinator.Log.
func (l groupLog) Cut(ctx context.Context, before ids.Offset) error {
	return l.h.Command(ctx, partition.LogStartCommand(before))
}
