package engine

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// shrinkLog notes whether a node has logged that it shrinks its buffers.
type shrinkLog struct{ atomic.Bool }

func (l *shrinkLog) Write(line []byte) (int, error) {
	l.CompareAndSwap(false, strings.Contains(string(line), "shrinking the buffers"))
	return len(line), nil
}

func TestStateShrinksBuffers(t *testing.T) {
	var shrunk shrinkLog
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		if pass(time.Second); shrunk.Load() {
			return errors.New("a node without state has shrunk its buffers")
		}
		err := b.firstBatches(0, 8000)
		if pass(time.Second); err == nil && !shrunk.Load() {
			return errors.New("the producers have not shrunk the buffers")
		}
		return err
	}, func(c *Config) {
		c.Limits.MemoryBytes, c.Log = memoryMin, slog.New(slog.NewTextHandler(&shrunk, nil))
		c.WAL.SegmentBytes, c.WAL.BudgetBytes = 1<<20, 8<<20
	})
}
