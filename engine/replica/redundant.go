package replica

import "go.etcd.io/raft/v3/raftpb"

// Raft announces each new commit index with an append without entries, and followers acknowledge it. With small
// batches these are half of all messages. A replica does not send a message that tells its receiver nothing. To Raft
// that is a lost message, so safety does not depend on this file.

// superseded says that a later message tells m's receiver all that m does: an acknowledgement is of everything up to
// its index, and every append carries the commit index.
func superseded(m *raftpb.Message, later []raftpb.Message) bool {
	if !isAck(m) && !isEmptyAppend(m) {
		return false
	}
	for i := range later {
		l := &later[i]
		if l.Type == m.Type && l.To == m.To && l.Term == m.Term && !l.Reject && l.Index >= m.Index {
			return true
		}
	}
	return false
}

func isAck(m *raftpb.Message) bool         { return m.Type == raftpb.MsgAppResp && !m.Reject }
func isEmptyAppend(m *raftpb.Message) bool { return m.Type == raftpb.MsgApp && len(m.Entries) == 0 }

// lastAck is the acknowledgement that a follower has sent last, as long as only empty appends have arrived since.
//
// If that acknowledgement was lost, the leader finds the follower behind when it answers the next heartbeat, and sends
// an empty append. The heartbeat has cleared lastAck by then, so the follower acknowledges again.
type lastAck struct{ to, term, index uint64 }

// received notes a message of a peer.
func (a *lastAck) received(m *raftpb.Message) {
	if !isEmptyAppend(m) {
		*a = lastAck{}
	}
}

// repeats says that m acknowledges nothing new. Otherwise it notes that m is sent.
func (a *lastAck) repeats(m *raftpb.Message) bool {
	if !isAck(m) {
		return false
	}
	if a.to == m.To && a.term == m.Term && a.index >= m.Index {
		return true
	}
	*a = lastAck{m.To, m.Term, m.Index}
	return false
}
