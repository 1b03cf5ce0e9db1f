// Package loadtest provides helpers for tests of the load generator: a fake cluster with fault injection, a short load
// configuration, and checks that a run lost or damaged no record.
package loadtest

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
)

// Cluster starts a fake cluster on the test's network, with one topic, which is named "t" and has 4 partitions.
func Cluster(t *simtest.T, opts ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	return start(t, append([]kfake.Opt{kfake.ListenFn(t.ListenSlowly)}, opts...))
}

// LoopbackCluster is like Cluster, but listens on a real socket.
func LoopbackCluster(t testing.TB) *kfake.Cluster {
	t.Helper()
	return start(t, nil)
}

func start(t testing.TB, opts []kfake.Opt) *kfake.Cluster {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1), kfake.SeedTopics(4, "t")}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// Config returns the configuration of a short, verified run against c. The run does not measure the generator's
// capacity.
func Config(c *kfake.Cluster) loadgen.Config {
	return loadgen.Config{
		Brokers: c.ListenAddrs(), Topic: "t", Duration: 300 * time.Millisecond, Verify: true, ProbeDuration: -1,
		BufferedBytesMax: 1 << 20, Seed: 7,
	}
}

// Records is like Config, but the run ends after n records instead of after a fixed time.
func Records(c *kfake.Cluster, n int64) loadgen.Config {
	cfg := Config(c)
	cfg.Duration, cfg.Records = 0, n
	return cfg
}

// Run runs the load generator and fails the test on an error.
func Run(t testing.TB, cfg loadgen.Config) *loadgen.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := loadgen.Run(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// RunClean calls Run and then CheckClean.
func RunClean(t testing.TB, cfg loadgen.Config) *loadgen.Result {
	t.Helper()
	r := Run(t, cfg)
	CheckClean(t, r)
	return r
}

// CheckClean checks that every sent record was acknowledged and read back intact exactly once.
func CheckClean(t testing.TB, r *loadgen.Result) {
	t.Helper()
	if v := r.Violation(); v != "" || *r.Lost+*r.Duplicated+*r.Reordered+*r.Corrupted != 0 {
		t.Errorf("violation %q: %+v", v, r.Detail.Verification)
	}
	allAcked := r.Acked == r.Sent && r.Failed+r.Unknown == 0
	if r.Sent == 0 || !allAcked || *r.Consumed != r.Sent {
		t.Errorf("sent %d, acked %d, failed %d, unknown %d, consumed %d", r.Sent, r.Acked, r.Failed, r.Unknown,
			*r.Consumed)
	}
	if r.MsgsPerS <= 0 || r.BytesPerS <= r.MsgsPerS || r.ClientCPUS <= 0 {
		t.Errorf("%v records/s, %v B/s, %v CPU-s", r.MsgsPerS, r.BytesPerS, r.ClientCPUS)
	}
}

// On intercepts every request with the given API key. The results of f have the same meaning as in kfake's ControlKey.
func On(c *kfake.Cluster, key kmsg.Key, f func(kmsg.Request) (kmsg.Response, error, bool)) {
	c.ControlKey(int16(key), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return f(r)
	})
}

// Watch calls f for every request with the given API key before the cluster handles it.
func Watch(c *kfake.Cluster, key kmsg.Key, f func(kmsg.Request)) {
	On(c, key, func(r kmsg.Request) (kmsg.Response, error, bool) {
		f(r)
		return nil, nil, false
	})
}

// Mute makes the cluster answer the first n requests with the given API key and ignore all later ones.
func Mute(c *kfake.Cluster, key kmsg.Key, n int64) {
	On(c, key, func(kmsg.Request) (kmsg.Response, error, bool) {
		n--
		return nil, nil, n < 0
	})
}

// Ends makes the cluster report the end offsets that the given function returns.
func Ends(c *kfake.Cluster, end func(partition int32) int64) {
	On(c, kmsg.ListOffsets, func(r kmsg.Request) (kmsg.Response, error, bool) {
		req := r.(*kmsg.ListOffsetsRequest)
		if req.Topics[0].Partitions[0].Timestamp != -1 { // the request does not ask for the end offset
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = req.Topics[0].Topic
		for _, asked := range req.Topics[0].Partitions {
			p := kmsg.NewListOffsetsResponseTopicPartition()
			p.Partition, p.Offset = asked.Partition, end(asked.Partition)
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
}

// Client returns a client of the brokers that is independent of the load generator.
func Client(t *simtest.T, brokers []string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokers...), kgo.Dialer(t.Net.DialContext))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}
