package gossip

import (
	"sync"
	"testing"
	"time"

	"dyno/internal/simtest"
)

// An announcement waits for a timer, so a second announcement that waits for the first must not stop simulated time.
func TestConcurrentAnnouncements(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		a := start(t, "bed", 1, nil)
		b := start(t, "bed", 2, []Seed{{1, a.addr}})
		<-time.After(10 * probe)
		if state := a.state(2); state != Alive { // memberlist waits only if it knows another node
			t.Fatalf("node 2 is %q", state)
		}
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				if err := a.Announce(Info{Directory: "d", Kafka: "k:1"}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		<-time.After(10 * probe)
		if m, _ := b.Lookup(1); m.Kafka != "k:1" {
			t.Errorf("node 2 sees node 1 as %+v", m)
		}
	})
}
