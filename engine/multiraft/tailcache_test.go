package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestScaleTail(t *testing.T) {
	w := &worker{tail: tailCache{max: 100 * chargeOf(0)}}
	m, index := &Manager{workers: []*worker{w}}, uint64(0)
	l := openGroupLog(1, newLogReader(NewMemoryLog()), nil, &w.tail)
	for _, percent := range []int64{100, 25, 100} {
		m.ScaleTail(percent)
		for range 200 {
			index++
			l.Append([]raftpb.Entry{{Index: index, Term: 1}})
		}
		if w.tail.bytes() != percent*chargeOf(0) {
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

// chargeOf returns what an append of one entry with the given data counts against the cache.
func chargeOf(dataBytes int) int64 {
	return chargedBytes([]raftpb.Entry{{Data: make([]byte, dataBytes)}})
}

func TestMemoryStaysNearTheSizeOfTheCache(t *testing.T) {
	for _, dataBytes := range []int{0, 70, 1000, 20_000} {
		cache := &tailCache{max: 1 << 20}
		l := openGroupLog(1, newLogReader(NewMemoryLog()), nil, cache)
		for i := range uint64(10_000) {
			l.Append([]raftpb.Entry{{Index: i + 1, Term: 1, Data: make([]byte, dataBytes)}})
		}
		if cache.held > cache.max*8/7 || cache.held < cache.max*9/10 {
			t.Errorf("entries of %d bytes take %d bytes in a cache of %d", dataBytes, cache.held, cache.max)
		}
	}
}
