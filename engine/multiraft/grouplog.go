package multiraft

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/iosched"
	"dyno/wal"
)

// groupLog gives access to one group's log entries. The newest entries are cached in memory, as one slice (a run) per
// append. Older entries are read from the WAL, and the oldest entries from the Cold store.
//
//	Cold.First      first             front of runs        last
//	|---- Cold ------|---- log (wal) ----|------ runs -------|
//	                 |<--------- also in the log ------------>|
//
// The methods Append, evict and cut run only on the worker, so the worker reads without the lock. Other goroutines take
// the read lock. The lock is never held while reading from the log or from the Cold store. Entries that have been
// returned are never modified: a truncation shortens slices without writing to them.
type groupLog struct {
	stream uint64
	log    *logReader
	cold   Cold // may be nil
	tail   *tailCache
	opened replica.HardState

	mu       sync.RWMutex // held by the worker to write, and by other goroutines to read
	first    ids.LogIndex // index of the group's oldest entry in the WAL
	prev     ids.Term     // term of the entry at index first-1
	last     ids.LogIndex
	lastTerm ids.Term
	runs     []entryRun // cached entries, ascending and without gaps, up to the log's last entry
	seq      uint64
	gen      uint64 // incremented whenever the log's tail is replaced or dropped

	// Only the worker uses these fields.
	headBytes int         // see Spec.HeadBytes
	heads     []entryHead // ascending and without gaps, up to the front of runs
	dropped   int         // the elements of its array that precede runs
	applied   ids.LogIndex
	leads     bool
	closed    bool
}

// entryRun holds the cached entries of one append.
type entryRun struct {
	seq     uint64
	at      time.Duration  // the value of tailCache.now at the append
	entries []raftpb.Entry // shared with Raft
}

func (r *entryRun) first() ids.LogIndex { return ids.LogIndex(r.entries[0].Index) }
func (r *entryRun) end() ids.LogIndex   { return r.first() + ids.LogIndex(len(r.entries)) }

func openGroupLog(group ids.GroupID, log *logReader, cold Cold, t *tailCache) *groupLog {
	l := &groupLog{stream: uint64(group), log: log, cold: cold, tail: t, first: 1}
	if info, ok := log.Info(l.stream); ok {
		l.first, l.prev = max(1, ids.LogIndex(info.First)), ids.Term(info.PrevTerm)
		l.last, l.lastTerm = ids.LogIndex(info.Last), ids.Term(info.LastTerm)
		l.opened = replica.HardState{
			Term: ids.Term(info.State.Term), Vote: ids.ReplicaID(info.State.Vote),
			Commit: ids.LogIndex(info.State.Commit),
		}
	}
	return l
}

// State implements replica.Log.
func (l *groupLog) State() replica.HardState { return l.opened }

// First implements replica.Log.
func (l *groupLog) First() ids.LogIndex { return l.oldest(l.first) }

func (l *groupLog) oldest(first ids.LogIndex) ids.LogIndex {
	if l.cold != nil {
		if f := l.cold.First(); f != 0 {
			return min(f, first)
		}
	}
	return first
}

// Last implements replica.Log.
func (l *groupLog) Last() ids.LogIndex { return l.last }

// bounds returns the same indexes as First and Last, but may be called from any goroutine.
func (l *groupLog) bounds() (first, last ids.LogIndex) {
	l.mu.RLock()
	first, last = l.first, l.last
	l.mu.RUnlock()
	return l.oldest(first), last
}

// end returns the index after the newest entry. It may be called from any goroutine.
func (l *groupLog) end() ids.LogIndex {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last + 1
}

// Term implements replica.Log.
func (l *groupLog) Term(i ids.LogIndex) (ids.Term, error) {
	switch {
	case i > l.last:
		return 0, replica.ErrUnavailable
	case i == l.last:
		return l.lastTerm, nil
	case i+1 == l.first:
		return l.prev, nil
	case i+1 < l.First():
		return 0, replica.ErrCompacted
	case i < l.first:
		term, err := l.cold.Term(i)
		return term, l.wrap("read the offloaded term", i, err)
	}
	if k := l.find(i); k >= 0 {
		r := &l.runs[k]
		return ids.Term(r.entries[i-r.first()].Term), nil
	}
	term, err := l.log.Term(l.stream, uint64(i))
	return ids.Term(term), l.wrap("read term", i, err)
}

