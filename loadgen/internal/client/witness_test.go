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

	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// TestRefusals: what brokers answer stands in the result, though the client tries again until it gives up; and soon.
func TestRefusals(t *testing.T) {
	t.Parallel()
	for _, refusal := range []*kerr.Error{
		kerr.NotEnoughReplicas, kerr.KafkaStorageError, kerr.NotEnoughReplicasAfterAppend, kerr.MessageTooLarge,
	} {
		t.Run(refusal.Message, func(t *testing.T) {
			t.Parallel()
			c := loadtest.Cluster(t)
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: refusal, Count: -1})
			cfg := loadtest.Config(c)
			cfg.Rate, cfg.Duration, cfg.ConnectTimeout = 100, time.Minute, 2*time.Second
			if !refusal.Retriable { // each record fails by itself, so the run goes on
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

// TestStorageErrors: a disk that fails for a while, after the load has begun, is named. Two producers have five requests in flight each, so the
// faults outlast the first answers, after which the reasons are asked for.
func TestStorageErrors(t *testing.T) {
	t.Parallel()
	c := loadtest.Cluster(t)
	asked := 0
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{0}, Err: kerr.KafkaStorageError, Count: 20, When: func(kmsg.Request) bool {
		asked++
		return asked > 5
	}})
	cfg := loadtest.Records(c, 20_000)
	cfg.RetryEvery = 20 * time.Millisecond
	r := loadtest.RunClean(t, cfg)
	if r.Saturated != loadgen.BottleneckDisk || !strings.Contains(fmt.Sprint(r.Detail.Errors), "KAFKA_STORAGE_ERROR") {
		t.Errorf("saturated %s (%s), errors %v", r.Saturated, r.Detail.Why, r.Detail.Errors)
	}
}

// quota makes a fake cluster hold producers to so many bytes a second, as a broker does: the answer comes at once and says how long to wait.
// It keeps no records, only their number.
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

// TestThrottled: a quota below the rate is the bottleneck, by its name and with its time, in every mode; the client's buffer does not hide it.
func TestThrottled(t *testing.T) {
	t.Parallel()
	for mode, with := range map[string]func(*loadgen.Config){
		"open": func(c *loadgen.Config) { c.Rate = 60 },
		// Each record uses 400 ms of the quota, so that a client on a busy machine still exceeds it.
		"closed":     func(c *loadgen.Config) { c.ClosedLoop, c.Workload.Size.Fixed = 1, 100_000 },
		"saturating": func(c *loadgen.Config) { c.BufferedBytesMax = 320_000 },
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := loadtest.Cluster(t)
			quota(c, 250_000)
			cfg := loadtest.Config(c)
			cfg.Verify, cfg.Producers, cfg.Duration, cfg.BufferedBytesMax = false, 1, time.Second, 0
			cfg.Workload.Size.Fixed = 10_000 // 25 records/s pass
			with(&cfg)
			r := loadtest.Run(t, cfg)
			// The disk is named in place of the cluster if other programs on this machine wait for it.
			cluster := r.Saturated == loadgen.BottleneckCluster || r.Saturated == loadgen.BottleneckDisk
			if !cluster || !strings.Contains(r.Detail.Why, "quota") ||
				r.Throttled < 500*time.Millisecond || r.Throttled > r.Detail.Window {
				t.Errorf("saturated %s (%s), throttled %v of %v", r.Saturated, r.Detail.Why, r.Throttled, r.Detail.Window)
			}
			if mode == "open" && (r.MsgsPerS < 10 || r.MsgsPerS > 50) {
				t.Errorf("%.1f records/s of 25 that pass", r.MsgsPerS)
			}
		})
	}
}

// A broker that goes away, and hangs up on the first request of a connection that is new, fails no record: the cluster was reached
// before, so it is no wrong setting of the client's.
func TestHangUpOnReconnect(t *testing.T) {
	t.Parallel()
	c := loadtest.Cluster(t)
	var produced, asked atomic.Int64
	gone := errors.New("the broker went away")
	loadtest.On(c, kmsg.Produce, func(kmsg.Request) (kmsg.Response, error, bool) {
		n := produced.Add(1)
		return nil, gone, 3 <= n && n <= 4
	})
	loadtest.On(c, kmsg.Metadata, func(kmsg.Request) (kmsg.Response, error, bool) {
		// Each is its connection's last request, from the second on also its first.
		return nil, gone, produced.Load() >= 3 && asked.Add(1) <= 3
	})
	cfg := loadtest.Records(c, 20_000)
	cfg.Producers, cfg.RetryEvery = 1, 10*time.Millisecond
	cfg.Acks = loadgen.AcksLeader // without idempotence the client gives up sooner
	r := loadtest.Run(t, cfg)
	if asked.Load() <= 3 {
		t.Fatalf("%d questions for the leaders: nothing connected again", asked.Load())
	}
	if r.Failed+r.Unknown != 0 || r.Acked != 20_000 || r.Violation() != "" {
		t.Errorf("%d acked, %d failed, %d unknown: %v", r.Acked, r.Failed, r.Unknown, r.Detail.Errors)
	}
}

// What a leader refuses is tried again as soon as was asked for; the client's own
// patience, which asks for leaders every five seconds at most, would be an outage.
func TestRetryEvery(t *testing.T) {
	t.Parallel()
	c := loadtest.Cluster(t)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotLeaderForPartition, Count: 3})
	cfg := loadtest.Records(c, 10)
	cfg.Producers, cfg.Rate, cfg.RetryEvery = 1, 1_000, 20*time.Millisecond
	if r := loadtest.RunClean(t, cfg); time.Duration(r.Response.Max) > 2*time.Second {
		t.Errorf("three refusals cost %v", time.Duration(r.Response.Max))
	}
}
