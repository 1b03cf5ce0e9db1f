package engine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// On the smallest nodes, the largest records exceed the mailboxes, the queues to the peers and the budget for Fetch
// responses. They are still replicated and consumed.
func TestLargestRecordsPassTheSmallestBuffers(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		most, budgets := b.nodes[0].batchBytesMax(), b.nodes[0].memory
		if most != memoryMin/8-requestHeadBytes || most <= max(budgets.Mailbox, budgets.PeerQueues, budgets.Fetches) {
			return fmt.Errorf("the largest batch has %d bytes with the budgets %+v", most, budgets)
		}
		b.topic("large", 1, 3, "max.message.bytes", fmt.Sprint(most), "min.insync.replicas", "3")
		cl := b.client(kgo.ProducerBatchMaxBytes(int32(most)), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.DefaultProduceTopic("large"), kgo.ConsumeTopics("large"))
		value := bytes.Repeat([]byte{'v'}, int(most)-100)
		if err := cl.ProduceSync(b.ctx(), kgo.SliceRecord(value), kgo.SliceRecord(value)).FirstErr(); err != nil {
			return err
		}
		for i := range 2 {
			if f := cl.PollRecords(b.ctx(), 1); f.NumRecords() != 1 || !bytes.Equal(f.Records()[0].Value, value) {
				return fmt.Errorf("record %d is missing or differs: %v", i, f.Errors())
			}
		}
		return nil
	}, func(c *Config) {
		c.Limits.MemoryBytes, c.WAL = memoryMin, WALConfig{SegmentBytes: 9 << 20, SpareSegments: 1}
	})
}
