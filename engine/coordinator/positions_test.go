package coordinator

import (
	"slices"
	"testing"
	"time"
)

func TestPositions(t *testing.T) {
	inBubble(t, func(b *bench) {
		want := func(when string, p Position) {
			t.Helper()
			if got := b.Positions(); !slices.Equal(got, []Position{p}) {
				t.Errorf("%s: %+v, want %+v", when, got, p)
			}
		}
		c := b.client("t")
		c.join()
		at := Position{Group: "g", State: "Stable", Members: 1}
		want("before the first commit", at)

		c.commit("u", 0, 9) // the group does not subscribe to u
		c.commit("t", 2, 5)
		pass(2 * time.Second)
		c.commit("t", 2, 5)
		at.Topic, at.Partition, at.Offset, at.IdleMS = "t", 2, 5, 2000
		want("after the same offset was committed again", at)

		c.commit("t", 2, 6)
		at.Offset, at.IdleMS = 6, 0
		want("after an advance", at)

		b.open()
		pass(3 * time.Second)
		c.commit("t", 2, 6)
		at.IdleMS = 3000
		want("at a new coordinator", at)
	})
}
