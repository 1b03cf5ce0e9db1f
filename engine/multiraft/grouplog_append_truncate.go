package multiraft

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/shrink"
)

// Append implements replica.Log. The entries extend the log or replace its tail.
func (l *groupLog) Append(entries []raftpb.Entry) {
	lo, end := ids.LogIndex(entries[0].Index), &entries[len(entries)-1]
	l.mu.Lock()
	if lo <= l.last {
		l.dropFrom(lo)
	}
	l.seq++
	seq := l.seq
	if len(l.runs) == cap(l.runs) {
		l.dropped = 0
	}
	l.runs = append(l.runs, entryRun{seq, l.tail.now, entries[:len(entries):len(entries)]})
	l.last, l.lastTerm = ids.LogIndex(end.Index), ids.Term(end.Term)
	l.mu.Unlock()
	l.tail.held += cachedBytes(entries)
	l.tail.add(tailRun{log: l, seq: seq, bytes: uint32(min(chargedBytes(entries), math.MaxUint32))})
}

// dropFrom removes the cached entries with index lo or higher.
func (l *groupLog) dropFrom(lo ids.LogIndex) {
	l.gen++
	l.dropHeadsFrom(lo)
	n := len(l.runs)
	for n > 0 && l.runs[n-1].first() >= lo {
		n--
		l.tail.held -= cachedBytes(l.runs[n].entries)
	}
	clear(l.runs[n:])
	l.runs = l.runs[:n]
	if n > 0 {
		if r := &l.runs[n-1]; r.end() > lo {
			keep := lo - r.first()
			l.tail.held -= cachedBytes(r.entries) - cachedBytes(r.entries[:keep])
			r.entries = r.entries[:keep:keep]
		}
	}
}

// dropRuns removes the cached entries of the n oldest appends. The remaining elements of l.runs are copied when
// the slice next outgrows its capacity, or when they take only a small part of its array.
func (l *groupLog) dropRuns(n int) {
	for i := range n {
		l.tail.held -= cachedBytes(l.runs[i].entries)
	}
	clear(l.runs[:n])
	l.runs = l.runs[n:]
	l.dropped += n
	if len(l.runs) == 0 {
		l.runs, l.dropped = nil, 0
	} else if l.dropped > max(shrink.ReusedMax, 4*len(l.runs)) {
		l.runs, l.dropped = slices.Clone(l.runs), 0
	}
}

// cut records that the group's oldest entries were removed from the WAL. The arguments are the index of the new first
// entry and the term of the entry before it.
func (l *groupLog) cut(first ids.LogIndex, prev ids.Term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.prev = first, prev
	n := 0
	for n < len(l.runs) && l.runs[n].end() <= first {
		n++
	}
	if n > 0 {
		l.dropRuns(n)
	}
}

// Reset implements replica.Log.
func (l *groupLog) Reset(index ids.LogIndex, term ids.Term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = index + 1
	l.prev = term
	l.last = index
	l.lastTerm = term
	l.gen++
	l.dropHeadsFrom(0)
	if n := len(l.runs); n > 0 {
		l.dropRuns(n)
	}
}

// close frees the cached entries of a group that has stopped, and whose records are durable.
func (l *groupLog) close() {
	l.mu.Lock()
	l.dropHeadsFrom(0)
	l.dropRuns(len(l.runs))
	l.mu.Unlock()
	l.closed = true
	l.tail.noteClosed()
}
