package hosting

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// DeleteRecords implements kafka.Partition.
func (r *Replica) DeleteRecords(ctx context.Context, offset ids.Offset) (ids.Offset, error) {
	if IsInternal(r.Name) { // deleting records would make the next coordinator lose its state
		return 0, fmt.Errorf("%w: cannot delete records of the internal topic %s", kafka.ErrInvalidTopic, r.Name)
	}
	if r.Settings().CompactOnly {
		return 0, fmt.Errorf("%w: the cleanup.policy of %s does not include delete", kafka.ErrPolicy, r.Name)
	}
	if end := r.Offsets().HighWatermark; r.HasFullPeer() && offset >= -1 && offset <= end {
		// A new leader knows the latest offsets only after a commit, which may need the space that this deletion frees.
		if offset >= 0 {
			end = offset
		}
		r.submitCommand(partition.LogStartCommand(end))
	}
	o, err := r.Latest(ctx)
	belowEnd := errors.Is(err, ErrEndUnknown) && offset >= 0 && offset <= o.HighWatermark
	if err != nil && !belowEnd {
		return 0, err
	}
	if offset == -1 {
		offset = o.HighWatermark
	}
	if offset < 0 || offset > o.HighWatermark {
		return 0, fmt.Errorf("%w: cannot delete records before offset %d: the high watermark is %d",
			partition.ErrOffsetOutOfRange, offset, o.HighWatermark)
	}
	if err := r.Command(ctx, partition.LogStartCommand(offset)); err != nil {
		return 0, err
	}
	return r.Offsets().LogStart, nil
}

// Command replicates a partition command, such as advancing the log start, and waits until this replica has applied it.
// Commands help to free disk space, so on a full disk they are allowed to use the WAL's reserved segment.
func (r *Replica) Command(ctx context.Context, data []byte) error {
	select {
	case err := <-r.submitCommand(data):
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replica.ErrTimeout, context.Cause(ctx))
	}
}

// submitCommand is Command without the wait. The channel receives the result, and need not be read.
func (r *Replica) submitCommand(data []byte) <-chan error {
	c := &command{done: make(chan error, 1), replica: r}
	c.Proposal = replica.Proposal{Data: data, Wait: replica.WaitCommit, Waiter: c, Reserve: true}
	if start, ok := logStartOf(data); ok {
		c.start = start
		for old := r.pendingStart.Load(); start > r.DecidedStart() && !r.pendingStart.CompareAndSwap(old, c); {
			old = r.pendingStart.Load()
		}
	}
	if err := r.Group.Propose(&c.Proposal); err != nil {
		c.Proposed(nil, err)
	}
	return c.done
}

// logStartOf returns the offset at the end of a partition.LogStartCommand. ok is false for any other command.
func logStartOf(data []byte) (offset ids.Offset, ok bool) {
	if len(data) < 8 {
		return 0, false
	}
	offset = ids.Offset(binary.BigEndian.Uint64(data[len(data)-8:]))
	return offset, bytes.Equal(data, partition.LogStartCommand(offset))
}

// UnconfirmedStart returns a command that replicates this replica's log start, or nil if the other replicas are known
// to reach that offset. A follower may have adopted a log start whose command was then lost; see DecidedStart. If that
// follower becomes the leader, it must replicate the log start before compaction relies on it.
func (r *Replica) UnconfirmedStart() []byte {
	if start := r.Offsets().LogStart; int64(start) > r.confirmedStart.Load() && len(r.Nodes()) > 1 {
		return partition.LogStartCommand(start)
	}
	return nil
}

// DecidedStart returns the log start that this replica has, or that it is replicating as the leader. A follower with a
// full disk adopts this offset. It cannot wait for the command to commit, because the command may follow records for
// which no majority has space.
func (r *Replica) DecidedStart() ids.Offset {
	start := r.Offsets().LogStart
	if c := r.pendingStart.Load(); c != nil {
		return max(start, c.start)
	}
	return start
}

// command is the Raft proposal of a partition command, with a channel for its result.
type command struct {
	replica.Proposal
	done    chan error // capacity 1
	replica *Replica
	start   ids.Offset // the offset of a LogStartCommand
}

// Proposed implements replica.Waiter.
func (c *command) Proposed(_ *replica.Proposal, err error) {
	r := c.replica
	if err == nil && int64(c.start) > r.confirmedStart.Load() { // only the group's worker reports a success
		r.confirmedStart.Store(int64(c.start))
	}
	r.pendingStart.CompareAndSwap(c, nil)
	c.done <- err
}
