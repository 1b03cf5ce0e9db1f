package multiraft

import (
	"context"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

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
