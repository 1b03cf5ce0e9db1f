package leadership

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

const (
	// responsiveTicks is how long a replica may be silent and still be chosen as the next leader: three heartbeats.
	responsiveTicks = 15
	// evenLag is the lag that does not count against a follower. Under load, the same follower is usually a little
	// ahead, and would otherwise receive all leaderships.
	evenLag = 8
	// transfersMax limits the transfers that one call of transferAll starts. The next call handles the remaining
	// groups.
	transfersMax = 1024
	// fenceSelfTimeout bounds a node's attempt to fence itself. It is short because the attempt cannot succeed if all
	// nodes stop at once and the metadata group loses its majority.
	fenceSelfTimeout = time.Second
)

func isResponsiveVoter(m replica.Progress) bool { return !m.Learner && m.Silent <= responsiveTicks }

// mayLead reports whether a replica is a voter that answers and has nearly caught up.
func (v *groupView) mayLead(id ids.ReplicaID) bool {
	return slices.ContainsFunc(v.Members, func(m replica.Progress) bool {
		return m.ID == id && isResponsiveVoter(m) && m.Match+CaughtUpLag >= v.Commit
	})
}

// transferTarget returns the most up-to-date follower that passes both mayLead and the eligible callback. It returns
// 0 if there is none. The boolean result is true if eligible followers exist, but all of them must catch up first.
// Followers that lack at most evenLag committed entries are equally good, and take turns.
func transferTarget(
	self ids.ReplicaID, lead multiraft.Lead, turn int, eligible func(ids.ReplicaID) bool,
) (to ids.ReplicaID, wait bool) {
	best, equals := ids.LogIndex(0), []ids.ReplicaID(nil)
	for _, m := range lead.Members {
		switch match := min(m.Match+evenLag, lead.Commit); {
		case m.ID == self || !isResponsiveVoter(m) || !eligible(m.ID):
		case m.Match+CaughtUpLag < lead.Commit:
			wait = true
		case equals == nil || match > best:
			best, equals = match, []ids.ReplicaID{m.ID}
		case match == best:
			equals = append(equals, m.ID)
		}
	}
	if equals == nil {
		return 0, wait
	}
	return equals[turn%len(equals)], false
}

// transferAll starts a leadership transfer for each group that this node leads. It returns the number of groups in
// which a transfer has started or must wait for a follower to catch up.
func transferAll(ctx context.Context, cfg *Config) (pending int, err error) {
	type transfer struct {
		group *multiraft.Group
		to    ids.ReplicaID // the next leader; 0 if no follower has caught up yet
	}
	transfers := make(chan transfer, transfersMax) // the Raft workers send on it; never closed
	var turns atomic.Int64
	err = cfg.Raft.Led(ctx, func(g *multiraft.Group, lead multiraft.Lead) {
		turn := int(turns.Add(1))
		to, wait := transferTarget(g.Replica(), lead, turn, func(id ids.ReplicaID) bool {
			return cfg.Health.Of(g.NodeOf(id)).Fit()
		})
		if to == 0 {
			to, wait = transferTarget(g.Replica(), lead, turn, func(id ids.ReplicaID) bool {
				return cfg.Health.Of(g.NodeOf(id)).MayLead()
			})
		}
		if to == 0 && !wait {
			return
		}
		select {
		case transfers <- transfer{g, to}:
		default:
		}
	})
	if err != nil {
		return 0, err
	}
	for len(transfers) > 0 {
		if t := <-transfers; t.to == 0 {
			pending++
		} else if err := t.group.Transfer(t.to); err == nil || errors.Is(err, replica.ErrNotLeader) {
			pending++
		}
	}
	return pending, nil
}

// fenceSelf marks this node as draining if draining is true, and as fenced otherwise. The change argument is either
// Store.Change or Store.ChangeNoWait.
func fenceSelf(
	ctx context.Context, cfg *Config, draining bool,
	change func(context.Context, metadata.Record) (metadata.Result, error),
) error {
	ctx, cancel := context.WithTimeout(ctx, fenceSelfTimeout)
	defer cancel()
	b, ok := cfg.Meta.Image().Broker(cfg.Meta.Node)
	if !ok {
		return metadata.ErrUnknownBroker
	}
	_, err := change(ctx, &metadata.FenceBroker{Node: b.Node, Incarnation: b.Incarnation, Drain: draining})
	return err
}
