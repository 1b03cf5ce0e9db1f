package peers

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/gossip"
	"dyno/engine/transport/tcp"
	"dyno/internal/problem"
)

func TestRecurringFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		board, log := problem.NewBoard(slog.New(slog.DiscardHandler))
		var w Watch
		for i, step := range []struct {
			after    time.Duration
			failures uint64
			want     int
		}{{0, 1, 0}, {problem.Lasting, 1, 0}, {0, 2, 3}, {problem.Memory + 1, 2, 0}} {
			time.Sleep(step.after)
			n, got := step.failures, 0
			w.checkCounters(log, tcp.Stats{TooLarge: n, Corrupt: n}, gossip.Stats{Refused: gossip.Refused{Limit: n}})
			for _, c := range board.List() {
				got += c.Count
			}
			if got != step.want {
				t.Errorf("step %d: %d cases, want %d", i, got, step.want)
			}
		}
	})
}
