package replica

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// If a group has permanently lost a majority of its members, an operator can force recovery from the survivors
// (metadata.NodesLost). This is called renewing the group. The survivors get new ids and become the only members:
//
//	before   members 1, 2, 3    the nodes of 2 and 3 are lost
//	after    member 12          Config.Since = 12
//
// The survivors keep their logs and state. Package multiraft drops messages to their old ids, so members that were
// wrongly declared lost cannot reach them. Membership changes in the log that refer to old ids are ignored.
//
// Every committed entry is stored on a majority of the old members. If any replica of that majority survives, it is one
// of the new members. The new group starts with at most two voters. Every election then needs the votes of all voters,
// so the replica with the most up-to-date log wins.

// RenewedMax is the maximum number of members with which a group restarts after a forced recovery from a lost majority.
const RenewedMax = 2

// Renew restarts the replica under a new id and with the given voters, when an operator forces its group to recover
// from a lost majority. The since argument is the lowest new replica id; all ids from before the recovery are lower.
// The term argument is a term that the group is known to have reached.
func (r *Replica) Renew(id, since ids.ReplicaID, voters []ids.ReplicaID, term ids.Term) error {
	if r.err != nil {
		return r.err
	}
	if r.incoming != nil {
		return fmt.Errorf("%w: group %d is installing a snapshot", ErrOverloaded, r.cfg.Group)
	}
	r.singleVoter, r.electionRetry = singleVoter{}, electionRetry{}
	r.cfg.ID = id
	r.cfg.Since = since
	r.reads.replica = uint64(id)
	r.cfg.Floor, r.agreedTerm = LogEnd{}, 0
	r.reads.requeueAll() // the renewed log may never reach a read index of the lost leader
	m := Members{Voters: voters}
	r.setConf(m.conf(), 0)
	r.store.hard = r.newest
	r.store.advanceTerm(term)
	r.newest = r.store.hard
	r.fail(r.restart())
	r.Wake()
	r.observe()
	return r.err
}

// restart creates a new RawNode from the current log and membership.
func (r *Replica) restart() error {
	r.store.hard, r.store.conf = r.newest, r.conf
	return r.guard(func() (err error) {
		cfg := r.raftConfig()
		cfg.Applied = uint64(r.applied)
		r.node, err = raft.NewRawNode(cfg)
		return err
	})
}

// advanceTerm raises the hard state's term to the given term, so that the next election uses a higher term. It clears
// the vote, because the replica cannot have voted in a term that it did not know of.
func (s *storage) advanceTerm(term ids.Term) {
	if s.hard.Term < uint64(term) {
		s.hard.Term, s.hard.Vote = uint64(term), 0
	}
}

// dropOutdatedChanges removes from cc the changes that refer to replica ids from before the group's last forced
// recovery. It returns true if the caller must skip cc because no change is left to apply.
func (r *Replica) dropOutdatedChanges(cc *raftpb.ConfChangeV2) bool {
	if r.cfg.Since == 0 {
		return false
	}
	cc.Changes = slices.DeleteFunc(cc.Changes, func(c raftpb.ConfChangeSingle) bool {
		return ids.ReplicaID(c.NodeID) < r.cfg.Since
	})
	return len(cc.Changes) == 0 && len(r.conf.VotersOutgoing) == 0
}

// From reports whether every voter's id is at least the given id. Called with Config.Since, it tells whether the
// membership dates from after the group's last forced recovery. The result is always true for the id 0.
func (m *Members) From(since ids.ReplicaID) bool {
	return !slices.ContainsFunc(m.Voters, func(id ids.ReplicaID) bool { return id < since })
}
