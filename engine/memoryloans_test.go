package engine

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// fillCache writes more than the cache of recent entries holds, and returns the size of the leader's cache.
func (b *repairBed) fillCache(cl *kgo.Client) int64 {
	b.t.Helper()
	leader := b.nodes[b.leader("t", 0)-1]
	value := make([]byte, 16<<10)
	for range leader.memory.TailMax/int64(len(value)) + 1 {
		if err := cl.ProduceSync(b.ctx(), &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
			b.t.Fatal(err)
		}
	}
	return leader.raft.CachedBytes()
}

func TestStateShrinksTheCache(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		cl := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		defer cl.Close()
		before := b.fillCache(cl)
		if b.firstBatches(0, 1e6) == nil {
			return errors.New("the producers have not used up their budget")
		}
		pass(time.Second)
		after := b.fillCache(cl)
		if after > before*98/100 { // the producers take back a loan of 4 % of the cache
			return fmt.Errorf("the cache has %d bytes beside the producers, and had %d without them", after, before)
		}
		return nil
	}, func(c *Config) {
		c.Limits.MemoryBytes = memoryMin
		c.WAL.SegmentBytes, c.WAL.BudgetBytes, c.WAL.TailBytes = 8<<20, 32<<20, 0
	})
}
