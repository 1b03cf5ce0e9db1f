package loadgen_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// tamper rewrites the records of one batch, as a faulty broker might store them. It corrects the lengths, counts and
// batch checksum, so only the content reveals the change.
func tamper(t testing.TB, raw []byte, edit func([]kmsg.Record) []kmsg.Record) []byte {
	t.Helper()
	var b kmsg.RecordBatch
	if err := b.ReadFrom(raw); err != nil {
		t.Fatal(err)
	}
	var records []kmsg.Record
	for in := b.Records; len(in) > 0; {
		length, n := binary.Varint(in)
		var r kmsg.Record
		if err := r.ReadFrom(in[:n+int(length)]); err != nil {
			t.Fatal(err)
		}
		records = append(records, r)
		in = in[n+int(length):]
	}
	records = edit(records)
	b.Records = nil
	for i := range records {
		r := &records[i]
		r.OffsetDelta = int32(i)
		r.Length = 0
		r.Length = int32(len(r.AppendTo(nil)) - 1) // minus the one byte that encodes a zero length
		b.Records = r.AppendTo(b.Records)
	}
	b.NumRecords, b.LastOffsetDelta = int32(len(records)), int32(len(records)-1)
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = -1, -1, -1
	b.Length = 49 + int32(len(b.Records))
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], castagnoli))
	return out
}

// tamperOnce changes one batch of at least three records after the first few requests, and fails the test if there is
// no such batch. It clears the producer id of all other batches, to bypass the fake's sequence checks.
func tamperOnce(t testing.TB, c *kfake.Cluster, edit func([]kmsg.Record) []kmsg.Record) {
	var done atomic.Bool
	t.Cleanup(func() {
		if !done.Load() {
			t.Error("the fault was never injected")
		}
	})
	requests := 0
	loadtest.Watch(c, kmsg.Produce, func(req kmsg.Request) {
		requests++
		for _, topic := range req.(*kmsg.ProduceRequest).Topics {
			for i := range topic.Partitions {
				p := &topic.Partitions[i]
				e := func(r []kmsg.Record) []kmsg.Record { return r }
				if count := binary.BigEndian.Uint32(p.Records[57:]); requests > 3 && count >= 3 && !done.Swap(true) {
					e = edit
				}
				p.Records = tamper(t, p.Records, e)
			}
		}
	})
}

// mislabel marks one batch with the wrong codec.
func mislabel(c *kfake.Cluster, codec kgo.CompressionCodecType) {
	requests := 0
	loadtest.Watch(c, kmsg.Produce, func(req kmsg.Request) {
		requests++
		if requests == 5 {
			raw := req.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records
			raw[22] |= byte(codec)
			binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], castagnoli))
		}
	})
}

