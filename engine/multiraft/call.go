package multiraft

import (
	"context"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Call runs f on the group's worker and waits for it to return. Use it to access state that only the worker may touch,
// such as a state machine's snapshot. f must not block. Call fails with ErrStopped after Close. It fails with
// ErrTimeout if ctx ends first, in which case f may still run.
func (g *Group) Call(ctx context.Context, f func()) error {
	ran := make(chan struct{})
	if !g.w.box.call(func() { f(); close(ran) }) {
		return replica.ErrStopped
	}
	select {
	case <-ran:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the worker of group %d did not complete the call: %w", replica.ErrTimeout, g.spec.Group,
			context.Cause(ctx))
	}
}

// ask runs f on the group's worker, makes the worker process the replica's output, and returns f's result. It fails
// with ErrStopped after Close.
func (g *Group) ask(f func() error) error {
	result := make(chan error, 1)
	ok := g.w.box.call(func() {
		result <- f()
		g.w.touch(g)
	})
	if !ok {
		return replica.ErrStopped
	}
	return <-result
}

// Lead describes a group as its leader sees it at one point in time, including the progress of each member.
type Lead struct {
	Term    ids.Term
	Commit  ids.LogIndex
	Members []replica.Progress // replication progress of each member, in no particular order
}

// Led calls f for each group that this node leads, on the group's worker. Lead.Members is reused after f returns. f
// must not block and may run on several goroutines concurrently. Led returns when all workers have finished. It returns
// the same errors as Group.Call.
func (m *Manager) Led(ctx context.Context, f func(*Group, Lead)) error {
	finished := make(chan struct{}, len(m.workers))
	asked := 0
	for _, w := range m.workers {
		visit := func() {
			var scratch []replica.Progress
			for _, g := range w.groups {
				role := g.role.Load() // check the role first, because most groups have their leader on another node
				if role.State != replica.Leader {
					continue
				}
				if scratch = g.rep.Progress(scratch[:0]); len(scratch) > 0 {
					f(g, Lead{role.Term, ids.LogIndex(g.commit.Load()), scratch})
				}
			}
			finished <- struct{}{}
		}
		if !w.box.call(visit) {
			return replica.ErrStopped
		}
		asked++
	}
	for range asked {
		select {
		case <-finished:
		case <-ctx.Done():
			return fmt.Errorf("%w: cannot list the groups that node %d leads: %w", replica.ErrTimeout, m.cfg.Node,
				context.Cause(ctx))
		}
	}
	return nil
}

// Lead returns the leader's state, including each member's progress. The result has no members if this replica is not
// the leader. Unlike Manager.Led, Lead waits only for the group's own worker. It returns the same errors as Call.
func (g *Group) Lead(ctx context.Context) (Lead, error) {
	var lead Lead
	err := g.Call(ctx, func() {
		if role := g.role.Load(); role.State == replica.Leader {
			lead = Lead{role.Term, ids.LogIndex(g.commit.Load()), g.rep.Progress(nil)}
		}
	})
	if err != nil {
		return Lead{}, err // the worker may still write to the lead variable
	}
	return lead, nil
}
