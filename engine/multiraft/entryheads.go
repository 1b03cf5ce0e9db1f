package multiraft

import (
	"bytes"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Producers can have more bytes in flight than the tail cache holds. If the worker read evicted entries from the disk
// in order to apply them, all its groups would wait, and could miss their heartbeats. A groupLog therefore keeps the
// first Spec.HeadBytes of each entry that is evicted before it is applied. Only the state machine gets these heads.
// They have their own limit, so a group without a majority cannot pin memory. The worker owns all state in this file.

// entryHead is an entry with shortened data.
type entryHead struct {
	raftpb.Entry
	seq     uint64 // of the entry's append
	omitted int64  // bytes
}

const (
	// entryHeadBytes is the memory overhead of one entryHead, in addition to its data.
	entryHeadBytes = plainEntryBytes + 16
	// tailRunBytes is the memory of one element of a runQueue.
	tailRunBytes = 24
)

func (h *entryHead) bytes() int64 { return entryHeadBytes + int64(len(h.Data)) }

var _ replica.HeadCache = (*groupLog)(nil)

// keepHeads saves the heads of the unapplied entries of a run that is about to be evicted.
func (l *groupLog) keepHeads(r *entryRun) {
	if l.headBytes == 0 || r.end() <= l.applied+1 {
		return
	}
	for _, e := range r.entries[max(r.first(), l.applied+1)-r.first():] {
		size := len(e.Data)
		if e.Type == raftpb.EntryNormal {
			e.Data = e.Data[:min(size, l.headBytes)]
		}
		e.Data = bytes.Clone(e.Data) // the original would keep a whole read buffer alive
		l.heads = append(l.heads, entryHead{e, r.seq, int64(size - len(e.Data))})
		l.tail.headBytes += l.heads[len(l.heads)-1].bytes()
	}
	l.tail.heads.push(tailRun{log: l, seq: r.seq, bytes: tailRunBytes})
}

// limitHeads drops the oldest heads until the rest fit. Heads that were applied take no room, so busy groups do not
// displace the heads of a group that commits slowly.
func (t *tailCache) limitHeads(bytesMax int64) {
	for t.heads.bytes > 0 {
		old := t.heads.oldest()
		covered := func(h *entryHead) bool { return h.seq <= old.seq }
		if len(old.log.heads) > 0 && covered(&old.log.heads[0]) && t.headBytes+t.heads.bytes <= bytesMax {
			return
		}
		t.heads.pop().log.dropHeads(covered)
	}
}

// Heads implements replica.HeadCache.
func (l *groupLog) Heads(lo, hi ids.LogIndex) (entries []raftpb.Entry, omitted int64) {
	from, to := l.headsBefore(lo), l.headsBefore(hi)
	if from == to || l.heads[from].Index != uint64(lo) {
		return nil, 0
	}
	entries = make([]raftpb.Entry, min(to-from, headsPerApply))
	for i := range entries {
		h := &l.heads[from+i]
		entries[i], omitted = h.Entry, omitted+h.omitted
	}
	return entries, omitted
}

// headsPerApply limits the number of heads that the state machine gets at once.
const headsPerApply = 4096

// headsBefore returns the number of heads whose index is below i.
func (l *groupLog) headsBefore(i ids.LogIndex) int {
	if len(l.heads) == 0 || uint64(i) < l.heads[0].Index {
		return 0
	}
	return int(min(uint64(len(l.heads)), uint64(i)-l.heads[0].Index))
}

// observe tells the cache how far the group has applied its log, and whether this replica leads.
func (l *groupLog) observe(applied ids.LogIndex, leads bool) {
	l.applied, l.leads = applied, leads
	l.dropHeads(func(h *entryHead) bool { return h.Index <= uint64(applied) })
}

// dropHeads removes the oldest heads as long as they are obsolete.
func (l *groupLog) dropHeads(obsolete func(*entryHead) bool) {
	for len(l.heads) > 0 && obsolete(&l.heads[0]) {
		l.tail.headBytes -= l.heads[0].bytes()
		l.heads[0], l.heads = entryHead{}, l.heads[1:]
	}
	if len(l.heads) == 0 {
		l.heads = nil
	}
}

// dropHeadsFrom removes the heads with the given index or a higher one.
func (l *groupLog) dropHeadsFrom(index ids.LogIndex) {
	n := l.headsBefore(index)
	for i := n; i < len(l.heads); i++ {
		l.tail.headBytes -= l.heads[i].bytes()
	}
	l.heads = slices.Delete(l.heads, n, len(l.heads))
	if n == 0 {
		l.heads = nil
	}
}
