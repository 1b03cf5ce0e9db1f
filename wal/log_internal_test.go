package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// The flusher's wait between two spaced commits ends as soon as a frame is large enough.
func TestCollectEndsWithEnoughBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, start := newQueue(1<<20), time.Now()
		for i := range time.Duration(3) {
			time.AfterFunc((i+1)*time.Millisecond, func() { _ = q.put(&Append{bytes: 100}) })
		}
		if q.collect(time.Second, 300); time.Since(start) != 3*time.Millisecond {
			t.Errorf("the wait took %v, want the 3 ms until the third append", time.Since(start))
		}
	})
}

// A goroutine that waits for one of these locks must not stop the simulated clock that the holder waits for.
func TestSlowLocksLetSimulatedTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(Options{FS: vfs.NewMem(1), Dir: "/log", SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		for _, lock := range []sleep.Mutex{l.trimming, l.reclaim} {
			start := time.Now()
			lock.Lock()
			time.AfterFunc(time.Second, lock.Unlock)
			lock.Lock()
			if waited := time.Since(start); waited != time.Second {
				t.Errorf("the second Lock waited for %v, want 1s", waited)
			}
			lock.Unlock()
		}
	})
}
