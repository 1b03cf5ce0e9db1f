package multiraft

import (
	"runtime"
	"testing"
	"testing/synctest"
	"weak"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/engine/transport"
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

// quietEntriesCached gives a group one small entry from each read buffer, whose other bytes go elsewhere. It returns
// how many of the entries the cache holds after the last of them, and after as many buffers without an entry.
func quietEntriesCached(t *testing.T) (atEnd, later int) {
	const buffers, cacheBytes = 200, 8 << 20
	synctest.Test(t, func(t *testing.T) {
		m := single(t, NewMemoryLog(), func(c *Config) { c.Workers, c.TailBytes = 2, cacheBytes })
		quiet, bufferBytes := open(t, m, 1, replicatest.NewMachine()), int(windowBytes(cacheBytes)/12)
		for range buffers {
			m.NoteReadBuffer(bufferBytes)
			want(t, propose(t, quiet, "x", replica.WaitCommit), nil)
		}
		synctest.Wait()
		atEnd = len(quiet.log.runs)
		for range buffers {
			m.NoteReadBuffer(bufferBytes)
		}
		synctest.Wait()
		later = len(quiet.log.runs)
		m.Close()
	})
	return atEnd, later
}

// Small entries keep at most a window of read buffers alive, also if their worker has no more work.
func TestCacheKeepsFewReadBuffers(t *testing.T) {
	if atEnd, later := quietEntriesCached(t); atEnd != 13 || later != 0 {
		t.Errorf("the cache holds %d entries and later %d, want 13 and 0", atEnd, later)
	}
}

// The entries of a follower leave the cache after a window of other messages, which may have shared their buffers.
func TestFollowerKeepsFewReadBuffers(t *testing.T) {
	const cacheBytes = 64 << 20
	onFlowCluster(t, 8<<20, cacheBytes, func(t *testing.T, c *cluster) {
		c.burst()
		follower := c.nodes[1].m
		before := follower.CachedBytes()
		stray := raftpb.Message{Entries: []raftpb.Entry{{Data: make([]byte, 1<<20)}}}
		for range 2 * cacheBytes >> 20 {
			handler{follower}.Receive(c.nodes[0].id, []transport.Envelope{{Group: flowGroups + 1, Message: stray}})
		}
		synctest.Wait()
		if after := follower.CachedBytes(); before < flowEntries*flowEntryBytes || after >= flowEntryBytes {
			t.Errorf("the follower cached %d bytes before the other messages, and %d bytes after them", before, after)
		}
	})
}

// A group that was busy does not keep the list of all its appends while it caches only a few.
func TestListOfAppendsShrinks(t *testing.T) {
	cache := &tailCache{max: 1 << 30}
	l := openGroupLog(1, newLogReader(NewMemoryLog()), nil, cache)
	const appends = 10_000
	for i := range uint64(appends) {
		l.Append([]raftpb.Entry{{Index: i + 1, Term: 1}})
	}
	array := weak.Make(&l.runs[0])
	l.evict(appends - 1)
	if runtime.GC(); array.Value() != nil || len(l.runs) != 1 {
		t.Errorf("the list of %d appends is alive for %d cached appends", appends, len(l.runs))
	}
}
