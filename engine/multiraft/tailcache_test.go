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