// find returns the index of the element of l.runs that caches entry i, or -1 if the entry is not cached. The index i
// must not exceed l.last.
func (l *groupLog) find(i ids.LogIndex) int {
	if len(l.runs) == 0 || i < l.runs[0].first() {
		return -1
	}
	return sort.Search(len(l.runs), func(k int) bool { return l.runs[k].end() > i })
}

// Entries implements replica.Log.
func (l *groupLog) Entries(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error) {
	if lo > l.last || hi > l.last+1 {
		return nil, replica.ErrUnavailable
	}
	if lo < l.First() { // the cache can still hold entries below l.First()
		return nil, replica.ErrCompacted
	}
	if k := l.find(lo); k >= 0 {
		return l.cached(k, lo, hi, bytesMax), nil
	}
	return l.storedEntries(iosched.Commit, lo, hi, l.first, l.front(), bytesMax)
}

// storedEntries is like readStored but returns Raft entries. It may be called from any goroutine.
func (l *groupLog) storedEntries(
	c iosched.Class, lo, hi, first, front ids.LogIndex, bytesMax int64,
) ([]raftpb.Entry, error) {
	records, err := l.readStored(c, lo, hi, first, front, bytesMax, nil)
	if err != nil {
		return nil, err
	}
	return raftEntries(records), nil
}

func raftEntries(records []wal.Record) []raftpb.Entry {
	entries := make([]raftpb.Entry, len(records))
	for i := range records {
		rec := &records[i]
		entries[i] = raftpb.Entry{Type: raftpb.EntryType(rec.Type), Index: rec.Index, Term: rec.Term, Data: rec.Data}
	}
	return entries
}

// InMemory implements replica.Log.
func (l *groupLog) InMemory(i ids.LogIndex) bool { return i >= l.front() }

// front returns the first index that is cached in memory, or last+1 if the cache is empty.
func (l *groupLog) front() ids.LogIndex {
	if len(l.runs) == 0 {
		return l.last + 1
	}
	return l.runs[0].first()
}

// cached returns a prefix of the entries [lo, hi) from memory. If l.runs[k] contains the whole range, the result is a
// subslice and needs no allocation. Otherwise the entries are copied from several elements of l.runs.
func (l *groupLog) cached(k int, lo, hi ids.LogIndex, bytesMax int64) []raftpb.Entry {
	hi = l.fitting(k, lo, hi, bytesMax)
	r := &l.runs[k]
	part := r.entries[lo-r.first() : min(hi, r.end())-r.first()]
	if hi <= r.end() {
		return slices.Clip(part)
	}
	out := make([]raftpb.Entry, 0, hi-lo)
	for out = append(out, part...); ids.LogIndex(len(out)) < hi-lo; {
		k++
		r := &l.runs[k]
		out = append(out, r.entries[:min(hi, r.end())-r.first()]...)
	}
	return out
}

// fitting lowers hi so that the cached entries [lo, hi) have at most bytesMax bytes, or are a single entry. It visits
// only these entries, because a follower that lags asks for all that it lacks with each message.
func (l *groupLog) fitting(k int, lo, hi ids.LogIndex, bytesMax int64) ids.LogIndex {
	for i := lo; i < hi; k++ {
		r := &l.runs[k]
		for first, end := r.first(), min(hi, r.end()); i < end; i++ {
			bytesMax -= int64(len(r.entries[i-first].Data))
			if bytesMax < 0 {
				return max(i, lo+1)
			}
		}
	}
	return hi
}

