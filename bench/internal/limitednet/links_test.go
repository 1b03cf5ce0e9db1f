package limitednet

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The longer round trip of two hosts applies, and a broken link loses only the packets of its own direction.
func TestDelaysAndBrokenLinks(t *testing.T) {
	l := newLinks(3, Link{RoundTrip: time.Millisecond})
	l.SetLink(2, Link{RoundTrip: 20 * time.Millisecond})
	l.SetBroken(0, 2, true)
	for route, want := range map[[2]int]time.Duration{{0, 1}: time.Millisecond / 2, {1, 0}: time.Millisecond / 2,
		{1, 2}: 10 * time.Millisecond, {2, 0}: 10 * time.Millisecond, {0, 2}: 0} {
		if arrival, ok := l.send(0, route[0], route[1], 100); arrival != want || ok != (want > 0) {
			t.Errorf("route %v: arrival at %v, %v; want %v", route, arrival, ok, want)
		}
	}
	l.SetBroken(0, 2, false)
	if _, ok := l.send(0, 0, 2, 100); !ok {
		t.Error("the repaired link lost a packet")
	}
}

// Each direction of a slow link carries its bandwidth and no more, whichever hosts share it. Its queue is bounded, and
// does not delay the packets between other hosts.
func TestSlowLink(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const slow, perSecond, packetTime = 0, 1_000_000, 9 * time.Millisecond
		l := newLinks(3, Link{})
		l.SetLink(slow, Link{BytesPerSecond: perSecond})
		var now time.Duration
		var busyUntil [2]time.Duration // of the sending and the receiving direction
		var want [2]Traffic
		for range 200 {
			now += time.Duration(rapid.IntRange(0, 1000).Draw(t, "pause")) * time.Microsecond
			from := rapid.IntRange(0, 2).Draw(t, "from")
			to, bytes := (from+rapid.IntRange(1, 2).Draw(t, "to"))%3, rapid.IntRange(4000, 9000).Draw(t, "bytes")
			arrival, ok := l.send(now, from, to, bytes)
			direction := min(from, 1)
			switch {
			case from != slow && to != slow:
				if !ok || arrival != now {
					t.Fatalf("a packet between fast hosts took %v, %v", arrival-now, ok)
				}
			case !ok && busyUntil[direction]-now <= queueTime:
				t.Fatalf("a queue of %v dropped a packet", busyUntil[direction]-now)
			case !ok:
				want[direction].Dropped++
			case arrival != max(now, busyUntil[direction])+time.Duration(bytes)*time.Microsecond,
				arrival-now > queueTime+packetTime:
				t.Fatalf("%d bytes at %v arrive at %v, after a packet at %v", bytes, now, arrival, busyUntil[direction])
			default:
				busyUntil[direction] = arrival
				want[direction].Bytes += int64(bytes)
			}
		}
		if sent, received := l.Traffic(slow); [2]Traffic{sent, received} != want {
			t.Fatalf("sent %v and received %v, want %v", sent, received, want)
		}
	})
}
