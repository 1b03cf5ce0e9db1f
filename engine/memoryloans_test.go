package engine

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// shrinkLog notes whether a node has logged that it shrinks its cache.
type shrinkLog struct{ atomic.Bool }

func (l *shrinkLog) Write(line []byte) (int, error) {
	l.CompareAndSwap(false, strings.Contains(string(line), "shrinking the cache"))
	return len(line), nil
}

func TestStateShrinksTheCache(t *testing.T) {
	var shrunk shrinkLog
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		if pass(time.Second); shrunk.Load() {
			return errors.New("a node without state has shrunk its cache")
		}
		if b.firstBatches(0, 1e6) == nil {
			return errors.New("the producers have not used up their budget")
		}
		if pass(time.Second); !shrunk.Load() {
			return errors.New("the producers have not shrunk the cache")
		}
		return nil
	}, func(c *Config) {
		c.Limits.MemoryBytes, c.Log = memoryMin, slog.New(slog.NewTextHandler(&shrunk, nil))
		c.WAL.SegmentBytes, c.WAL.BudgetBytes, c.WAL.TailBytes = 8<<20, 32<<20, 0
	})
}
