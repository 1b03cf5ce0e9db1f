package engine

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/fallback"
)

// A fallback appears once in the log and in the status, and leaves the node healthy.
func TestFallbackIsReportedOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const cause = "refused-by-the-test"
		var log logBuffer
		b := &testNode{t: t, cfg: realDir(t)}
		b.cfg.Log = log.logger()
		b.open()
		t.Cleanup(b.close)
		for range 3 {
			fallback.TimerSlack.Note(errors.New(cause))
			time.Sleep(2 * clockInterval)
			synctest.Wait()
		}
		_, page := b.get("/")
		_, health := b.get("/cluster/health")
		log.mu.Lock()
		logged := log.buf.String()
		log.mu.Unlock()
		for _, text := range []string{logged, page, health} {
			if n := strings.Count(text, cause); n != 1 {
				t.Errorf("the fallback appears %d times in:\n%s", n, text)
			}
		}
		var h Health
		if err := json.Unmarshal([]byte(health), &h); err != nil {
			t.Fatal(err)
		}
		if h.State != "healthy" && !h.Nodes[0].DiskLow { // the disk is that of the machine
			t.Error(h.Summary)
		}
	})
}
