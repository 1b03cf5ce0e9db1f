package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/internal/sleep"
)

const (
	ledgerTopic    = "ledger"    // holds a record of each writer's transaction
	copyTopic      = "copies"    // holds the copies of the ledger's records
	compactedTopic = "compacted" // cleanup.policy=compact
	expiringTopic  = "expiring"  // cleanup.policy=compact,delete

	retention       = 10 * time.Second // of expiringTopic
	deleteRetention = 2 * time.Second  // shorter than most outages of a node
)

var (
	ledgerParts    = []part{{ledgerTopic, 0}, {ledgerTopic, 1}}
	copyPart       = part{copyTopic, 0}
	compactedParts = []part{{compactedTopic, 0}, {compactedTopic, 1}, {expiringTopic, 0}}
	writtenParts   = slices.Concat(ledgerParts, compactedParts)
	historyParts   = append([]part{copyPart}, writtenParts...)
	stateParts     = []part{{"__transaction_state", 0}, {"__transaction_state", 1}}
	movedParts     = slices.Concat(stateParts, historyParts)
)

func (p part) compacted() bool { return slices.Contains(compactedParts, p) }

// brokerConfigs returns broker configs with which all compacted topics, including the internal topics, are cleaned
// every few seconds. With the smallest buffer, most passes clean only a part of the log.
func brokerConfigs(rng *rand.Rand) map[string]string {
	return map[string]string{
		// Most of the default 50 partitions stay empty, and only cost time.
		"offsets.topic.num.partitions":         []string{"2", "3", "4", "5", "6", "7", "8", "50"}[rng.IntN(8)],
		"log.cleaner.dedupe.buffer.size":       fmt.Sprint(1024 << rng.IntN(3)),
		"log.cleaner.io.max.bytes.per.second":  fmt.Sprint(256 << 10 << rng.IntN(6)), // faults interrupt slow passes
		"log.cleaner.delete.retention.ms":      fmt.Sprint(deleteRetention.Milliseconds()),
		"log.cleaner.max.compaction.lag.ms":    "4000",
		"transaction.state.log.num.partitions": "2",
		"group.consumer.session.timeout.ms":    "15000", // a run waits this long for each crashed member
	}
}

// anyCodec returns the option for a random codec. It leaves out zstd, because the finalizer of franz-go's decoder
// closes a channel from outside the synctest bubble.
func anyCodec(rng *rand.Rand) kgo.Opt {
	return kgo.ProducerBatchCompression([]kgo.CompressionCodec{kgo.NoCompression(), kgo.NoCompression(),
		kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression()}[rng.IntN(5)])
}

// createHistory creates the transactional and compacted topics. It waits for the cluster level that they need, because
// the cluster refuses a compacted topic below that level.
func (r *run) createHistory(ctx context.Context) error {
	for _, t := range []struct {
		name, policy string
		partitions   int32
	}{{compactedTopic, "compact", 2}, {expiringTopic, "compact,delete", 1}, {ledgerTopic, "delete", 2},
		{copyTopic, "delete", 1}} {
		configs := map[string]*string{"cleanup.policy": &t.policy}
		if t.policy != "delete" {
			configs["segment.ms"], configs["min.cleanable.dirty.ratio"] = new("500"), new("0.1")
			configs["retention.ms"] = new(fmt.Sprint(retention.Milliseconds()))
		}
		if err := eventually(ctx, func() error {
			_, err := r.admin.CreateTopic(ctx, t.partitions, 3, configs, t.name)
			if errors.Is(err, kerr.TopicAlreadyExists) {
				return nil
			}
			return err
		}); err != nil {
			return fmt.Errorf("create topic %s: %w", t.name, err)
		}
	}
	r.history = &history{t: r.t, clocks: r.c.clocks, deleteRetention: deleteRetention, ends: map[part]int64{},
		stable: map[part]int64{}}
	return nil
}