// turnChecksum makes the first fetch of a partition return a batch with a wrong checksum. The records are intact, so
// only the client's batch check can detect it.
func turnChecksum(c *kfake.Cluster) {
	var batch []byte // the first batch of a partition
	loadtest.Watch(c, kmsg.Produce, func(req kmsg.Request) {
		if batch == nil {
			batch = slices.Clone(req.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records)
			batch[17] ^= 1
		}
	})
	injected := false
	loadtest.On(c, kmsg.Fetch, func(req kmsg.Request) (kmsg.Response, error, bool) {
		fetch := req.(*kmsg.FetchRequest)
		if injected || len(fetch.Topics) == 0 || fetch.Topics[0].Partitions[0].FetchOffset > 0 {
			return nil, nil, false
		}
		injected = true
		resp, topic, part := fetch.ResponseKind().(*kmsg.FetchResponse), kmsg.NewFetchResponseTopic(),
			kmsg.NewFetchResponseTopicPartition()
		part.Partition, part.HighWatermark, part.LastStableOffset = fetch.Topics[0].Partitions[0].Partition, 10_000,
			10_000
		part.RecordBatches = batch
		topic.Topic, topic.TopicID, topic.Partitions = fetch.Topics[0].Topic, fetch.Topics[0].TopicID,
			append(topic.Partitions, part)
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
}

// TestInjectedFaultsAreCaught has the broker drop, duplicate, swap or corrupt one record. The verification must count
// it in exactly the right category. Every fault is a violation at acks=all, and only corruption is at acks=1.
func TestInjectedFaultsAreCaught(t *testing.T) {
	t.Parallel()
	for _, f := range []struct {
		name string
		edit func([]kmsg.Record) []kmsg.Record
		want [4]int64 // lost, duplicated, reordered, corrupted
		acks loadgen.Acks
		bad  bool
	}{
		{"none", func(r []kmsg.Record) []kmsg.Record { return r }, [4]int64{}, loadgen.AcksAll, false},
		{"drop", func(r []kmsg.Record) []kmsg.Record {
			return append(r[:1:1], r[2:]...)
		}, [4]int64{1, 0, 0, 0}, loadgen.AcksAll, true},
		{"duplicate", func(r []kmsg.Record) []kmsg.Record {
			return append(r, r[len(r)-1])
		}, [4]int64{0, 1, 0, 0}, loadgen.AcksAll, true},
		{"reorder", func(r []kmsg.Record) []kmsg.Record {
			r[0], r[1] = r[1], r[0]
			return r
		}, [4]int64{0, 0, 1, 0}, loadgen.AcksAll, true},
		{"corrupt", func(r []kmsg.Record) []kmsg.Record {
			r[1].Value[100] ^= 4
			return r
		}, [4]int64{1, 0, 0, 1}, loadgen.AcksAll, true},
		{"drop-acks-1", func(r []kmsg.Record) []kmsg.Record {
			return append(r[:1:1], r[2:]...)
		}, [4]int64{1, 0, 0, 0}, loadgen.AcksLeader, false},
		{"corrupt-acks-1", func(r []kmsg.Record) []kmsg.Record {
			r[1].Value[100] ^= 4
			return r
		}, [4]int64{1, 0, 0, 1}, loadgen.AcksLeader, true},
	} {
		for _, live := range []bool{false, true} {
			simtest.Parallel(t, fmt.Sprintf("%s/live=%t", f.name, live), func(t *simtest.T) {
				c := loadtest.Cluster(t)
				cfg := loadtest.Records(c, 10_000)
				cfg.Acks, cfg.VerifyLive = f.acks, live
				tamperOnce(t, c, f.edit)
				r := loadtest.Run(t, cfg)
				if got := [4]int64{*r.Lost, *r.Duplicated, *r.Reordered, *r.Corrupted}; got != f.want {
					t.Fatalf("lost, duplicated, reordered, corrupted = %v, want %v: %+v", got, f.want,
						r.Detail.Verification.Offences)
				}
				if bad := r.Violation() != ""; bad != f.bad {
					t.Fatalf("violation %q at acks %v", r.Violation(), f.acks)
				}
				if len(r.Detail.Verification.Offences) == 0 && f.want != [4]int64{} {
					t.Fatal("no offence has the expected position")
				}
			})
		}
	}
}

// TestDamagedMagic: a record without its magic number is corrupted if the topic has no other writer, and foreign
// otherwise.
func TestDamagedMagic(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, made := range []bool{true, false} {
			c := loadtest.Cluster(t)
			cfg := loadtest.Records(c, 10_000)
			if made {
				cfg.Topic, cfg.Create, cfg.Partitions = "made", true, 4
			}
			tamperOnce(t, c, func(r []kmsg.Record) []kmsg.Record { r[1].Value[0] ^= 1; return r })
			r := loadtest.Run(t, cfg)
			if v := r.Detail.Verification; v.Lost != 1 || (v.Corrupted == 1) != made || (v.Foreign == 1) == made ||
				r.Violation() == "" {
				t.Errorf("made %v: %+v", made, v)
			}
		}
	})
}

