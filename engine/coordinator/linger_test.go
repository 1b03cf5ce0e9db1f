package coordinator

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Linger passes few writes through immediately, batches many writes, and always keeps their order.
func TestLingerHoldsUpManyAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Linger
		var got []int
		n := 0
		do := func(count int) {
			for range count {
				i := n
				n++
				l.Do(func() { got = append(got, i) })
			}
		}
		answer := func() {
			for range n {
				l.Answered()
			}
			l.mu.Lock() // write runs under this lock
			defer l.mu.Unlock()
			got, n = nil, 0
		}
		want := func(what string, count int) {
			t.Helper()
			synctest.Wait()
			l.mu.Lock()
			defer l.mu.Unlock()
			if len(got) != count || !slices.IsSorted(got) {
				t.Errorf("%s: %d of %d writes ran: %v", what, len(got), n, got)
			}
		}
		do(lingerThreshold)
		want("few", lingerThreshold)
		do(50)
		want("many", lingerThreshold)
		pass(lingerDelay)
		want("many, after a while", lingerThreshold+50)
		answer()
		do(1)
		want("one of many that come again", 0)
		pass(lingerDelay)
		want("one of many that come again, after a while", 1)
		answer()
		pass(lingerHold)
		do(1)
		want("one alone", 1)
		do(lingerThreshold)
		want("before the end", lingerThreshold)
		l.Close()
		want("at the end", lingerThreshold+1)
		do(1)
		want("after the end", lingerThreshold+2)
		l.Close()
		pass(time.Second)
	})
}
