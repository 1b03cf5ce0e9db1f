package multiraft

import "testing"

func TestEmptiedShardsKeepNoTable(t *testing.T) {
	var s shards[int]
	s.init()
	empty, v := s[0].Load(), new(int)
	for shard := range uint64(len(s)) {
		hash := shard << (64 - shardBits)
		s.insert(hash, v)
		s.remove(hash, v)
		if s.of(hash).Load() != empty {
			t.Fatalf("shard %d is empty, but has a table of its own", shard)
		}
	}
}
