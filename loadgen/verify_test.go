package loadgen

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/internal/simtest"
)

// TestLateRecordsAreNoLoss has the live consumer read ten records that were not visible when the final offsets were
// listed.
func TestLateRecordsAreNoLoss(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s := newSession(Config{Brokers: c.ListenAddrs(), Topic: "t", Records: 100, VerifyLive: true, ProbeDuration: -1})
		s.crew = newCrew(s, func() {})
		defer s.close()
		defer s.crew.close()
		for _, step := range []func(context.Context) error{s.open, s.preflight, s.prepare, s.startConsumers, s.drive} {
			if err := step(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.catchUp(t.Context(), []int64{100}, false); err != nil {
			t.Fatal(err)
		}
		s.final = []int64{90}
		if v, err := s.verify(t.Context()); err != nil || v.Read != 100 || v.Lost != 0 {
			t.Errorf("got %+v, %v", v, err)
		}
	})
}

func TestRosterIsConsistent(t *testing.T) {
	for producers := 1; producers < 12; producers++ {
		for topics := 1; topics < 12; topics++ {
			r, writers := roster{producers: producers, topics: topics}, make([]int, topics)
			for id := range producers {
				first, n := r.topicsOf(id)
				for topic := first; topic < first+n; topic++ {
					writers[topic]++
					if got := r.writer(topic, r.seat(id)); got != id {
						t.Fatalf("%+v: producer %d writes to topic %d, but its seat belongs to %d", r, id, topic, got)
					}
				}
			}
			for topic, n := range writers {
				if n != r.writers(topic) {
					t.Fatalf("%+v: topic %d has %d writers, want %d", r, topic, n, r.writers(topic))
				}
			}
		}
	}
}
