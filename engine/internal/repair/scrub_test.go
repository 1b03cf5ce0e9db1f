package repair

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/internal/lifecycle"
)

// startScrub starts a scrub that is so fast that a pass takes less than a millisecond.
func (n *testNode) startScrub(every time.Duration, at cursor) {
	n.r.ScrubBytesPerSecond = 1 << 40
	n.r.ScrubEvery = every
	n.r.setPosition(at)
	loop := lifecycle.Go(n.r.scrub)
	n.t.Cleanup(func() { _ = loop.Close() }) // always nil
}

func (n *testNode) reported() []span {
	n.r.mu.Lock()
	defer n.r.mu.Unlock()
	if q := n.r.queue[n.group]; q != nil {
		return slices.Clone(q.reported)
	}
	return nil
}

func TestScheduleOfTheScrub(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		every, age    time.Duration // age is the time since the last pass began
		interrupted   bool
		first, second time.Duration
	}{
		"a pass is overdue":       {every: 100 * s, age: time.Hour, first: checkEvery, second: checkEvery + 100*s},
		"a pass was recent":       {every: 100 * s, age: 20 * s, first: 80 * s, second: 180 * s},
		"the clock was set back":  {every: 100 * s, age: -time.Hour, first: 100 * s, second: 200 * s},
		"a pass was interrupted":  {every: 100 * s, age: 20 * s, interrupted: true, first: checkEvery, second: 80 * s},
		"the interval is shorter": {every: 10 * s, age: time.Hour, first: 10 * s, second: 20 * s},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			start := time.Now()
			at := cursor{Began: start.Add(-tt.age)}
			if tt.interrupted {
				at.Group = n.group
			}
			n.startScrub(tt.every, at)
			for passes, due := range []time.Duration{tt.first, tt.second} {
				time.Sleep(due - time.Millisecond - time.Since(start))
				before := n.r.Stats().ScrubPasses
				time.Sleep(2 * time.Millisecond)
				if after := n.r.Stats().ScrubPasses; before != int64(passes) || after != before+1 {
					t.Fatalf("%d passes have ended before %v and %d after, want pass %d then",
						before, due, after, passes+1)
				}
			}
		})
	}
}

func TestScrubResumesAtItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.damage(hostingtest.WALDir, 2)
		n.damage(hostingtest.WALDir, 6)
		n.startScrub(time.Minute, cursor{Began: time.Now(), Group: n.group, Index: n.entry(6).Lo})
		time.Sleep(checkEvery + time.Second)
		if got, want := n.reported(), []span{n.entry(6)}; !slices.Equal(got, want) {
			t.Errorf("the resumed pass has reported %v, want %v", got, want)
		}
		time.Sleep(time.Minute - checkEvery)
		if got, want := n.reported(), []span{n.entry(2), n.entry(6)}; !slices.Equal(got, want) {
			t.Errorf("the next pass has reported %v, want %v", got, want)
		}
	})
}

// A pass must end even if a partition grows faster than the scrub reads.
func TestScrubLeavesNewEntriesToTheNextPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.r.ScrubBytesPerSecond = 1 << 40
		replica, at := n.target(), cursor{Group: n.group}
		replica.scrub = n.r.beginScrubPass(t.Context(), &at, true)
		n.Fill(n.open, 5, 100)
		n.must(n.r.scrubReplica(t.Context(), replica, at))
		if got, want := n.r.position().Index, n.entry(batches-1).Hi; got != want {
			t.Errorf("the scrub stops before entry %d, want %d", got, want)
		}
	})
}

func TestRateOfTheScrub(t *testing.T) {
	for name, tt := range map[string]struct {
		bytes       int64
		read, pause time.Duration
	}{
		"an instant read":          {bytes: 3000, pause: 3 * time.Second},
		"the read's time counts":   {bytes: 3000, read: time.Second, pause: 2 * time.Second},
		"the disk limits the rate": {bytes: 3000, read: 4 * time.Second},
	} {
		simulate(t, name, func(t *testing.T) {
			r := New(Config{ScrubBytesPerSecond: 1000})
			now := time.Now()
			next := r.capScrub(t.Context(), tt.bytes, now.Add(-tt.read))
			if time.Since(now) != tt.pause || next.Sub(now) != tt.pause || r.Stats().ScrubbedBytes != tt.bytes {
				t.Errorf("the scrub pauses for %v, want %v; %+v", time.Since(now), tt.pause, r.Stats())
			}
		})
	}
}

func TestProgressSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.damage(hostingtest.WALDir, 2)
		n.repair(2)                      // the job knows this entry
		n.r.suspect(n.group, n.entry(6)) // the job has not seen this report
		at := cursor{Began: time.Unix(1000, 0).UTC(), Group: n.group, Index: 5, Segment: 3}
		n.r.setPosition(at)
		n.must(n.r.Close())

		n.r = n.newRepairer()
		n.r.loadProgress()
		if got := n.r.position(); got != at {
			t.Errorf("the scrub resumes at %+v, want %+v", got, at)
		}
		if got, want := n.reported(), []span{n.entry(2), n.entry(6)}; !slices.Equal(got, want) {
			t.Errorf("the repair resumes with %v, want %v", got, want)
		}
	})
}

func TestInvalidProgressIsIgnored(t *testing.T) {
	for name, content := range map[string]string{
		"a truncated file": `{"group":2,"index":`,
		"a wrong type":     `{"group":2,"index":"five"}`,
		"invalid spans":    `{"damaged":{"2":[{"Lo":0,"Hi":3},{"Lo":5,"Hi":5},{"Lo":9,"Hi":7}]}}`,
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.must(datadir.WriteFile(n.Dir.FS, n.Dir.Home(), progressFile, []byte(content)))
			n.r.loadProgress()
			if at, groups := n.r.position(), n.r.groups(); at != (cursor{}) || len(groups) > 0 {
				t.Errorf("the scrub resumes at %+v, and the groups %v have jobs", at, groups)
			}
		})
	}
}
