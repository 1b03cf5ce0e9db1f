package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// firstBatches appends the first batch of each of the producers [from, to) to the topic t.
func (b *repairBed) firstBatches(from, to int64) (err error) {
	const inFlight = 2048
	h, done := b.localReplica(b.leader("t", 0), "t"), make(hosting.Submitted, inFlight)
	for ; from < to && err == nil; from += inFlight {
		n := min(inFlight, to-from)
		for i := range n {
			a := &partition.Append{Reply: done}
			a.Data, a.Wait = sequencedOf(1, 1, 1e6+from+i, 0, 0), replica.WaitCommit
			if err := h.Append(a); err != nil {
				return err
			}
		}
		for range n {
			if failed := <-done; failed != nil {
				err = failed
			}
		}
	}
	return err
}

// A burst of producers fills the budget of a follower. The leader then refuses new producers, and still recognizes the
// retry of the first producer. Another topic still gets new producers. A shorter expiry ends the refusals, and deleting
// the topics frees the budget.
func TestBudgetForProducers(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.awaitNewestLevel()
		leader := b.leader("t", 0)
		small := leader%3 + 1
		b.stop(small)
		b.cfg[small-1].Limits.MemoryBytes = memoryMin
		b.start(small)
		pass(2 * time.Second) // the restarted node learns the leader
		b.createTopicOn("other", leader, small)
		most := b.nodes[small-1].replicas.ProducerStats().Max
		if err := b.firstBatches(0, most); err != nil {
			return err
		}
		pass(5 * time.Second)
		retried, refused := b.firstBatches(0, 1), b.firstBatches(most, most+1)
		end := b.localReplica(leader, "t").Offsets().LogEnd
		if retried != nil || end != ids.Offset(bedRecords+most) || !errors.Is(refused, replica.ErrOverloaded) {
			return fmt.Errorf("the log ends at %d; the retry: %v; the new producer: %v", end, retried, refused)
		}
		if err := b.client().ProduceSync(b.ctx(), &kgo.Record{Topic: "other"}).FirstErr(); err != nil {
			return fmt.Errorf("a new producer of another topic: %w", err)
		}
		pass(5 * time.Second)
		web := healthCluster{b.testCluster}
		page := web.get(leader, "/") + web.get(leader, "/metrics")
		if !strings.Contains(page, "memory for producers") || !strings.Contains(page, "no new producer: t;") ||
			!strings.Contains(page, "batches were refused") || !strings.Contains(page, "producers_refused_total 1") {
			return fmt.Errorf("the limit is not reported:\n%s", page)
		}
		admin := kadm.NewClient(b.client())
		_, err := admin.AlterBrokerConfigs(b.ctx(), []kadm.AlterConfig{change("producer.id.expiration.ms", "5000")})
		err = errors.Join(err, within(time.Minute, func() error { return b.firstBatches(most, most+1) }))
		_, deleteErr := admin.DeleteTopics(b.ctx(), "t", "other")
		if pass(time.Second); b.nodes[leader-1].replicas.ProducerStats().Producers != 0 {
			return errors.New("the deleted topic still uses the budget")
		}
		return errors.Join(err, deleteErr)
	}, func(c *Config) {
		c.Limits.RetentionEvery = 5 * time.Second
		c.WAL.SegmentBytes, c.WAL.BudgetBytes = 1<<20, 8<<20
	})
}

// A producer continues its sequence in a recreated topic. It gets only errors that all clients retry, and its second
// batch does not overtake the first batch, which arrived before the topic existed.
func TestSequenceInRecreatedTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		cl := b.client(byName())
		put := func(seq int32) int16 { return b.rawProduce(cl, "again", 0, sequenced(1, 77, 0, seq)).ErrorCode }
		b.topic("again", 1)
		wantCode(t, "the old topic", put(0), nil)
		if _, err := b.admin().DeleteTopic(testCtx(t), "again"); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "no topic", put(1), kerr.UnknownTopicOrPartition)
		b.topic("again", 1)
		for _, seq := range []int32{2, 1, 2} {
			wantCode(t, fmt.Sprint("sequence ", seq), put(seq), kerr.NotEnoughReplicas)
		}
		wantCode(t, "the retry of the first batch", put(1), nil)
		wantCode(t, "the retry of the second batch", put(2), nil)
	})
}