// runHistory runs the clients of the transactional and compacted topics until ctx is done.
func (r *run) runHistory(ctx context.Context) {
	if r.createHistory(ctx) != nil {
		return // the topics are created after the faults
	}
	var clients sync.WaitGroup
	for slot := range 2 {
		clients.Go(func() { r.transact(ctx, slot) })
		clients.Go(func() { r.churnCopiers(ctx, slot) })
	}
	clients.Go(func() { r.updateKeys(ctx) })
	clients.Go(func() { r.sampleReplicas(ctx) })
	clients.Wait()
}

// updateKeys writes to the compacted topics without transactions until ctx is done, and then waits for all
// acknowledgements.
func (r *run) updateKeys(ctx context.Context) {
	rng, always := r.newRand(12), &transaction{"the idempotent producer", committed}
	cl, err := r.newClient(r.newHost(), anyCodec(rng), kgo.UnknownTopicRetries(-1))
	if err != nil {
		r.t.violation("producer of keys: %v", err)
		return
	}
	defer cl.Close()
	for ; ctx.Err() == nil; sleep.For(ctx, between(rng, 0, 200*time.Millisecond)) {
		p := compactedParts[rng.IntN(len(compactedParts))]
		for range 1 + rng.IntN(10) {
			cl.Produce(context.Background(), r.history.add(newWrite(rng, p, always)), func(rec *kgo.Record, err error) {
				if err != nil {
					r.t.violation("produce a key to %v: %v", p, err)
					return
				}
				r.history.locate(rec)
			})
		}
	}
	if err := cl.Flush(r.timeout()); err != nil {
		r.t.violation("flush the producer of keys: %v", err)
	}
}

// newReader returns a client for readReplica. Its version of Fetch identifies topics by name.
func (r *run) newReader() (*kgo.Client, error) {
	return r.newClient(r.newHost(), kgo.MaxVersions(kversion.V3_0_0()))
}

// sampleReplicas reads random replicas until ctx is done. A replica may be a follower that is cut off or catching up.
func (r *run) sampleReplicas(ctx context.Context) {
	cl, err := r.newReader()
	if err != nil {
		r.t.violation("reader of replicas: %v", err)
		return
	}
	defer cl.Close()
	for rng := r.newRand(13); ctx.Err() == nil; sleep.For(ctx, between(rng, 0, 300*time.Millisecond)) {
		v := view{part: historyParts[rng.IntN(len(historyParts))], node: 1 + rng.IntN(len(r.c.nodes))}
		if !v.compacted() || rng.IntN(4) == 0 { // the read may begin inside a transaction or at a removed offset
			v.from = max(0, r.history.end(v.part)-rng.Int64N(200))
		}
		_, _ = r.takeView(ctx, cl, v, 4<<10<<rng.IntN(8)) // the node may be down, or have no replica
	}
}