// readStored reads the records [lo, hi) from the WAL or from the Cold store. It stops before the first entry that is
// cached in memory. The front argument is the index of that entry. See logReader.read for c and alloc.
func (l *groupLog) readStored(
	c iosched.Class, lo, hi, first, front ids.LogIndex, bytesMax int64, alloc func(int) []byte,
) ([]wal.Record, error) {
	hi = min(hi, front)
	if lo >= first {
		records, err := l.log.read(c, l.stream, uint64(lo), uint64(hi), bytesMax, alloc)
		return records, l.wrap("read entries", lo, err)
	}
	if l.cold == nil {
		return nil, replica.ErrCompacted
	}
	records, err := l.cold.Entries(lo, min(hi, first), bytesMax)
	return records, l.wrap("read offloaded entries", lo, err)
}

func (l *groupLog) wrap(op string, i ids.LogIndex, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, wal.ErrCompacted), errors.Is(err, replica.ErrCompacted):
		return replica.ErrCompacted
	}
	return fmt.Errorf("cannot %s of group %d at index %d: %w", op, l.stream, i, err)
}

const (
	// plainEntryBytes is about the memory of a raftpb.Entry.
	plainEntryBytes = 56
	// furtherEntryBytes is the memory of a cached entry beside its data: the raftpb.Entry, and the headers of the
	// request or message, which stay in the read buffer with the data.
	furtherEntryBytes = plainEntryBytes + 48
	// entryBytes applies to the first entry of an append. It includes the entryRun and the tailRun, and the unused
	// capacity of their slices.
	entryBytes = furtherEntryBytes + 112
)

// cachedBytes returns the memory of the entries of one append.
func cachedBytes(entries []raftpb.Entry) int64 {
	bytes := int64(entryBytes - furtherEntryBytes)
	for i := range entries {
		bytes += furtherEntryBytes + int64(len(entries[i].Data))
	}
	return bytes
}

// chargedBytes returns what the entries of one append count against the size of the cache. Most of the overhead of
// large entries is free, so that a cache holds about its size in data. The memory exceeds the size by at most a
// seventh.
func chargedBytes(entries []raftpb.Entry) int64 {
	memory := cachedBytes(entries)
	plain := memory - (entryBytes - furtherEntryBytes) - int64(len(entries))*(furtherEntryBytes-plainEntryBytes)
	return max(plain, memory-memory/8)
}

// evict drops the cached entries of the append with the sequence number seq, and of all earlier appends.
func (l *groupLog) evict(seq uint64) {
	l.mu.Lock()
	for len(l.runs) > 0 && l.runs[0].seq <= seq {
		l.keepHeads(&l.runs[0])
		l.dropRuns(1)
	}
	l.mu.Unlock()
}

// read returns a prefix of the entries [lo, hi). It may be called from any goroutine. Entry hi-1 must be applied, so
// that none of the returned entries is ever replaced. The scheduler counts a read without alloc as compaction.
func (l *groupLog) read(lo, hi ids.LogIndex, bytesMax int64, alloc func(int) []byte) ([]replica.Entry, error) {
	l.mu.RLock()
	first, front := l.first, l.front()
	var cached []raftpb.Entry
	if lo >= front {
		cached = l.cached(l.find(lo), lo, hi, bytesMax)
	}
	l.mu.RUnlock()
	if lo < l.oldest(first) {
		return nil, replica.ErrCompacted
	}
	if cached != nil {
		out := make([]replica.Entry, len(cached))
		for i := range cached {
			e := &cached[i]
			out[i] = entry(uint8(e.Type), e.Index, e.Term, e.Data)
		}
		return out, nil
	}
	records, err := l.readStored(iosched.Compaction, lo, hi, first, front, bytesMax, alloc)
	if err != nil {
		return nil, err
	}
	out := make([]replica.Entry, len(records))
	for i := range records {
		rec := &records[i]
		out[i] = entry(rec.Type, rec.Index, rec.Term, rec.Data)
	}
	return out, nil
}

// entry builds a replica.Entry. It omits the data of Raft's internal entries, as the replica does for
// StateMachine.Apply.
func entry(kind uint8, index, term uint64, data []byte) replica.Entry {
	if kind != uint8(raftpb.EntryNormal) {
		data = nil
	}
	return replica.Entry{Index: ids.LogIndex(index), Term: ids.Term(term), Data: data}
}
