package reclaim

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/hosting"
)

// The pacer keeps its rate, and a corrected limit ends a long wait.
func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		p := pacer{rate: func() float64 {
			if time.Since(start) < 20*time.Second {
				return 1000
			}
			return 1e9
		}}
		for range 100 {
			_ = p.spend(t.Context(), 100)
		}
		paced := time.Since(start)
		_ = p.spend(t.Context(), 1e6)
		if paced < 9900*time.Millisecond || paced > 10*time.Second || time.Since(start) > 22*time.Second {
			t.Errorf("10,000 bytes took %v, and the large read ended after %v", paced, time.Since(start))
		}
	})
}

// The cleaner takes disk time from the producers only if the disk is running out of space, or if garbage piles up.
func TestCleanerIsBehindOnlyWithMuchGarbage(t *testing.T) {
	for _, c := range []struct {
		space
		least, most float64
	}{
		{space{}, -10, 0},
		{space{slack: 1000, needed: 10, other: 400}, -10, 0},
		{space{slack: 1000, needed: 5000, other: 600}, 0.3, 0.5},
		{space{slack: 1000, other: 900}, 1, 10},
		{space{slack: 1 << 40, other: 200 << 20}, -10, 0},
		{space{slack: 1 << 40, needed: 10 << 30, other: 10 << 30}, -10, 0},
		{space{slack: 1 << 40, needed: 10 << 30, other: 13 << 30}, 1, 10},
	} {
		c.margin = 256 << 20
		if got := c.behind(); !(got >= c.least && got <= c.most) {
			t.Errorf("%+v is %v behind", c, got)
		}
	}
}

// A round during which records were deleted says nothing about the keys, and must not keep an older share in force.
func TestDeletionEndsTheShareOfSupersedingRecords(t *testing.T) {
	r := newFixture(t, 64<<10).fillTurns(1, 100)[0]
	l := producerLimits{superseding: map[*hosting.Replica]float64{r: 1}}
	start := startOfRound(r)
	if l.noteRound(r, start); l.superseding[r] != 1 {
		t.Errorf("a round without records has changed the share to %v", l.superseding[r])
	}
	start.logStart--
	if l.noteRound(r, start); l.superseding[r] != 0 {
		t.Errorf("the share is %v after a deletion", l.superseding[r])
	}
}
