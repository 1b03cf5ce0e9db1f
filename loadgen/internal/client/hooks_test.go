package client_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// TestRefusals: the result promptly reports the brokers' errors, although the client retries them until it times out.
func TestRefusals(t *testing.T) {
	t.Parallel()
	for _, refusal := range []*kerr.Error{
		kerr.NotEnoughReplicas, kerr.KafkaStorageError, kerr.NotEnoughReplicasAfterAppend, kerr.MessageTooLarge,
	} {
		simtest.Parallel(t, refusal.Message, func(t *simtest.T) {
			c := loadtest.Cluster(t)
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: refusal, Count: -1})
			cfg := loadtest.Config(c)
			cfg.Rate, cfg.Duration, cfg.ConnectTimeout = 100, time.Minute, 2*time.Second
			if !refusal.Retriable { // records fail individually, so the run continues
				cfg.Duration = 300 * time.Millisecond
			}
			begun := time.Now()
			_, err := loadgen.Run(t.Context(), cfg)
			if !errors.Is(err, loadgen.ErrNothingAcked) || !strings.Contains(fmt.Sprint(err), refusal.Message+": ") {
				t.Errorf("%v, want %s", err, refusal.Message)
			}
			if took := time.Since(begun); took > 20*time.Second {
				t.Errorf("told after %v", took)
			}
		})
	}
}

// TestStorageErrors: a temporary disk failure during the load is reported as the bottleneck.
func TestStorageErrors(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		asked := 0
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{0}, Err: kerr.KafkaStorageError,
			Count: 20,
			When: func(kmsg.Request) bool {
				asked++
				return asked > 5
			}})
		cfg := loadtest.Records(c, 20_000)
		cfg.RetryEvery = 20 * time.Millisecond
		r := loadtest.RunClean(t, cfg)
		if r.Saturated != loadgen.BottleneckDisk ||
			!strings.Contains(fmt.Sprint(r.Detail.Errors), "KAFKA_STORAGE_ERROR") {
			t.Errorf("saturated %s (%s), errors %v", r.Saturated, r.Detail.Why, r.Detail.Errors)
		}
	})
}

// quota makes a fake cluster throttle producers to bytesPerSecond. Like a broker, it responds immediately with a
// throttle time. It counts records but does not store them.
func quota(c *kfake.Cluster, bytesPerSecond int) {
	ends, size, begun := map[int32]int64{}, 0, time.Time{}
	loadtest.On(c, kmsg.Produce, func(r kmsg.Request) (kmsg.Response, error, bool) {
		req := r.(*kmsg.ProduceRequest)
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		if begun.IsZero() {
			begun = time.Now()
		}
		for _, t := range req.Topics {
			rt := kmsg.NewProduceResponseTopic()
			rt.Topic, rt.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				var batch kmsg.RecordBatch
				if err := batch.ReadFrom(p.Records); err != nil {
					return nil, err, true
				}
				rp := kmsg.NewProduceResponseTopicPartition()
				rp.Partition, rp.BaseOffset = p.Partition, ends[p.Partition]
				ends[p.Partition] += int64(batch.NumRecords)
				size += len(p.Records)
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		resp.ThrottleMillis = max(0, int32(size*1000/bytesPerSecond)-int32(time.Since(begun).Milliseconds()))
		return resp, nil, true
	})
	loadtest.Ends(c, func(partition int32) int64 { return ends[partition] })
}

// TestThrottled: in every mode, a quota below the rate is reported as the bottleneck, with its throttle time. The
// client's buffer does not hide it.
func TestThrottled(t *testing.T) {
	t.Parallel()
	for mode, with := range map[string]func(*loadgen.Config){
		"open": func(c *loadgen.Config) { c.Rate = 60 },
		// Each record uses 400 ms of the quota.
		"closed":     func(c *loadgen.Config) { c.ClosedLoop, c.Workload.Size.Fixed = 1, 100_000 },
		"saturating": func(c *loadgen.Config) { c.BufferedBytesMax = 320_000 },
	} {
		simtest.Parallel(t, mode, func(t *simtest.T) {
			c := loadtest.Cluster(t)
			quota(c, 250_000)
			cfg := loadtest.Config(c)
			cfg.Verify, cfg.Producers, cfg.Duration, cfg.BufferedBytesMax = false, 1, time.Second, 0
			cfg.Workload.Size.Fixed = 10_000 // 25 records/s pass
			with(&cfg)
			r := loadtest.Run(t, cfg)
			// The disk is reported instead of the cluster if other programs on this machine are waiting for I/O.
			cluster := r.Saturated == loadgen.BottleneckCluster || r.Saturated == loadgen.BottleneckDisk
			if !cluster || !strings.Contains(r.Detail.Why, "quota") ||
				r.Throttled < 300*time.Millisecond || r.Throttled > r.Detail.Window {
				t.Errorf("saturated %s (%s), throttled %v of %v", r.Saturated, r.Detail.Why, r.Throttled,
					r.Detail.Window)
			}
			if mode == "open" && (r.MsgsPerS < 10 || r.MsgsPerS > 50) {
				t.Errorf("%.1f records/s, but the quota allows 25", r.MsgsPerS)
			}
		})
	}
}

// No record fails if a broker closes a new connection on its first request. The run has already reached the cluster, so
// the EOF is not a misconfiguration.
func TestHangUpOnReconnect(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		var produced, asked atomic.Int64
		gone := errors.New("the broker went away")
		loadtest.On(c, kmsg.Produce, func(kmsg.Request) (kmsg.Response, error, bool) {
			n := produced.Add(1)
			return nil, gone, 3 <= n && n <= 4
		})
		loadtest.On(c, kmsg.Metadata, func(kmsg.Request) (kmsg.Response, error, bool) {
			// Close the connection on each of these requests. After the first, each is the first request on its
			// connection.
			return nil, gone, produced.Load() >= 3 && asked.Add(1) <= 3
		})
		cfg := loadtest.Records(c, 20_000)
		cfg.Producers, cfg.RetryEvery = 1, 10*time.Millisecond
		cfg.Acks = loadgen.AcksLeader // without idempotence the client gives up sooner
		r := loadtest.Run(t, cfg)
		if asked.Load() <= 3 {
			t.Fatalf("%d metadata requests: the client did not reconnect", asked.Load())
		}
		if r.Failed+r.Unknown != 0 || r.Acked != 20_000 || r.Violation() != "" {
			t.Errorf("%d acked, %d failed, %d unknown: %v", r.Acked, r.Failed, r.Unknown, r.Detail.Errors)
		}
	})
}

// A rejected batch is retried after Config.RetryEvery. The client's default of at most one metadata refresh every five
// seconds would look like an outage.
func TestRetryEvery(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotLeaderForPartition, Count: 3})
		cfg := loadtest.Records(c, 10)
		cfg.Producers, cfg.Rate, cfg.RetryEvery = 1, 1_000, 20*time.Millisecond
		if r := loadtest.RunClean(t, cfg); time.Duration(r.Response.Max) > 2*time.Second {
			t.Errorf("three refusals cost %v", time.Duration(r.Response.Max))
		}
	})
}
