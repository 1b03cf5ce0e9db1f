package engine

import (
	"testing"
	"time"

	"dyno/engine/events"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestDrainLingers: a node that leads nothing any more goes on answering while
// clients ask it for the new leaders, but not for ever; so long it is one
// of the brokers. It stops at once if no client is connected.
func TestDrainLingers(t *testing.T) {
	t.Parallel()
	lingers := make(chan struct{}, 10)
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Listener = listenerFunc(func(e events.Event) {
			if d, ok := e.(events.DrainPhase); ok && d.Phase == "linger" {
				lingers <- struct{}{}
			}
		})
	})
	if err := c.nodes[2].Drain(c.ctx()); err != nil {
		t.Fatal(err)
	}
	c.nodes[2].notices.Close() // all events are delivered
	if len(lingers) > 0 {
		t.Error("it lingers without clients")
	}
	seed := (&testNode{t: t, node: c.nodes[0]}).client().SeedBrokers()[0]
	ask := func() (brokers int) {
		resp, err := seed.Request(c.ctx(), kmsg.NewPtrMetadataRequest())
		if err != nil {
			t.Errorf("a node that lingers: %v", err)
			return 0
		}
		return len(resp.(*kmsg.MetadataResponse).Brokers)
	}
	ask()
	again := time.NewTicker(lingerIdle / 10)
	defer again.Stop()
	left := make(chan error, 1)
	go func() { left <- c.nodes[0].Drain(c.ctx()) }()
	var began time.Time
	asked := 0
	for done := false; !done; {
		select {
		case <-lingers:
			began = time.Now()
		case err := <-left:
			if err != nil {
				t.Error(err)
			}
			done = true
		case <-again.C:
			brokers := ask()
			if began.IsZero() {
				continue
			}
			if asked++; asked == 1 && brokers != 2 { // the third node has left
				t.Errorf("it names %d brokers, want itself and the one that stays", brokers)
			}
		}
	}
	if d := time.Since(began); d < 3*lingerIdle/2 || d > 10*lingerMax || asked < 2 {
		t.Errorf("it answered %d times in %v", asked, d)
	}
}
