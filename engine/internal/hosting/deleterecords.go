package hosting

import (
	"context"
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
	o, err := r.Latest(ctx)
	if err != nil {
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
	c := &command{done: make(chan error, 1), replica: r}
	c.Proposal = replica.Proposal{Data: data, Wait: replica.WaitCommit, Waiter: c, Reserve: true}
	if start, ok := partition.LogStartOf(data); ok && start > r.DecidedStart() {
		c.start = start
		r.pendingStart.Store(c)
	}
	if err := r.Group.Propose(&c.Proposal); err != nil {
		c.Proposed(nil, err)
	}
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replica.ErrTimeout, context.Cause(ctx))
	}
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
	start   ids.Offset // the new log start, if the command advances it
}

// Proposed implements replica.Waiter.
func (c *command) Proposed(_ *replica.Proposal, err error) {
	c.replica.pendingStart.CompareAndSwap(c, nil)
	c.done <- err
}
