package replica

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// Members lists the voters and learners of a Raft group. Outgoing is non-empty during a joint consensus change. Equal
// memberships encode to equal JSON.
type Members struct {
	Voters       []ids.ReplicaID `json:"voters"`
	Learners     []ids.ReplicaID `json:"learners,omitempty"`
	Outgoing     []ids.ReplicaID `json:"outgoing,omitempty"`
	LearnersNext []ids.ReplicaID `json:"learners_next,omitempty"`
	AutoLeave    bool            `json:"auto_leave,omitempty"`
	// At is the index of the entry that produced this membership, or 0 for the group's initial membership.
	At ids.LogIndex `json:"at,omitempty"`
}

// Members returns the membership as of the applied index.
func (r *Replica) Members() Members { return membersOf(&r.conf, r.store.confAt) }

// MembersAt returns the index of the entry that produced the current membership. It equals Members().At.
func (r *Replica) MembersAt() ids.LogIndex { return r.store.confAt }

func membersOf(c *raftpb.ConfState, at ids.LogIndex) Members {
	return Members{
		Voters: toReplicaIDs(c.Voters), Learners: toReplicaIDs(c.Learners), Outgoing: toReplicaIDs(c.VotersOutgoing),
		LearnersNext: toReplicaIDs(c.LearnersNext), AutoLeave: c.AutoLeave, At: at,
	}
}

func (m *Members) conf() raftpb.ConfState {
	return raftpb.ConfState{
		Voters: toRaftIDs(m.Voters), Learners: toRaftIDs(m.Learners), VotersOutgoing: toRaftIDs(m.Outgoing),
		LearnersNext: toRaftIDs(m.LearnersNext), AutoLeave: m.AutoLeave,
	}
}

func toReplicaIDs(list []uint64) []ids.ReplicaID {
	if len(list) == 0 {
		return nil
	}
	out := make([]ids.ReplicaID, len(list))
	for i, id := range list {
		out[i] = ids.ReplicaID(id)
	}
	return out
}

// Pack prepends the membership to a state machine's state, so that both are stored together. The group's initial
// membership is encoded with length 0.
//
//	length of the membership (4 bytes, little-endian), membership (JSON), state
//
// The membership may come from a later log entry than the state does. This is safe because that later entry and all
// entries before it are committed.
func (m *Members) Pack(state []byte) []byte {
	var conf []byte
	if m.At != 0 {
		var err error
		if conf, err = json.Marshal(m); err != nil {
			panic(fmt.Sprintf("BUG: encode membership %+v: %v", m, err))
		}
	}
	out := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(conf)+len(state)), uint32(len(conf)))
	return append(append(out, conf...), state...)
}

// UnpackMembers decodes the output of Pack into the membership and the state. For the group's initial membership it
// returns a nil *Members. Both results are nil if b is empty. The returned state shares memory with b.
func UnpackMembers(b []byte) (*Members, []byte, error) {
	if len(b) == 0 {
		return nil, nil, nil
	}
	if len(b) < 4 || uint64(binary.LittleEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, fmt.Errorf("cannot decode the membership: the input is truncated after %d bytes", len(b))
	}
	n := binary.LittleEndian.Uint32(b)
	conf, state := b[4:4+n], b[4+n:]
	if n == 0 {
		return nil, state, nil
	}
	m := new(Members)
	if err := json.Unmarshal(conf, m); err != nil {
		return nil, nil, fmt.Errorf("cannot decode the membership: %w", err)
	}
	return m, state, nil
}

// ChangeMembers proposes a membership change. The change has taken effect once Members returns the new membership. Only
// the leader accepts changes, one at a time: Raft replaces a second, concurrent change with an empty entry. If this
// replica is the group's only member, the call first triggers a new election. ChangeMembers returns ErrNotLeader until
// the replica has won it, so the caller must retry. See section 4.3 of the Raft thesis (joint consensus).
func (r *Replica) ChangeMembers(cc raftpb.ConfChangeV2) error {
	if r.err != nil {
		return r.err
	}
	if r.singleVoter.on {
		r.leaveSingleVoter()
	}
	r.singleVoter.never = true
	r.Wake()
	r.observe()
	if !r.leading() || r.transferring {
		return r.notLeader()
	}
	r.dropLease()
	var refused error
	r.fail(r.guard(func() error { refused = r.node.ProposeConfChange(cc); return nil }))
	if err := cmp.Or(r.err, refused); err != nil {
		return fmt.Errorf("group %d: cannot propose the membership change: %w", r.cfg.Group, err)
	}
	return nil
}

func (r *Replica) applyConf(e *raftpb.Entry) error {
	var cc raftpb.ConfChangeV2
	var err error
	if e.Type == raftpb.EntryConfChangeV2 {
		err = cc.Unmarshal(e.Data)
	} else {
		var one raftpb.ConfChange
		err = one.Unmarshal(e.Data)
		cc = one.AsV2()
	}
	if err != nil {
		return fmt.Errorf("%w: group %d: cannot decode the membership change at index %d: %w", ErrDamaged, r.cfg.Group,
			e.Index, err)
	}
	if idxOf(e) <= r.store.confAt {
		return nil // the membership already includes this change; see snapshotsend.go
	}
	if r.dropOutdatedChanges(&cc) {
		return nil
	}
	if mutant.LearnerVotes.On() {
		for i := range cc.Changes {
			if cc.Changes[i].Type == raftpb.ConfChangeAddLearnerNode {
				cc.Changes[i].Type = raftpb.ConfChangeAddNode
			}
		}
	}
	r.setConf(*r.node.ApplyConfChange(cc), idxOf(e))
	return nil
}

// flushBefore writes the commit index to the log before the membership change at the given index. A leader proposes a
// change only after it has applied the previous change, and sends a commit index that covers the previous change. A
// replica must not store the new change without recording that the previous change is committed. Otherwise it would
// restart with the membership from before both changes. A majority of that old membership could then elect the replica
// without intersecting a majority of the newest membership.
func (r *Replica) flushBefore(index uint64, out *Output) {
	state := r.newest
	state.Commit = min(state.Commit, index-1)
	if state.Commit > r.saved.Commit {
		r.save(state, out)
	}
}
