package process

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// Children work one at a time in the order of their places. A child that needs fewer turns does not block the rest.
func TestInterleaverTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newInterleaver(4)
		var mu sync.Mutex // guards order, although the interleaver already admits one goroutine at a time
		var order strings.Builder
		for place, rounds := range []int{2, 3, 1, 4} {
			go func() {
				defer r.leave(place)
				for range rounds {
					if err := r.next(t.Context(), place); err != nil {
						t.Error(err)
					}
					if !mu.TryLock() {
						t.Error("two places have the turn at once")
						return
					}
					fmt.Fprint(&order, place)
					mu.Unlock()
				}
			}()
		}
		synctest.Wait()
		if got := order.String(); got != "0123"+"013"+"13"+"3" {
			t.Errorf("turns went to %s", got)
		}
	})
}

// A child that is cancelled while it waits does not take the turn with it.
func TestInterleaverGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newInterleaver(2)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := r.next(ctx, 1); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if err := r.next(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		r.pass(0)
		r.leave(1) // the turn was passed to place 1, which never accepted it
		for range 3 {
			if err := r.next(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
		}
	})
}