// TestUndecodableBatch: reading a partition stops at an undecodable batch, and the run returns a result with a
// violation.
func TestUndecodableBatch(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, live := range []bool{false, true} {
			c := loadtest.Cluster(t)
			mislabel(c, kgo.CodecGzip)
			cfg := loadtest.Records(c, 10_000)
			cfg.VerifyLive = live
			r := loadtest.Run(t, cfg)
			if v := r.Detail.Verification; v.Undecodable != 1 || v.Corrupted != 1 || v.Lost == 0 ||
				v.Read+v.Lost != r.Acked || r.Violation() == "" {
				t.Fatalf("live %t, %d acked: %+v", live, r.Acked, v)
			}
		}
	})
}

// TestRetriesAtAcks1AreCounted: the client retries a request that was stored but failed with REQUEST_TIMED_OUT. Without
// idempotence this creates duplicates, which are counted but are not a violation. With idempotence there are none.
func TestRetriesAtAcks1AreCounted(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, acks := range []loadgen.Acks{loadgen.AcksAll, loadgen.AcksLeader} {
			c := loadtest.Cluster(t)
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.RequestTimedOut, Count: 2})
			cfg := loadtest.Records(c, 5_000)
			cfg.Acks = acks
			r := loadtest.Run(t, cfg)
			if dup := *r.Duplicated > 0; dup != (acks == loadgen.AcksLeader) || r.Violation() != "" || *r.Lost != 0 {
				t.Errorf("acks %v: %d duplicated, %d lost, violation %q", acks, *r.Duplicated, *r.Lost, r.Violation())
			}
		}
	})
}

// TestUnknownFate: a broker that stops responding after one or two requests leaves records with an unknown fate. Their
// absence is not a violation, and the run ends with the drain. The first unanswered request stops the sending, so the
// test does not depend on the machine's speed.
func TestUnknownFate(t *testing.T) {
	t.Parallel()
	check := func(t *simtest.T, answered int) {
		ctx, silent := context.WithTimeout(t.Context(), time.Minute)
		c, n := loadtest.Cluster(t), 0
		loadtest.On(c, kmsg.Produce, func(kmsg.Request) (kmsg.Response, error, bool) {
			n++
			if n > answered {
				silent()
			}
			return nil, nil, n > answered // never respond
		})
		cfg := loadtest.Config(c)
		cfg.Producers, cfg.Duration, cfg.DrainTimeout = 1, time.Minute, 6*time.Second
		r, err := loadgen.Run(ctx, cfg)
		if !errors.Is(err, loadgen.ErrInterrupted) {
			t.Fatalf("%d answered: %v", answered, err)
		}
		if r.Unknown == 0 || r.Acked == 0 || r.Sent != r.Acked+r.Failed+r.Unknown || r.Violation() != "" ||
			*r.Lost != 0 {
			t.Fatalf("%d answered: %+v, violation %q", answered, r.Report, r.Violation())
		}
	}
	simtest.Parallel(t, "one answer", func(t *simtest.T) { check(t, 1) })
	simtest.Parallel(t, "two answers", func(t *simtest.T) { check(t, 2) })
}

