package anybroker

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/loadgen"
)

func TestWaitWatchCoversTheWholeRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var l Load
		for _, c := range []struct {
			name                          string
			connect, warmup, verify, want time.Duration
		}{
			{"a cluster that is always slow to connect to", 900 * ms, ms, 0, ms},
			{"a stall while connecting", 2900 * ms, ms, 0, 2000 * ms},
			{"a stall in the warm-up", 900 * ms, 700 * ms, 0, 700 * ms},
			{"a stall after the window", 900 * ms, ms, 800 * ms, 800 * ms},
		} {
			cfg := loadgen.Config{Brokers: []string{"a"}}
			w := watchWaits(&cfg, false, func() {})
			<-time.After(c.connect + c.warmup)
			cfg.Acked(0, c.warmup)
			cfg.Marked()
			<-time.After(time.Minute)
			cfg.Acked(0, ms)
			cfg.Marked()
			<-time.After(c.verify)
			if got := l.longestWait(w, &cfg, &loadgen.Result{}); got != c.want {
				t.Errorf("%s: got %v, want %v", c.name, got, c.want)
			}
		}
	})
}
