package backup_test

import (
	"fmt"
	"testing"
	"time"

	"dyno/engine/backup"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// lookups returns the answers of partition 0 to each kind of ListOffsets, with searches around the given time. It also
// reads until a record or a marker has the last offset, as clients do that wait for their position to reach the end.
func (c *cluster) lookups(topic string, ms int64) map[string]string {
	c.t.Helper()
	adm, ctx, out := c.admin(), soon(c.t), map[string]string{}
	note := func(name string, all kadm.ListedOffsets) {
		o := all[topic][0]
		out[name] = fmt.Sprint(o.Offset, " at ", o.Timestamp, o.Err)
	}
	note("start", must(adm.ListStartOffsets(ctx, topic)))
	note("end", must(adm.ListEndOffsets(ctx, topic)))
	note("stable", must(adm.ListCommittedOffsets(ctx, topic)))
	note("newest", must(adm.ListMaxTimestampOffsets(ctx, topic)))
	for delta := range int64(12) {
		note(fmt.Sprint("time ", delta), must(adm.ListOffsetsAfterMilli(ctx, ms+delta, topic)))
	}
	reader := c.client(kgo.ConsumeTopics(topic), kgo.KeepControlRecords(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer reader.Close()
	for at, end := c.offsets(topic, 0); at < end; {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("the reader of %s stays at offset %d of %d: %v", topic, at, end, err)
		}
		for r := range fetches.RecordsAll() {
			if at = r.Offset + 1; !r.Attrs.IsControl() {
				out["records"] += fmt.Sprint(r.Offset, " ")
			}
		}
	}
	return out
}

// TestSameLookups: a restored topic answers as its original does, and so does a copy of the restored topic.
func TestSameLookups(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, ms := startQuick(t), time.Now().Add(-time.Hour).UnixMilli()
		plain, txn := c.client(kgo.ManualFlushing()), c.client(kgo.ManualFlushing(), kgo.TransactionalID("x"))
		batch := func(cl *kgo.Client, topic string, deltas ...int64) {
			first := kgo.AbortingFirstErrPromise(cl)
			for i, d := range deltas {
				cl.Produce(soon(t), &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Append(nil, "v", d),
					Timestamp: time.UnixMilli(ms + d)}, first.Promise())
			}
			must(0, cl.Flush(soon(t)))
			must(0, first.Err())
		}
		topics := []string{"plain", "emptied", "compacted", "beheaded", "committed", "aborted", "trimmed"}
		for _, topic := range topics {
			c.topic(topic, 1, eager("delete"))
			batch(plain, topic, 1, 3, 2)
		}
		for _, topic := range topics[4:] {
			must(0, txn.BeginTransaction())
			batch(txn, topic, 6, 4, 5, 8, 7, 7)
			finish(t, txn, topic == "committed", topic)
		}
		batch(plain, "compacted", 5, 4)
		c.set("compacted", "cleanup.policy", "compact")
		c.awaitCleaned("compacted", "v3")
		batch(plain, "beheaded", 11, 4, 2) // compaction removes the record whose time is the batch's first timestamp
		batch(plain, "beheaded", 6)
		c.set("beheaded", "cleanup.policy", "compact")
		c.awaitCleaned("beheaded", "v11")
		// So that the search uses the restored batches, not a cleaned copy.
		c.set("beheaded", "cleanup.policy", "delete")
		c.begin("plain", 0, 2)
		c.begin("emptied", 0, 3)
		c.begin("trimmed", 0, 4)
		for range 2 {
			to := place(t, t.TempDir())
			c.take(to)
			next := restored(t, to)
			for _, topic := range topics {
				same(t, topic, next.lookups(topic, ms), c.lookups(topic, ms))
			}
			c = next
		}
	})
}

// TestFormat2: a backup without placeholders is restored with one at the end of each partition that ends in a gap.
func TestFormat2(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := startQuick(t)
		must(backup.Restore(soon(t), place(t, "testdata/format2"), backup.Target{Client: c.opts()}))
		c.holds("t", "0:a=plain 2:c=1 3:c=2 7:e=3 8:- end 9")
		c.holds("void", "1:- end 2")
		if got := c.lookups("t", 0)["records"] + c.lookups("void", 0)["records"]; got != "0 2 3 7 " {
			t.Errorf("the readers got the offsets %s", got)
		}
	})
}
