package engine

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
)

// Topics are created and deleted under produce and fetch load. Every request succeeds or fails with an expected code,
// and the node stays healthy.
func TestLoadDeleteTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("stays", 1)
		b.topic("goes", 2)
		allowed := map[int16]bool{
			0: true, kerr.UnknownTopicOrPartition.Code: true, kerr.NotLeaderForPartition.Code: true,
			kerr.UnknownTopicID.Code: true, kerr.OffsetOutOfRange.Code: true,
		}
		var stop atomic.Bool
		var wg sync.WaitGroup
		loop := func(one func(n uint64) int16) {
			wg.Go(func() {
				for n := uint64(1); !stop.Load(); n++ {
					if code := one(n); !allowed[code] {
						t.Errorf("unexpected error code: %v", kerr.ErrorForCode(code))
						return
					}
				}
			})
		}
		var acked atomic.Uint64
		ctx := testCtx(t)
		for part := range int32(2) {
			cl := b.client(byName())
			loop(func(n uint64) int16 {
				resp, err := cl.Broker(1).Request(ctx, produceRequest("goes", part, testBatch(n, 2000)))
				return partCode(t, resp, err)
			})
			loop(func(uint64) int16 {
				id := [16]byte{1}
				if topic, ok := b.node.backend.Topic("goes"); ok {
					id = topic.ID
				}
				resp, err := cl.Broker(1).Request(ctx, fetchRequest("goes", id, part, 0, shortWait))
				return partCode(t, resp, err)
			})
		}
		cl := b.client(byName())
		loop(func(n uint64) int16 {
			resp, err := cl.Broker(1).Request(ctx, produceRequest("stays", 0, testBatch(n, 2000)))
			code := partCode(t, resp, err)
			if code == 0 {
				acked.Store(n)
			}
			return code
		})
		adm := b.admin()
		for i := 0; i < 25 || acked.Load() == 0; i++ {
			if _, err := adm.DeleteTopic(ctx, "goes"); err != nil {
				t.Fatal(err)
			}
			if _, err := adm.CreateTopic(ctx, 2, 1, nil, "goes"); err != nil {
				t.Fatal(err)
			}
		}
		stop.Store(true)
		wg.Wait()
		if err := b.node.Err(); err != nil {
			t.Fatal(err)
		}
		b.restart()
		if _, end := b.offsets("stays", 0); end != int64(acked.Load()) {
			t.Errorf("topic stays ends at offset %d, but %d batches were acknowledged", end, acked.Load())
		}
	})
}

// partCode returns the error code of a produce or fetch response.
func partCode(t *testing.T, resp kmsg.Response, err error) int16 {
	if err != nil {
		t.Errorf("no response: %v", err)
		return -1
	}
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.FetchResponse:
		if r.ErrorCode != 0 || len(r.Topics) == 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	}
	return -1
}

// Close under load does not wait for a long fetch, which would outlast the context of the producers. After the restart,
// every acknowledged record exists exactly once.
func TestLoadClose(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.cfg.KafkaAddr = b.node.KafkaAddr()
		b.topic("load", 4)
		id := b.partition("load", 0).Topic
		ctx := testCtx(t)
		var mu sync.Mutex
		acked := map[string]int64{}
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for p := range int32(4) {
			cl := b.client(kgo.ProducerLinger(0), kgo.MaxBufferedRecords(100))
			wg.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-stop:
						_ = cl.Flush(ctx)
						return
					default:
					}
					cl.Produce(ctx, &kgo.Record{Topic: "load", Partition: p, Value: fmt.Appendf(nil, "%d/%d", p, n)},
						func(r *kgo.Record, err error) {
							if err != nil {
								t.Errorf("%s: %v", r.Value, err)
								return
							}
							mu.Lock()
							acked[string(r.Value)] = r.Offset
							mu.Unlock()
						})
				}
			})
		}
		poll := b.client()
		wg.Go(func() { // long-polls at an offset that the log never reaches
			for sleep.For(ctx, clientDelay) { // a refused connection takes no time
				select {
				case <-stop:
					return
				default:
				}
				_, _ = fetchRequest("load", id, 0, 1<<40,
					func(r *kmsg.FetchRequest) { r.MaxWaitMillis = 600_000 }).RequestWith(ctx, poll)
			}
		})
		count := func() int { mu.Lock(); defer mu.Unlock(); return len(acked) }
		for range 3 {
			goal := count() + 2000
			until(t, "records are acknowledged", func() bool { return count() >= goal })
			b.restart()
		}
		close(stop)
		wg.Wait()
		b.wantExactly("load", 4, acked)
	})
}

// wantExactly checks that a topic contains exactly the acknowledged records, at their acknowledged offsets.
func (b *testNode) wantExactly(topic string, parts int32, acked map[string]int64) {
	b.t.Helper()
	total := 0
	for p := range parts {
		_, end := b.offsets(topic, p)
		for _, r := range b.consume(topic, p, 0, int(end)) {
			at, ok := acked[string(r.Value)]
			if !ok || at != r.Offset {
				b.t.Fatalf("%s at %d-%d, acknowledged %v at %d", r.Value, p, r.Offset, ok, at)
			}
			total++
		}
	}
	if total != len(acked) {
		b.t.Errorf("%d records, %d acknowledged", total, len(acked))
	}
}

func shortWait(r *kmsg.FetchRequest) { r.MaxWaitMillis = 5 }
