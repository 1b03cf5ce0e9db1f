package multiraft

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// More bytes are uncommitted than the cache holds. The second burst needs the room that the first burst has refunded.
func TestEvictedEntriesAreAppliedFromMemory(t *testing.T) {
	const size, burst = 4096, 50
	for _, headBytes := range []int{0, 8} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 1)
			defer c.close()
			c.headBytes, c.change = headBytes, func(cfg *Config) {
				cfg.Workers, cfg.TailBytes, cfg.Replica.UncommittedBytesMax = 1, 8*size, burst*size
			}
			for _, n := range c.nodes {
				c.crash(n)
			}
			pause(5 * time.Second)
			leader := c.leader(1, c.nodes[:]...)
			first, data := leader.Status().Last+1, bytes.Repeat([]byte("x"), size)
			for range 2 {
				var list []*replica.Proposal
				for range burst {
					list = append(list, &replica.Proposal{Data: bytes.Clone(data)})
				}
				leader.ProposeAll(list)
				pause(time.Second)
			}
			for _, n := range c.nodes {
				stored, err := n.log.Read(1, uint64(first), uint64(first)+2*burst, 1<<30)
				applied, reads := n.m.Group(1).Status().Applied+1-first, n.m.Stats().DiskReads
				if err != nil || applied != 2*burst || (reads == 0) != (headBytes > 0) {
					t.Errorf("heads of %d bytes: node %d applied %d entries with %d disk reads (%v)", headBytes, n.id,
						applied, reads, err)
				}
				for _, r := range stored {
					if len(r.Data) != size {
						t.Errorf("node %d stored %d bytes of entry %d, want %d", n.id, len(r.Data), r.Index, size)
					}
				}
			}
		})
	}
}

// appendEach appends the entries from the first to the last index, with 1,000 bytes each.
func appendEach(l *groupLog, first, last, term uint64, kind raftpb.EntryType) {
	for i := first; i <= last; i++ {
		l.Append([]raftpb.Entry{{Type: kind, Index: i, Term: term, Data: make([]byte, 1000)}})
	}
}

func TestHeadsFollowTheLog(t *testing.T) {
	l := openGroupLog(1, newLogReader(NewMemoryLog()), nil, &tailCache{max: 10 * chargeOf(1000)})
	l.headBytes = 8
	appendEach(l, 1, 1, 1, raftpb.EntryConfChangeV2)
	appendEach(l, 2, 15, 1, raftpb.EntryNormal)
	appendEach(l, 3, 15, 2, raftpb.EntryNormal) // a new leader replaces some of the evicted entries
	got, omitted := l.Heads(1, 16)
	if len(got) != 5 || omitted != 4*992 || len(got[0].Data) != 1000 || got[1].Term != 1 || got[2].Term != 2 {
		t.Fatalf("got %v without %d bytes, want the whole membership change and four current heads", got, omitted)
	}
	if l.observe(4, false); len(l.heads) != 1 {
		t.Errorf("%d heads remain after entry 4 was applied, want 1", len(l.heads))
	}
	appendEach(l, 16, 1000, 2, raftpb.EntryNormal) // the group has no majority
	if got, _ := l.Heads(5, 1000); len(got) > 0 || int64(len(l.heads))*entryHeadBytes > l.tail.max/headsShare {
		t.Errorf("%d heads are kept, and %d returned from entry 5; want the oldest dropped", len(l.heads), len(got))
	}
	if l.Reset(2000, 3); l.heads != nil || l.tail.headBytes != 0 {
		t.Errorf("%d heads and %d bytes outlived a snapshot", len(l.heads), l.tail.headBytes)
	}
}

func TestAppliedHeadsDisplaceNoHeads(t *testing.T) {
	cache := &tailCache{max: 20 * chargeOf(1000)}
	slow := openGroupLog(1, newLogReader(NewMemoryLog()), nil, cache)
	busy := openGroupLog(2, newLogReader(NewMemoryLog()), nil, cache)
	slow.headBytes, busy.headBytes = 100, 100
	appendEach(slow, 1, 1, 1, raftpb.EntryNormal)
	for last := uint64(25); last <= 200; last += 25 { // the heads of all rounds together exceed the limit
		appendEach(busy, last-24, last, 1, raftpb.EntryNormal)
		busy.observe(ids.LogIndex(last), false)
	}
	if got, _ := slow.Heads(1, 2); len(got) != 1 {
		t.Error("the slow group has lost its head")
	}
}

func TestLeadersDisplaceFollowers(t *testing.T) {
	cache := &tailCache{max: 20 * chargeOf(1000)}
	leader := openGroupLog(1, newLogReader(NewMemoryLog()), nil, cache)
	follower := openGroupLog(2, newLogReader(NewMemoryLog()), nil, cache)
	leader.observe(0, true)
	for i := uint64(1); i <= 100; i++ {
		appendEach(leader, i, i, 1, raftpb.EntryNormal)
		appendEach(follower, i, i, 1, raftpb.EntryNormal)
	}
	cached := func(l *groupLog) ids.LogIndex { return l.end() - l.front() }
	if cached(leader) != 15 || cached(follower) != 5 {
		t.Errorf("%d entries of the leader are cached and %d of the follower, want 15 and 5", cached(leader),
			cached(follower))
	}
	leader.observe(100, false)
	if appendEach(leader, 101, 200, 2, raftpb.EntryNormal); cached(leader) > 20 {
		t.Errorf("a former leader has %d cached entries, want at most 20", cached(leader))
	}
}
