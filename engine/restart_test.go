package engine

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// restartModes lists the ways to stop and restart a node. All acknowledged data must survive each of them.
var restartModes = map[string]func(*testNode){
	"close": (*testNode).restart,
	"cut":   func(b *testNode) { b.powerCut(7) },
}

func TestRestartKeeps(t *testing.T) {
	t.Parallel()
	for name, end := range restartModes {
		for _, log := range []string{"large log", "small log"} {
			t.Run(name+"/"+log, func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					b := newTestNode(t, func(c *Config) {
						if log == "small log" {
							smallLog(c)
						}
					})
					made := b.topic("keep", 3, "retention.ms", "123456789")
					if err := b.setBroker(false, "num.partitions", "4"); err != nil {
						t.Fatal(err)
					}
					want := numbered(200, 1000)
					for range 3 {
						_, before := b.offsets("keep", 2)
						for i := 0; i < len(want); i += 20 {
							b.produce("keep", 2, want[i:i+20]...)
						}
						_, epoch := b.partition("keep", 2).Leader()
						end(b)
						if _, now := b.partition("keep", 2).Leader(); now <= epoch {
							t.Errorf("leader epoch %d after %d", now, epoch)
						}
						if start, end := b.offsets("keep", 2); start != 0 || end != before+200 {
							t.Fatalf("log is [%d, %d), want [0, %d)", start, end, before+200)
						}
						b.wantValues("keep", 2, before, want...)
					}
					if v, _ := b.topicConfig("keep", "retention.ms"); v != "123456789" {
						t.Errorf("retention.ms is %s", v)
					}
					list, err := b.admin().ListTopics(testCtx(t))
					if err != nil || len(list) != 1 || list["keep"].ID != made.ID || len(list["keep"].Partitions) != 3 {
						t.Errorf("topics: %+v, %v", list, err)
					}
					if on, parts, _ := b.node.backend.AutoCreate(); !on || parts != 4 {
						t.Errorf("auto create %v with %d partitions, want 4", on, parts)
					}
				})
			})
		}
	}
}

// A producer ID is never issued twice, even after a restart.
func TestRestartProducerIDs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		seen := map[int64]bool{}
		for run := range 4 {
			cl := b.client()
			for range 5 {
				resp := ask[*kmsg.InitProducerIDResponse](b, cl, kmsg.NewPtrInitProducerIDRequest())
				if resp.ErrorCode != 0 || resp.ProducerEpoch != 0 || seen[resp.ProducerID] {
					t.Fatalf("run %d: %+v, seen before: %v", run, resp, seen[resp.ProducerID])
				}
				seen[resp.ProducerID] = true
			}
			if run%2 == 0 {
				b.restart()
			} else {
				b.powerCut(uint64(run))
			}
		}
	})
}

// sequenced is like testBatch, but for an idempotent producer.
func sequenced(n uint64, producer int64, epoch int16, seq int32) []byte {
	return sequencedOf(n, 50, producer, epoch, seq)
}

func sequencedOf(n uint64, size int, producer int64, epoch int16, seq int32) []byte {
	raw := testBatch(n, size)
	var rb kmsg.RecordBatch
	if err := rb.ReadFrom(raw); err != nil {
		panic("BUG: " + err.Error())
	}
	rb.ProducerID, rb.ProducerEpoch, rb.FirstSequence = producer, epoch, seq
	out := rb.AppendTo(nil)
	sum := batchSum(out)
	out[17], out[18], out[19], out[20] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
	return out
}

// A retried batch gets its original response, even after a restart and after the batch was offloaded to files. A batch
// with an out-of-order sequence is rejected.
func TestRestartDedup(t *testing.T) {
	for name, end := range restartModes {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				b := newTestNode(t, smallLog)
				b.topic("dedup", 1)
				b.topic("noise", 1)
				id := ask[*kmsg.InitProducerIDResponse](b, b.client(), kmsg.NewPtrInitProducerIDRequest()).ProducerID
				send := func(seq int32, epoch int16) *kmsg.ProduceResponseTopicPartition {
					return b.rawProduce(b.client(byName()), "dedup", 0, sequenced(uint64(seq), id, epoch, seq))
				}
				for seq := range int32(4) {
					if p := send(seq, 0); p.ErrorCode != 0 || p.BaseOffset != int64(seq) {
						t.Fatalf("sequence %d: %+v", seq, p)
					}
				}
				for range 2 {
					if p := send(3, 0); p.ErrorCode != 0 || p.BaseOffset != 3 {
						t.Errorf("retry of sequence 3: %+v, want offset 3 again", p)
					}
					wantCode(t, "a gap", send(9, 0).ErrorCode, kerr.OutOfOrderSequenceNumber)
					b.fill("noise", 0, 300) // several segments
					end(b)
				}
				if p := send(4, 0); p.ErrorCode != 0 || p.BaseOffset != 4 {
					t.Errorf("sequence 4 after two restarts: %+v", p)
				}
				if p := send(0, 1); p.ErrorCode != 0 || p.BaseOffset != 5 {
					t.Errorf("a new epoch: %+v", p)
				}
				wantCode(t, "the old epoch", send(5, 0).ErrorCode, kerr.InvalidProducerEpoch)
				if _, end := b.offsets("dedup", 0); end != 6 {
					t.Errorf("log ends at %d, want 6", end)
				}
			})
		})
	}
}

