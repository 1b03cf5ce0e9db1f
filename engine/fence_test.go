package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/metastore"
)

// The controller fences a dead node after nine seconds, even if the leadership loop makes no progress.
func TestFencingHasItsOwnLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		for _, n := range c.nodes {
			_ = n.leaderLoop.Close()
		}
		controller := c.nodes[c.nodes[0].meta.Controller()-1]
		dead := controller.ID()%3 + 1
		c.stop(dead)
		time.Sleep(8 * time.Second)
		if metastore.Down(controller.meta.Image(), dead) {
			t.Error("the node was fenced too early")
		}
		time.Sleep(3 * time.Second)
		if !metastore.Down(controller.meta.Image(), dead) {
			t.Error("the node was not fenced")
		}
	})
}
