package reconcile

import (
	"context"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

// TestAwaitRequestsARound checks that Await does not rely on a later change of the metadata. The awaited index may
// belong to an entry that has changed nothing, such as the in-sync set of a deleted topic.
func TestAwaitRequestsARound(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for index, want := range map[ids.LogIndex]int{7: 0, 8: 1} {
		c := &Reconciler{Config: &Config{Wake: make(lifecycle.Signal, 1)}, applied: 7}
		if err := c.Await(ctx, index, ids.TopicID{}); len(c.Wake) != want {
			t.Errorf("Await(%d) = %v, and has requested %d rounds, want %d", index, err, len(c.Wake), want)
		}
	}
}