// One franz-go producer keeps running across broker restarts, and no record is lost or duplicated.
func TestRestartUnderProducer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.cfg.KafkaAddr = b.node.KafkaAddr() // the same port after every restart
		b.topic("live", 1)
		cl := b.client()
		n := 0
		for range 4 {
			var recs []*kgo.Record
			for range 50 {
				recs = append(recs, &kgo.Record{Topic: "live", Value: fmt.Appendf(nil, "%d", n)})
				n++
			}
			if err := cl.ProduceSync(testCtx(t), recs...).FirstErr(); err != nil {
				t.Fatal(err)
			}
			b.restart()
		}
		for i, r := range b.consume("live", 0, 0, n) {
			if string(r.Value) != fmt.Sprint(i) {
				t.Fatalf("offset %d holds %s", i, r.Value)
			}
		}
	})
}

// Deleted topics stay deleted, and leave neither files nor streams behind.
func TestRestartDeleted(t *testing.T) {
	for name, end := range restartModes {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				b := newTestNode(t, smallLog)
				for i := range 4 {
					b.topic(fmt.Sprint("t", i), 2)
					b.fill(fmt.Sprint("t", i), 0, 100)
				}
				until(t, "the first topic moves to files", func() bool { return b.partition("t0", 0).Files.Last() > 0 })
				if _, err := b.admin().DeleteTopics(testCtx(t), "t0", "t1", "t2"); err != nil {
					t.Fatal(err)
				}
				b.wantOnlyTopic("t3", 2) // the data is deleted immediately, not at the next start
				end(b)
				b.wantOnlyTopic("t3", 2)
				b.wantValues("t3", 0, 0, numbered(100, 1000)...)
			})
		})
	}
}

// wantOnlyTopic checks that the metadata, the WAL and the partition files contain only the given topic.
func (b *testNode) wantOnlyTopic(topic string, parts int) {
	b.t.Helper()
	list, err := b.admin().ListTopics(testCtx(b.t))
	if err != nil || !slices.Equal(list.Names(), []string{topic}) {
		b.t.Errorf("topics: %v, %v", list.Names(), err)
	}
	if s := b.node.log.Streams(); len(s) != parts+1 {
		b.t.Errorf("streams %v, want the metadata's and %d of %s", s, parts, topic)
	}
	names, err := b.mem.List(path.Join(testDir, datadir.PartitionsDir))
	if err != nil {
		b.t.Fatal(err)
	}
	for _, n := range names {
		if !strings.HasPrefix(n, fmt.Sprintf("%s-", b.partition(topic, 0).Topic)) {
			b.t.Errorf("%s remains from a deleted topic", n)
		}
	}
}

// If the power fails after a deletion is committed to the metadata but before the data is removed, the next start
// completes the deletion.
func TestRestartHalfDeleted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for seed := range uint64(8) {
			var armed atomic.Pointer[Node]
			var mem, kept *vfs.Mem
			cut := make(chan struct{})
			b := newTestNode(t, smallLog, func(c *Config) { mem = c.FS.(*vfs.Mem) }, faulty(func(c vfs.Call) vfs.Fault {
				node := armed.Load()
				if node == nil || c.Op != vfs.OpDatasync || !strings.HasSuffix(c.Name, ".wal") {
					return vfs.Fault{}
				}
				// The image shows when the deletion is durable. Counting syncs would not work, because reclaim may sync
				// at any time.
				if _, exists := node.meta.Image().Topic("goes"); !exists && armed.CompareAndSwap(node, nil) {
					kept = mem.PowerCut(seed)
					close(cut)
				}
				return vfs.Fault{}
			}, nil))
			for _, topic := range []string{"stays", "goes"} {
				b.topic(topic, 1)
				b.fill(topic, 0, 200)
			}
			b.awaitOffload()
			armed.Store(b.node)
			adm := b.admin()
			deleted := make(chan error, 1)
			ctx := testCtx(t)
			go func() {
				_, err := adm.DeleteTopic(ctx, "goes")
				deleted <- err
			}()
			await(t, "the power cut", cut)
			if err := await(t, "the end of the request", deleted); err == nil {
				t.Error("an interrupted deletion returned success")
			}
			_ = b.node.Close() // its disk is frozen
			b.mem, b.cfg.FS = kept, kept
			b.open()
			b.wantOnlyTopic("stays", 1)
			b.wantValues("stays", 0, 0, numbered(200, 1000)...)
			b.topic("goes", 1)
			if start, end := b.offsets("goes", 0); start != 0 || end != 0 {
				t.Errorf("seed %d: recreated topic has offsets [%d, %d), want none", seed, start, end)
			}
			b.close()
		}
	})
}

func TestRestartHundredsOfTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.WAL.SegmentBytes, c.WAL.BudgetBytes = 4<<20, 1<<30 })
		const topics = 300
		var names []string
		for i := range topics {
			names = append(names, fmt.Sprintf("many-%03d", i))
		}
		res, err := b.admin().CreateTopics(testCtx(t), 2, 1, nil, names...)
		if err != nil || res.Error() != nil {
			t.Fatal(err, res.Error())
		}
		var recs []*kgo.Record
		for _, n := range names {
			recs = append(recs, &kgo.Record{Topic: n, Partition: 1, Value: []byte(n)})
		}
		if err := b.client().ProduceSync(testCtx(t), recs...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		b.restart()
		b.powerCut(3)
		if n := len(b.node.replicas.List()); n != 2*topics {
			t.Errorf("%d partitions are hosted, want %d", n, 2*topics)
		}
		ends, err := b.admin().ListEndOffsets(testCtx(t), names...)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			if o, ok := ends.Lookup(n, 1); !ok || o.Err != nil || o.Offset != 1 {
				t.Errorf("%s-1: %+v", n, o)
			}
		}
	})
}
