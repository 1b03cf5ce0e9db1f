package engine

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/wal/vfs"
)

// While a sync is blocked, no acks=all or acks=1 request is acknowledged, and no consumer sees the records. The test
// relies on the order of events: the sync starts, requests on other connections complete, and the produce request is
// still pending. It completes after the sync is released.
func TestHeldSync(t *testing.T) {
	for name, opts := range map[string][]kgo.Opt{
		"acks=all": nil,
		"acks=1":   {kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				gate := vfs.NewGate(vfs.OpDatasync)
				b := newTestNode(t, faulty(gate.Plan, nil))
				t.Cleanup(gate.Open) // before the node is closed
				b.topic("t", 1)
				b.produce("t", 0, "before")
				answered := make(chan *kmsg.ProduceResponse, 1)
				cl, ctx := b.client(append(opts, byName())...), testCtx(t)
				if err := cl.Ping(ctx); err != nil {
					t.Fatal(err)
				}
				gate.Shut()
				go func() {
					resp, err := cl.Broker(1).Request(ctx, produceRequest("t", 0, testBatch(1, 100)))
					if err != nil {
						t.Error(err)
						answered <- nil
						return
					}
					answered <- resp.(*kmsg.ProduceResponse)
				}()
				await(t, "the sync of the batch to block", gate.Waiting())
				other := b.client(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck()))
				for range 20 {
					ask[*kmsg.MetadataResponse](b, other, kmsg.NewPtrMetadataRequest())
					p := other.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte("unasked")})
					if p.FirstErr() != nil {
						t.Fatal(p.FirstErr())
					}
					resp := ask[*kmsg.FetchResponse](b, other, fetchRequest("t", b.partition("t", 0).Topic, 0, 1))
					if p := resp.Topics[0].Partitions[0]; p.HighWatermark != 1 || len(p.RecordBatches) > 0 {
						t.Fatalf("a consumer sees records that are not durable: %+v", p)
					}
				}
				if o := b.partition("t", 0).Offsets(); o.HighWatermark != 1 || o.LogEnd < 2 {
					t.Fatalf("offsets %+v, want the batch appended and not committed", o)
				}
				select {
				case resp := <-answered:
					t.Fatalf("acknowledged before the sync: %+v", resp)
				default:
				}
				gate.Open()
				resp := await(t, "the response after the sync", answered)
				if resp == nil || resp.Topics[0].Partitions[0].ErrorCode != 0 ||
					resp.Topics[0].Partitions[0].BaseOffset != 1 {
					t.Fatalf("after the sync: %+v", resp)
				}
			})
		})
	}
}

// A power cut during a blocked sync may lose or keep the batch, which was never acknowledged. Batches that were
// acknowledged earlier survive.
func TestHeldSyncCut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		gate := vfs.NewGate(vfs.OpDatasync)
		b := newTestNode(t, faulty(gate.Plan, nil))
		b.topic("t", 1)
		b.produce("t", 0, "before")
		gate.Shut()
		cl, ctx := b.client(byName()), testCtx(t)
		codes := make(chan int16, 1)
		go func() {
			code := int16(-100)
			if resp, err := cl.Broker(1).Request(ctx, produceRequest("t", 0, testBatch(1, 100))); err == nil {
				code = resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
			}
			codes <- code
		}()
		await(t, "the sync of the batch to block", gate.Waiting())
		kept := b.mem.PowerCut(1)
		gate.Open()
		if code := await(t, "the end of the request", codes); code == 0 {
			t.Error("acknowledged without a sync")
		}
		_ = b.node.Close() // its disk is gone
		b.mem, b.cfg.FS = kept, kept
		b.open()
		if r := b.consume("t", 0, 0, 1)[0]; string(r.Value) != "before" {
			t.Errorf("offset 0 holds %q", r.Value)
		}
	})
}
