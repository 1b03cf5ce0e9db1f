package backup_test

import (
	"context"
	"sync/atomic"
	"testing"

	"dyno/engine"
	"dyno/engine/backup"
	"dyno/engine/ids"
	"dyno/internal/simtest"
)

// counted is a Place that counts reads.
type counted struct {
	engine.Backup
	bytes atomic.Int64
}

func (c *counted) Read(ctx context.Context, topic ids.TopicID, p ids.Partition, at ids.Offset) ([]byte, error) {
	b, err := c.Backup.Read(ctx, topic, p, at)
	c.bytes.Add(int64(len(b)))
	return b, err
}

// TestRecords: replicas that move to other nodes fetch their records from a backup, and end up identical.
func TestRecords(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 3, true), t.TempDir()
		fill(c)
		for range 5 {
			c.produce("orders", 0, 600)
		}
		c.take(place(t, dir))
		r, err := backup.OpenRecords(t.Context(), place(t, dir))
		if err != nil {
			t.Fatal(err)
		}
		from := &counted{Backup: r}
		for i := range c.cfg {
			c.cfg[i].Backup = from
		}
		c.cut()
		c.produce("orders", 0, 100)
		m, _ := c.take(place(t, dir))
		want := stored(t, place(t, dir), m)
		for part := range int32(3) {
			c.move("orders", part)
		}
		again := t.TempDir()
		m, _ = c.take(place(t, again))
		same(t, "moved", stored(t, place(t, again), m), want)
		if n := from.bytes.Load(); n < 10_000 {
			t.Errorf("%d bytes came from the backup", n)
		}
		if _, err := r.Read(t.Context(), ids.TopicID{1}, 0, 0); err == nil {
			t.Error("a topic that the backup does not have")
		}
		if _, err := backup.OpenRecords(t.Context(), place(t, t.TempDir())); err == nil {
			t.Error("an empty place opens")
		}
	})
}
