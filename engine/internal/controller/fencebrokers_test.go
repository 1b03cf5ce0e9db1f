package controller

import (
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/metadata"
)

// Node 2 is silent, node 3 answers, and node 4 is already fenced. When node 2 returns, it registers before the view has
// heard from it.
func TestSilentBrokers(t *testing.T) {
	known, start := incarnations{}, time.Now()
	silent := func(n ids.NodeID) health.State { return health.State{Silent: n != 3} }
	for _, step := range []struct {
		at          time.Duration
		incarnation uint64
		fenced      int
	}{{0, 1, 0}, {health.DownAfter, 1, 1}, {time.Minute, 2, 0}, {time.Minute + time.Second, 2, 0},
		{time.Minute + health.DownAfter, 2, 1}} {
		brokers := []*metadata.Broker{{Node: 2, Incarnation: step.incarnation}, {Node: 3}, {Node: 4, Fenced: true}}
		if got := known.silent(brokers, silent, start.Add(step.at)); len(got) != step.fenced {
			t.Errorf("%+v: %d nodes are fenced", step, len(got))
		}
	}
}
