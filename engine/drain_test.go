package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/events"
)

// A node that has transferred its leaderships keeps answering for one second while a client asks for the new leaders,
// and is still listed as a broker during that time. Without clients it stops at once.
func TestDrainLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lingers := make(chan time.Time, 10)
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Listener = listenerFunc(func(e events.Event) {
				if d, ok := e.(events.DrainPhase); ok && d.Phase == "linger" {
					lingers <- time.Now()
				}
			})
		})
		if err := c.nodes[2].Drain(c.ctx()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(lingers) > 0 {
			t.Error("the node lingers without clients")
		}
		seed := (&testNode{t: t, node: c.nodes[0]}).client().SeedBrokers()[0]
		brokers := func() int {
			resp, err := seed.Request(c.ctx(), kmsg.NewPtrMetadataRequest())
			if err != nil {
				t.Fatalf("Metadata request to a draining node: %v", err)
			}
			return len(resp.(*kmsg.MetadataResponse).Brokers)
		}
		brokers()
		drained := make(chan error, 1)
		go func() { drained <- c.nodes[0].Drain(c.ctx()) }()
		start := await(t, "the node lingers", lingers)
		for range 9 {
			time.Sleep(100 * time.Millisecond)
			if got := brokers(); got != 2 || len(drained) > 0 { // node 3 has left
				t.Fatalf("after %v: %d brokers, want 2; drained: %v", time.Since(start), got, len(drained) > 0)
			}
		}
		if err := <-drained; err != nil || time.Since(start) > 1100*time.Millisecond {
			t.Errorf("Drain returned %v after lingering for %v", err, time.Since(start))
		}
	})
}
