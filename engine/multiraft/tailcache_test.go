package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestScaleTail(t *testing.T) {
	w := &worker{tail: tailCache{max: 100 * entryBytes}}
	m, index := &Manager{workers: []*worker{w}}, uint64(0)
	l := openGroupLog(1, newLogReader(NewMemoryLog()), nil, &w.tail)
	for _, percent := range []int64{100, 25, 100} {
		m.ScaleTail(percent)
		for range 200 {
			index++
			l.Append([]raftpb.Entry{{Index: index, Term: 1}})
		}
		if w.tail.bytes() != percent*entryBytes {
			t.Errorf("at %d %%, the cache holds %d of %d bytes", percent, w.tail.bytes(), w.tail.max)
		}
	}
}

func TestClosedLogsLeaveTheCache(t *testing.T) {
	cache, reader := &tailCache{max: 1 << 30}, newLogReader(NewMemoryLog())
	const kept = 10 * runsPerClosed
	appendEach(openGroupLog(1, reader, nil, cache), 1, kept, 1, raftpb.EntryNormal)
	held := cache.held
	for range 1000 {
		l := openGroupLog(2, reader, nil, cache)
		appendEach(l, 1, 1, 1, raftpb.EntryNormal)
		appendEach(l, 1, 1, 2, raftpb.EntryNormal) // replaces the entry
		l.close()
	}
	if runs := len(cache.followed.runs); cache.held != held || runs > kept+kept/10 {
		t.Errorf("the cache has %d bytes in %d runs, want %d bytes in about %d runs", cache.held, runs, held, kept)
	}
}