// takeView reads a replica and adds the result to the history. A reader may miss a tombstone if several generations
// become current during the read, as happens on a follower that catches up. So takeView reads a compacted replica
// twice, and fails if a record has disappeared meanwhile.
func (r *run) takeView(ctx context.Context, cl *kgo.Client, v view, fetchBytes int32) (*view, error) {
	if running := r.c.nodes[v.node-1].running(); running != nil && v.topic == expiringTopic {
		for _, replica := range running.Status().Replicas {
			if replica.Topic == v.topic {
				v.from = max(v.from, int64(replica.LogStart))
			}
		}
	}
	again := v
	err := r.readReplica(ctx, cl, &v, fetchBytes)
	if start := r.history.starts[v.part]; err == nil && v.from < start { // a follower may apply the log start late
		err = fmt.Errorf("the replica starts at offset %d, but the backup starts at offset %d", v.from, start)
	}
	if err == nil && v.compacted() {
		err = r.readReplica(ctx, cl, &again, 1<<20)
		if err == nil && !slices.Equal(v.records, again.records[:min(len(v.records), len(again.records))]) {
			err = errors.New("the replica was cleaned during the read")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read %v on node %d: %w", v.part, v.node, err)
	}
	r.history.views = append(r.history.views, &v)
	r.facts.count(&r.facts.counts.Views)
	return &v, nil
}

// readReplica fills a view with the records from v.from up to the last stable offset.
func (r *run) readReplica(ctx context.Context, cl *kgo.Client, v *view, fetchBytes int32) error {
	for v.end = v.from; ; {
		req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		asked.Partition = v.partition
		asked.FetchOffset = v.end
		asked.PartitionMaxBytes = fetchBytes
		req.IsolationLevel = 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: v.topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
		resp, err := req.RequestWith(ctx, cl.Broker(v.node))
		if err != nil {
			return err
		}
		opts := kgo.ProcessFetchPartitionOpts{Offset: v.end, Topic: v.topic, Partition: v.partition,
			IsolationLevel: kgo.ReadCommitted()}
		got, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], decompressor, nil)
		v.logStart, v.highWatermark = got.LogStartOffset, got.HighWatermark
		r.c.clocks.date(v)
		gone := v.end == 0 && errors.Is(got.Err, kerr.OffsetOutOfRange)
		if v.topic != expiringTopic && (got.Err == nil || gone) {
			r.t.expect(logStartKept, v.logStart == 0 && !gone, "%v: the log starts at %d: %v", v, v.logStart, got.Err)
		}
		if _, isCode := errors.AsType[*kerr.Error](got.Err); got.Err != nil && !isCode {
			r.t.violation("decode offset %d of %v on node %d: %v", v.end, v.part, v.node, got.Err)
		}
		for _, rec := range got.Records {
			v.records = append(v.records, r.history.read(rec))
		}
		if got.Err != nil || next >= got.LastStableOffset {
			v.end = next
			return got.Err
		} else if next == v.end {
			return fmt.Errorf("no batch at offset %d, below the last stable offset %d", next, got.LastStableOffset)
		}
		v.end = next
	}
}

var decompressor = kgo.DefaultDecompressor()

// verifyHistory checks the transactional and compacted topics, and the copies of the ledger.
func (r *run) verifyHistory(ctx context.Context) error {
	if err := r.verifyViews(ctx, historyParts); err != nil {
		return err
	}
	offsets, err := r.copierOffsets(ctx)
	if err != nil {
		return err
	}
	for _, p := range ledgerParts {
		at, _ := offsets.Lookup(p.topic, p.partition)
		r.history.checkCopies(p, at.At)
		if err := r.compareReplicas(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// verifyViews reads every replica of the partitions to its end, waits for compaction, and checks all views.
func (r *run) verifyViews(ctx context.Context, parts []part) error {
	if err := r.readAll(ctx, parts); err != nil {
		return err
	}
	defer r.history.checkViews()
	r.c.clocks.catchUp()
	compacted := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return !p.compacted() })
	return r.awaitViews(ctx, compacted, compactionCompletes, func(v *view) error {
		keys := map[string]bool{}
		for _, w := range v.records {
			if keys[string(w.key)] || w.value == nil && w.offset < v.end-1 {
				return fmt.Errorf("%v: compaction has not removed %v, or its predecessor", v, w)
			}
			keys[string(w.key)] = true
		}
		return nil
	})
}

// readAll waits until no replica of the partitions is behind or has an open transaction, and reads each replica.
func (r *run) readAll(ctx context.Context, parts []part) error {
	return r.awaitViews(ctx, parts, endReached, func(v *view) error {
		if want := max(v.highWatermark, r.history.end(v.part)); v.end < want {
			return fmt.Errorf("%v, but the last stable offset should be %d", v, want)
		}
		return nil
	})
}

// awaitViews takes views of all replicas of the partitions, until the views pass the check of a property.
func (r *run) awaitViews(ctx context.Context, parts []part, checked property, check func(*view) error) error {
	cl, err := r.newReader()
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, p := range parts {
		wait := time.Duration(0)
		if err := r.t.check(checked, eventually(ctx, func() error {
			placed, err := r.placement(ctx, p)
			for i := 0; i < len(placed.Replicas) && err == nil; i++ {
				var v *view
				if v, err = r.takeView(ctx, cl, view{part: p, node: int(placed.Replicas[i])}, 1<<20); err == nil {
					err = check(v)
				}
			}
			if err != nil {
				sleep.For(ctx, wait) // each attempt reads whole replicas
				wait += 100 * time.Millisecond
			}
			return err
		})); err != nil {
			return err
		}
	}
	return nil
}
