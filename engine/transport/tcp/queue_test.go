package tcp

import (
	"testing"
	"time"

	"dyno/engine/internal/memory"
	"dyno/engine/transport"
)

func testQueue(max int64) *queue {
	return &queue{size: memory.NewQueue(new(queuePool), max), wake: make(chan struct{}, 1)}
}

func TestBackoff(t *testing.T) {
	b := backoff{min: 50, max: 1000}
	for _, want := range []time.Duration{50, 100, 200, 400, 800, 1000, 1000} {
		if got := b.next(0.9999999); got != want-1 && got != want {
			t.Errorf("at most %d, want %d", got, want)
		}
	}
	b.reset()
	for _, want := range []time.Duration{25, 50, 100} {
		if got := b.next(0); got != want {
			t.Errorf("at least %d, want %d", got, want)
		}
	}
}

func TestQueueTakesOneOfAnySize(t *testing.T) {
	q := testQueue(100)
	big := []transport.Envelope{appendOf(1, 1, 1000), heartbeat(1, 2, 3)}
	if n, todo := q.put(big); n != 1 || todo != startWriter {
		t.Fatal(n, todo)
	}
	if n, todo := q.put(big[1:]); n != 0 || todo == startWriter {
		t.Fatal(n, todo)
	}
	items := q.take(nil)
	if n, _ := q.put(big[1:]); n != 0 {
		t.Fatal("there was room before the writer was done")
	}
	q.release(sizeOf(items))
	if n, todo := q.put(big[1:]); n != 1 || todo == startWriter {
		t.Fatal(n, todo)
	}
}

// Only the sender that makes the queue non-empty has a duty.
func TestQueueDuties(t *testing.T) {
	q, batch := testQueue(1<<20), one(heartbeat(1, 2, 3))
	for i, want := range []duty{startWriter, noDuty, writeOrWake, noDuty} {
		if _, got := q.put(batch); got != want {
			t.Errorf("message %d: duty %d, want %d", i, got, want)
		}
		if want == noDuty {
			q.take(nil)
		}
	}
}

func TestPauseAndKick(t *testing.T) {
	at := time.Unix(1000, 0)
	q := testQueue(1 << 20)
	if _, ok := q.pause(at); ok {
		t.Fatal("a writer without work was not told to exit")
	}
	q.put(one(heartbeat(1, 2, 3)))
	pause := func() time.Duration {
		d, ok := q.pause(at)
		if !ok {
			t.Fatal("a writer with queued messages was told to exit")
		}
		return max(d, 0)
	}
	if pause() != 0 {
		t.Fatal("the writer must wait before the first attempt")
	}
	q.postpone(at.Add(time.Second), true)
	if pause() != time.Second {
		t.Fatal(pause())
	}
	q.kick()
	if pause() != 0 {
		t.Fatal("a kick does not end the pause")
	}
	q.kick() // during the attempt
	q.postpone(at.Add(time.Second), true)
	if pause() != 0 {
		t.Fatal("a kick during the attempt was lost")
	}
	q.postpone(at.Add(time.Second), true)
	if pause() != time.Second {
		t.Fatal("one kick ended two backoffs")
	}
	q.postpone(at.Add(time.Second), false)
	q.kick()
	if pause() != time.Second {
		t.Fatal("a kick ended the backoff after a short-lived connection")
	}
}

// A slice that grew during a load peak is freed by the first use that needs little of it.
func TestBurstIsForgotten(t *testing.T) {
	const burst = 50_000
	l, d := &lane{}, &decoder{}
	items := make([]item, burst)
	d.batch = make([]transport.Envelope, burst)
	for _, use := range []int{burst, 1} {
		l.recycle(items[:use])
		d.batch = d.batch[:use]
		d.release()
		if kept := use == burst; (cap(l.w.items) == burst) != kept || (cap(d.batch) == burst) != kept {
			t.Errorf("after a use of %d: room for %d items and %d messages is kept", use, cap(l.w.items), cap(d.batch))
		}
	}
	l.recycle(make([]item, 1, itemsKeepMax))
	if cap(l.w.items) != itemsKeepMax {
		t.Error("a small slice was freed")
	}
}

// TrimMemory frees both slices of a lane. Messages queued in the meantime are still taken.
func TestRestGivesBack(t *testing.T) {
	large := func(n int) []item { return make([]item, n, itemsKeepMax) } // small enough for recycle to keep
	for _, waiting := range []int{0, 3} {
		l := &lane{}
		l.w.items, l.waiting = large(0), large(waiting)
		if got := len(l.next()); got != waiting || cap(l.waiting) != itemsKeepMax {
			t.Fatalf("%d of %d taken, room for %d", got, waiting, cap(l.waiting))
		}
		l.w.items, l.waiting = large(0), large(waiting)
		l.trimRequested.Store(true)
		if got := len(l.next()); got != waiting || cap(l.waiting) != 0 || cap(l.w.items) != 0 ||
			l.trimRequested.Load() {
			t.Errorf("%d queued: took %d, kept capacities %d and %d", waiting, got, cap(l.waiting),
				cap(l.w.items))
		}
	}
}

// TrimMemory flags every lane of a transport. These lanes have no connection, so no writer clears the flag.
func TestRestReachesTheLanes(t *testing.T) {
	b := newBook()
	n1, n2 := start(t, b, 1, anywhere, forever), start(t, b, 2, anywhere, nil)
	_ = n2.Close()
	gone(t, n1, transport.Control)
	n1.TrimMemory()
	for kind, l := range n1.peers[2].lanes { // peers are not removed
		if !l.trimRequested.Load() {
			t.Errorf("lane %d was not asked to trim", kind)
		}
	}
	if err := n1.Close(); err != nil {
		t.Fatal(err)
	}
	n1.TrimMemory() // the lanes are closed
}
