package replica

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// fakeLimiter is a Limiter that a test controls.
type fakeLimiter struct {
	may  bool
	sent int64
}

func (p *fakeLimiter) Allow() bool      { return p.may }
func (p *fakeLimiter) Sent(bytes int64) { p.sent += bytes }

const fakeClip = 3

func (p *fakeLimiter) Clip(lo, hi ids.LogIndex) ids.LogIndex { return min(hi, lo+fakeClip) }

// coldLog holds nothing in memory.
type coldLog struct{ *MemoryLog }

func (coldLog) InMemory(ids.LogIndex) bool { return false }

// TestCatchUpLimit checks that the limiter delays and counts only the entries that a leader reads in order to send
// them.
func TestCatchUpLimit(t *testing.T) {
	log, pace, leads := NewMemoryLog(), &fakeLimiter{}, true
	log.Append([]raftpb.Entry{{Index: 1, Term: 1, Data: []byte("four")}})
	s := &storage{
		log: coldLog{log}, limiter: pace, leads: func() bool { return leads },
		take: func() (Snapshot, error) { return Snapshot{Index: 1, Term: 1, State: []byte("state")}, nil },
	}
	read := func(what string, want int, counted int64) {
		t.Helper()
		if got, err := s.Entries(1, 2, 100); err != nil || len(got) != want || pace.sent != counted {
			t.Errorf("%s: %d entries, %v, %d bytes counted", what, len(got), err, pace.sent)
		}
	}
	read("a leader that must wait", 0, 0)
	if _, err := s.Snapshot(); !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
		t.Errorf("throttled snapshot: %v", err)
	}
	leads = false
	read("a follower", 1, 0)
	leads, s.applying = true, true
	read("a leader that applies", 1, 0)
	s.applying, s.log = false, log
	read("what is in memory", 1, 0)
	s.log, pace.may = coldLog{log}, true
	read("a leader that may", 1, 4)
	if snap, err := s.Snapshot(); err != nil || len(snap.Data) == 0 || pace.sent != 9 {
		t.Errorf("allowed snapshot: %v, %d bytes counted", err, pace.sent)
	}
}

// TestCatchUpReadsFew checks that Clip limits reads for a peer, but not reads of entries to apply.
func TestCatchUpReadsFew(t *testing.T) {
	const all = 10 * fakeClip
	log := NewMemoryLog()
	for i := range uint64(all) {
		log.Append([]raftpb.Entry{{Index: i + 1, Term: 1}})
	}
	s := &storage{log: coldLog{log}, limiter: &fakeLimiter{may: true}, leads: func() bool { return true }}
	for applying, want := range map[bool]int{false: fakeClip, true: all} {
		s.applying = applying
		if got, err := s.Entries(1, all+1, 1<<20); err != nil || len(got) != want {
			t.Errorf("applying %v: %d entries, want %d; %v", applying, len(got), want, err)
		}
	}
}