// TestRead checks that each record is read once, with one or several consumers and with foreign records in the topic.
func TestRead(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Records(loadtest.Cluster(t), 3_000)
		loadtest.RunClean(t, cfg)
		for _, cfg.Consumers = range []int{0, 2, 100} {
			r, err := loadgen.Read(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			d := &r.Detail
			if *r.Consumed != 3_000 || d.Confirmed != 3_000 || d.Verification.Read != 3_000 || *r.Corrupted != 0 ||
				d.Verification.Foreign != 0 || r.Violation() != "" {
				t.Errorf("%d consumers: %+v, %+v", cfg.Consumers, r.Report, d.Verification)
			}
			if r.Sent != 0 || r.Acked != 0 || r.Lost != nil || r.Response != nil || r.MsgsPerS <= 0 ||
				r.BytesPerS <= 100*r.MsgsPerS || r.ClientCPUS <= 0 || d.Mode != "read" {
				t.Errorf("%d consumers: %+v", cfg.Consumers, r.Report)
			}
			var text strings.Builder
			if err := r.WriteText(&text); err != nil || !strings.Contains(text.String(),
				"3000 read of 3000 offsets; 0 corrupted") || strings.Contains(text.String(), "acked") {
				t.Errorf("%v:\n%s", err, &text)
			}
		}
		cl := loadtest.Client(t, cfg.Brokers, kgo.DefaultProduceTopic(cfg.Topic))
		if err := cl.ProduceSync(t.Context(), kgo.StringRecord("of somebody else")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if r, err := loadgen.Read(t.Context(), cfg); err != nil || *r.Consumed != 3_001 ||
			r.Detail.Verification.Foreign != 1 || *r.Corrupted != 0 || r.Violation() != "" {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestReadBeginsWhereTheTopicDoes: Read does not wait for deleted records, and returns immediately for an empty topic.
func TestReadBeginsWhereTheTopicDoes(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Records(loadtest.Cluster(t), 1_000)
		if r, err := loadgen.Read(t.Context(), cfg); err != nil || *r.Consumed != 0 || r.Detail.Confirmed != 0 {
			t.Fatalf("an empty topic: %+v, %v", r, err)
		}
		loadtest.RunClean(t, cfg)
		adm := kadm.NewClient(loadtest.Client(t, cfg.Brokers))
		ends, err := adm.ListEndOffsets(t.Context(), cfg.Topic)
		if err != nil {
			t.Fatal(err)
		}
		left, del := int64(0), kadm.Offsets{}
		ends.Each(func(o kadm.ListedOffset) {
			at := o.Offset
			if o.Partition > 0 {
				at /= 2 // partition 0 is left empty
			}
			del.AddOffset(cfg.Topic, o.Partition, at, -1)
			left += o.Offset - at
		})
		if _, err := adm.DeleteRecords(t.Context(), del); err != nil {
			t.Fatal(err)
		}
		if r, err := loadgen.Read(t.Context(), cfg); err != nil || left == 1_000 || r.Detail.Confirmed != left ||
			*r.Consumed != left {
			t.Errorf("%d left: %+v, %v", left, r, err)
		}
	})
}

// TestReadFindsDamage: a wrong record checksum, an undecodable batch and a wrong batch checksum each count as one
// corruption and are a violation. After an undecodable batch, the other partitions are still read.
func TestReadFindsDamage(t *testing.T) {
	t.Parallel()
	for _, f := range []struct {
		name        string
		spoil       func(testing.TB, *kfake.Cluster)
		violation   string
		undecodable int64
	}{
		{"a record", func(t testing.TB, c *kfake.Cluster) {
			tamperOnce(t, c, func(r []kmsg.Record) []kmsg.Record { r[1].Value[100] ^= 4; return r })
		}, "1 corrupted and 9999 good records", 0},
		{"a batch", func(_ testing.TB, c *kfake.Cluster) { mislabel(c, kgo.CodecGzip) }, "1 corrupted and", 1},
		{"a checksum", func(_ testing.TB, c *kfake.Cluster) { turnChecksum(c) }, "1 corrupted and", 1},
	} {
		simtest.Parallel(t, f.name, func(t *simtest.T) {
			c := loadtest.Cluster(t)
			cfg := loadtest.Records(c, 10_000)
			cfg.Verify = false
			f.spoil(t, c)
			loadtest.Run(t, cfg)
			r, err := loadgen.Read(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			v := r.Detail.Verification
			if *r.Corrupted != 1 || v.Undecodable != f.undecodable || len(v.Offences) != 1 ||
				!strings.Contains(r.Violation(), f.violation) {
				t.Errorf("%+v: %q", v, r.Violation())
			}
			var text strings.Builder
			if err := r.WriteText(&text); err != nil || !strings.Contains(text.String(), "\n  corrupted ") ||
				!strings.Contains(text.String(), " partition ") {
				t.Errorf("%v:\n%s", err, &text)
			}
		})
	}
}

// TestReadFails covers an unreachable broker, a missing topic and invalid configurations.
func TestReadFails(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cluster, nobody := loadtest.Cluster(t), t.FreeAddr()
		for _, c := range []struct {
			what string
			with func(*loadgen.Config)
			want error
			word string
		}{
			{"no brokers", func(c *loadgen.Config) { c.Brokers = nil }, loadgen.ErrUsage, "no brokers"},
			{"nobody there", func(c *loadgen.Config) { c.Brokers = []string{nobody} }, loadgen.ErrUnreachable,
				"refused"},
			{"a missing topic", func(c *loadgen.Config) { c.Topic = "missing" }, loadgen.ErrUnreachable,
				"topic missing does not exist"},
			{"fewer than no consumers", func(c *loadgen.Config) { c.Consumers = -1 }, loadgen.ErrUsage, "consumers -1"},
			{"a topic to be made", func(c *loadgen.Config) { c.Create = true }, loadgen.ErrUsage,
				"cannot be combined with --create, --delete"},
		} {
			bad := loadtest.Config(cluster)
			c.with(&bad)
			if r, err := loadgen.Read(t.Context(), bad); r != nil || !errors.Is(err, c.want) ||
				!strings.Contains(err.Error(), c.word) {
				t.Errorf("%s: %v", c.what, err)
			}
		}
	})
}

// TestReadIsInterrupted: the result covers the records read so far. The broker reports an end offset that is never
// reached.
func TestReadIsInterrupted(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 500)
		loadtest.RunClean(t, cfg)
		loadtest.Ends(c, func(int32) int64 { return 1 << 40 })
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		cfg.Progress = func(p loadgen.Progress) {
			if p.Phase == "read" && p.Acked == 500 {
				stop()
			}
		}
		r, err := loadgen.Read(ctx, cfg)
		if !errors.Is(err, loadgen.ErrInterrupted) || r == nil || *r.Consumed != 500 || !r.Detail.Interrupted {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestReadEndsAtTheEnd: records appended after the end offset do not count as progress. Otherwise Read would wait for a
// stuck partition for as long as other clients write.
func TestReadEndsAtTheEnd(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 4_000)
		loadtest.RunClean(t, cfg)
		loadtest.Ends(c, func(partition int32) int64 { return 10 * int64(partition) })
		if r, err := loadgen.Read(t.Context(), cfg); err != nil || *r.Consumed != 60 || r.Detail.Confirmed != 60 {
			t.Errorf("%+v, %v, want the 60 records below the ends", r, err)
		}
	})
}

