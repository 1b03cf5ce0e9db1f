package replica

import "go.etcd.io/raft/v3/raftpb"

// Raft announces each new commit index with an empty append, which followers acknowledge. With small batches, these
// appends and their acknowledgements are half of all messages. A replica therefore drops messages that carry no new
// information. To Raft this looks like message loss, so safety does not depend on this file.

// superseded reports whether a later message to the same receiver makes m redundant. An acknowledgement covers all
// entries up to its index, and every append carries the commit index.
func superseded(m *raftpb.Message, later []raftpb.Message) bool {
	if !isAck(m) && !isEmptyAppend(m) {
		return false
	}
	for i := range later {
		l := &later[i]
		sameKind := l.Type == m.Type && l.To == m.To && l.Term == m.Term
		if sameKind && !l.Reject && l.Index >= m.Index {
			return true
		}
	}
	return false
}

func isAck(m *raftpb.Message) bool         { return m.Type == raftpb.MsgAppResp && !m.Reject }
func isEmptyAppend(m *raftpb.Message) bool { return m.Type == raftpb.MsgApp && len(m.Entries) == 0 }

// lastAck is the last append acknowledgement that a follower sent. Receiving any message except an empty append resets
// it.
//
// If the acknowledgement was lost, the follower appears to be behind. Its next heartbeat response then makes the leader
// send it an empty append. The heartbeat has cleared lastAck by then, so the follower acknowledges again.
type lastAck struct{ to, term, index uint64 }

// received resets the record of the last acknowledgement sent, unless the incoming message m is an empty append.
func (a *lastAck) received(m *raftpb.Message) {
	if !isEmptyAppend(m) {
		*a = lastAck{}
	}
}

// repeats reports whether m is an acknowledgement that adds nothing to the last acknowledgement sent. If m acknowledges
// new entries or has a new term or receiver, repeats records m as the last acknowledgement.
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
