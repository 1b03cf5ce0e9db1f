package hosting

import (
	"context"
	"errors"
	"time"

	"dyno/engine/replica"
)

// leaderCheckInterval is how often a pending CatchUp checks that the replica knows a leader.
const leaderCheckInterval = time.Second

// CatchUp waits until this replica has applied every entry that was committed before the call. It fails with
// replica.ErrNotLeader if the replica knows no leader. A leader that is cut off would otherwise hold each request
// until its timeout, although the other nodes have elected a successor.
func (r *Replica) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var check func()
	check = func() {
		if r.Group.Status().Leader == 0 {
			cancel(replica.ErrNotLeader)
		} else if ctx.Err() == nil {
			time.AfterFunc(leaderCheckInterval, check)
		}
	}
	defer time.AfterFunc(leaderCheckInterval, check).Stop()
	_, err := r.Group.ReadIndex(ctx)
	if errors.Is(err, replica.ErrNotLeader) { // ReadIndex reports each cancellation as a timeout too.
		return replica.ErrNotLeader
	}
	return err
}