// TestReread counts every record of every pass, and reads none before the caller is ready. An
// interruption is reported as such, and not as a topic that cannot be read.
func TestReread(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 500)
		loadtest.RunClean(t, cfg)
		ready := 0
		if n, err := loadgen.Reread(t.Context(), cfg, 3, func() error { ready++; return nil }); n != 1_500 ||
			ready != 1 ||
			err != nil {
			t.Errorf("%d records in three passes, ready %d times, %v", n, ready, err)
		}
		ctx, stop := context.WithCancel(t.Context())
		loadtest.Watch(c, kmsg.Fetch, func(kmsg.Request) { stop() })
		_, err := loadgen.Reread(ctx, cfg, 1_000, func() error { return nil })
		if !errors.Is(err, context.Canceled) || errors.Is(err, loadgen.ErrIncomplete) {
			t.Errorf("interrupted: %v", err)
		}
	})
}

// BenchmarkRead reads 300,000 records of 1 KiB back from a fake cluster, which costs more than the reader.
func BenchmarkRead(b *testing.B) {
	cfg := loadtest.Records(loadtest.LoopbackCluster(b), 300_000)
	cfg.Verify = false
	loadtest.Run(b, cfg)
	b.SetBytes(300_000 * 1024)
	for b.Loop() {
		if r, err := loadgen.Read(b.Context(), cfg); err != nil || *r.Consumed != 300_000 {
			b.Fatal(r, err)
		}
	}
}
