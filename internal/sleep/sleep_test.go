package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for _, c := range []struct {
			d, took time.Duration
			ok      bool
		}{{0, 0, true}, {time.Second, time.Second, true}, {time.Hour, 2 * time.Second, false}, {0, 0, false}} {
			begun := time.Now()
			if ok := For(ctx, c.d); ok != c.ok || time.Since(begun) != c.took {
				t.Errorf("For(%v) returned %v after %v, want %v after %v", c.d, ok, time.Since(begun), c.ok, c.took)
			}
		}
	})
}
