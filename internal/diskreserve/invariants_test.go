package diskreserve

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

func drawPlan(t *rapid.T) Plan { return Plan{4096 * rapid.Int64Range(16, 1<<18).Draw(t, "pages")} }

func TestAppendsInFlightFitTheReservedSegment(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		if p := drawPlan(t); p.InFlightBytes()+p.MessageBytes() > p.SegmentBytes {
			t.Fatalf("%d bytes in flight and a message of %d bytes", p.InFlightBytes(), p.MessageBytes())
		}
	})
}

func TestReservedSegmentsAreOnlyForAFullDisk(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Segments{rapid.IntRange(0, 5).Draw(t, "usable"), rapid.IntRange(0, 3).Draw(t, "held back"),
			rapid.Bool().Draw(t, "no space")}
		switch leavesReserves := s.Usable-1 > s.HeldBack; {
		case s.Grants(false) != leavesReserves:
			t.Fatal("an ordinary append must get exactly the segments that are not reserved")
		case s.Grants(true) && !leavesReserves && !s.Full():
			t.Fatal("a reserve is spent before the disk is full")
		case s.Refuses(false) != s.Full() || s.Refuses(true) != s.Exhausted():
			t.Fatal("an append fails although it has a segment, or waits in vain")
		}
		if p := drawPlan(t); p.MarginBytes(1, int64(s.HeldBack)*p.SegmentBytes) < int64(s.HeldBack+2)*p.SegmentBytes {
			t.Fatal("the margin does not cover the current segment and the reserves")
		}
	})
}

// Whatever the users of a full disk append, each user gets all space down to its floor, only the allowances pass a
// floor, and the offloader can still release a segment.
func TestUsersStopInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPlan(t)
		segment, held := p.SegmentBytes, rapid.Int64Range(0, 1).Draw(t, "compacts")*CompactionSegments*p.SegmentBytes
		room := segment + held + rapid.Int64Range(0, segment).Draw(t, "rest of the current segment")
		floors := map[User]int64{Ordinary: segment*5/4 + held, Compacting: segment * 5 / 4, Essential: segment * 3 / 4}
		accounts, start := make([]Account, rapid.IntRange(1, 16).Draw(t, "workers")), time.Unix(1, 0)
		for i := range accounts {
			accounts[i] = Account{DrainBytes: p.DrainBytes(), AllowanceBytes: p.DrainBytes() / int64(len(accounts))}
			accounts[i].NoteFull(p.SpareBytes(room), held, start)
		}
		var belowFloors int64
		for range 200 {
			a := &accounts[rapid.IntRange(0, len(accounts)-1).Draw(t, "worker")]
			u := User(rapid.IntRange(0, int(Essential)).Draw(t, "user"))
			bytes := segment / rapid.Int64Range(4, 256).Draw(t, "entries per segment")
			fits, spare := room-bytes >= floors[u], p.SpareBytes(room)
			if u == Compacting && held > 0 && fits != (bytes <= p.CompactionBytes(room, held)) ||
				u == Essential && !fits && FitsEssentialSpace(bytes, spare, p.DrainBytes()) {
				t.Fatalf("with a room of %d, the leader of user %d has another floor than its followers", room, u)
			}
			if p.MayShare(bytes, room) && room-bytes < floors[Compacting] {
				t.Fatalf("with a room of %d, sharing a segment takes the essential space", room)
			}
			a.NoteFull(spare, held, start.Add(heldAfter))
			if a.Follow(u, bytes) {
				if room -= bytes; !fits {
					belowFloors += bytes
				}
			} else if fits {
				t.Fatalf("with a room of %d, user %d is refused %d bytes", room, u, bytes)
			}
			if belowFloors > segment/8 || room <= p.RewriteBytes() || !a.Follow(Metadata, bytes) || !a.Follow(u, 0) {
				t.Fatalf("the disk cannot be freed: the room is %d, and %d bytes passed a floor", room, belowFloors)
			}
		}
	})
}

func TestEachFullDiskRenewsTheAllowanceAndTheDelay(t *testing.T) {
	a, now := Account{DrainBytes: 10, AllowanceBytes: 10}, time.Unix(1, 0)
	for round := range 2 {
		if a.NoteFull(200, 160, now); !a.Follow(Ordinary, 10) || a.Follow(Compacting, 1) {
			t.Errorf("round %d: want exactly the allowance at first", round)
		}
		now = now.Add(heldAfter)
		if a.NoteFull(200, 160, now); !a.Follow(Compacting, 160) || a.Follow(Ordinary, 1) {
			t.Errorf("round %d: want the held-back segments only for compaction", round)
		}
		a.NoteRoom()
	}
}
