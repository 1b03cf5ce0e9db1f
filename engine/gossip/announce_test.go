package gossip

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// An announcement waits for a timer, so a second announcement that waits for the first must not stop simulated time.
func TestConcurrentAnnouncements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, seeds := memNetwork{}, []Seed{{1, "node:1"}}
		atA, atB := network.listen("node:1"), network.listen("node:2")
		a, b := start(t, "bed", 1, seeds, atA), start(t, "bed", 2, seeds, atB)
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
