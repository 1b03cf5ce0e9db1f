package hosting

import (
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Append implements kafka.Partition. If too few replicas are in sync, it rejects the batch without appending anything.
func (r *Replica) Append(a *partition.Append) error {
	if mutant.AppendAllocate.On() {
		mutant.Waste()
	}
	if IsInternal(r.Name) {
		return fmt.Errorf("%w: only coordinators may write to %s", kafka.ErrInvalidTopic, r.Name)
	}
	if err := r.Refusal(a.Wait); err != nil {
		return err
	}
	if a.Wait == replica.WaitCommit {
		if least := r.Settings().MinInsyncReplicas; least > ids.Majority(len(r.Group.Members().Voters)) {
			a.Copies = least
		}
		a.Shown = r.sites.Load().Min > 1
	}
	r.proposeKeep()
	var err error
	if r.Interceptor != nil {
		err = r.Interceptor.Append(a)
	} else {
		err = r.Group.Propose(a.Bind())
	}
	if errors.Is(err, multiraft.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", partition.ErrBatchTooLarge, err)
	}
	return err
}

// Refusal returns the error with which a leader rejects records because of its followers, or nil. The status asks it
// too. On a follower it returns nil, because a follower answers with a not-leader error instead.
func (r *Replica) Refusal(wait replica.Wait) error {
	if err := r.checkSites(); err != nil {
		return err
	}
	if draining := r.manager.draining.Load(); draining != nil && r.dependsOn(draining.all) {
		return errMajorityDraining
	}
	if least := r.Settings().MinInsyncReplicas; wait == replica.WaitCommit && least > r.inSyncCount() && r.leads() {
		return fmt.Errorf("%w: %d replicas are in sync, but min.insync.replicas is %d",
			partition.ErrNotEnoughReplicas, r.inSyncCount(), least)
	}
	return nil
}

func (r *Replica) leads() bool { return r.Group.Role().State == replica.Leader }
