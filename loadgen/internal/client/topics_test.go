package client_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestNothingLeftBehind: a topic that the run created is deleted, even if the run is interrupted, the creation was
// never confirmed, or the deletion is throttled.
func TestNothingLeftBehind(t *testing.T) {
	t.Parallel()
	fault := func(key kmsg.Key, err *kerr.Error, count int) kfake.Fault {
		return kfake.Fault{Keys: []kmsg.Key{key}, Err: err, Count: count}
	}
	for _, c := range []struct {
		name  string
		spoil func(c *kfake.Cluster, appear, interrupt func()) // appear creates the topic
		want  error
	}{
		{name: "a clean run", spoil: func(*kfake.Cluster, func(), func()) {}},
		{name: "timed out", spoil: func(c *kfake.Cluster, _, _ func()) {
			c.Fault(fault(kmsg.CreateTopics, kerr.RequestTimedOut, 1))
		}},
		{name: "quotas", spoil: func(c *kfake.Cluster, _, _ func()) {
			c.Fault(fault(kmsg.CreateTopics, kerr.ThrottlingQuotaExceeded, 2))
			c.Fault(fault(kmsg.DeleteTopics, kerr.ThrottlingQuotaExceeded, 2))
		}},
		{name: "hung up", spoil: func(c *kfake.Cluster, appear, _ func()) {
			c.ControlKey(int16(kmsg.CreateTopics), func(kmsg.Request) (kmsg.Response, error, bool) {
				appear()
				return nil, errors.New("the connection broke"), true
			})
		}},
		{name: "interrupted", want: loadgen.ErrInterrupted, spoil: func(c *kfake.Cluster, _, interrupt func()) {
			loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) { interrupt() })
		}},
		{name: "interrupted as it is made", want: loadgen.ErrUnreachable,
			spoil: func(c *kfake.Cluster, _, interrupt func()) {
				loadtest.Watch(c, kmsg.CreateTopics, func(kmsg.Request) { interrupt() })
			}},
		{name: "timed out, made late", want: loadgen.ErrUnreachable, spoil: func(c *kfake.Cluster, appear, _ func()) {
			c.ControlKey(int16(kmsg.CreateTopics), func(r kmsg.Request) (kmsg.Response, error, bool) {
				resp, topic := r.ResponseKind().(*kmsg.CreateTopicsResponse), kmsg.NewCreateTopicsResponseTopic()
				topic.Topic, topic.ErrorCode = "made", kerr.RequestTimedOut.Code
				resp.Topics = append(resp.Topics, topic)
				return resp, nil, true
			})
			loadtest.Watch(c, kmsg.DeleteTopics, func(kmsg.Request) { appear() })
		}},
	} {
		simtest.Parallel(t, c.name, func(t *simtest.T) {
			cl := loadtest.Cluster(t)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var background sync.WaitGroup
			appear := sync.OnceFunc(func() {
				background.Go(func() {
					if err := cl.CreateTopic("made", 3, nil); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
						t.Error(err)
					}
				})
			})
			c.spoil(cl, appear, interrupt)
			cfg := loadtest.Records(cl, 100)
			cfg.Topic, cfg.Create, cfg.Delete, cfg.Partitions, cfg.ConnectTimeout = "made", true, true, 3, 2*time.Second
			if _, err := loadgen.Run(ctx, cfg); !errors.Is(err, c.want) {
				t.Errorf("%v, want %v", err, c.want)
			}
			background.Wait()
			if cl.TopicInfo("made") != nil {
				t.Error("the topic is left behind")
			}
		})
	}
}

// TestTopicOfOthers: a topic that existed before the run is not deleted.
func TestTopicOfOthers(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cl := loadtest.Cluster(t)
		cfg := loadtest.Records(cl, 100)
		cfg.Create, cfg.Delete, cfg.Partitions = true, true, 4
		loadtest.RunClean(t, cfg)
		if cl.TopicInfo("t") == nil {
			t.Error("a topic that existed before the run was deleted")
		}
	})
}

// A compacted topic cannot be verified with records that have no keys.
func TestCompactedTopicIsRefused(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		if err := c.CreateTopic("keys", 1, map[string]string{"cleanup.policy": "compact"}); err != nil {
			t.Fatal(err)
		}
		cfg := loadtest.Config(c)
		cfg.Topic = "keys"
		if r, err := loadgen.Run(t.Context(), cfg); r != nil || !errors.Is(err, loadgen.ErrUsage) ||
			!strings.Contains(err.Error(), "compacted") {
			t.Errorf("%v, %v", r, err)
		}
	})
}

// If a partition's leader moves while end offsets are listed, only that partition is retried. With thousands of
// partitions, a request for all of them might never succeed.
func TestLeaderMovesWhileListed(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Partitions: []int32{2},
			Err: kerr.NotLeaderForPartition})
		var asked [][]int32
		loadtest.Watch(c, kmsg.ListOffsets, func(r kmsg.Request) {
			var parts []int32
			for _, p := range r.(*kmsg.ListOffsetsRequest).Topics[0].Partitions {
				parts = append(parts, p.Partition)
			}
			asked = append(asked, parts)
		})
		loadtest.RunClean(t, loadtest.Records(c, 1000))
		if len(asked[0]) != 4 || !slices.Equal(asked[1], []int32{2}) {
			t.Errorf("asked for %v, want partition 2 alone the second time", asked)
		}
	})
}

// TestOneBrokerDown: a load needs the leaders of its topic, and no other broker.
func TestOneBrokerDown(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, down := loadtest.Cluster(t), t.FreeAddr()
		id, up := c.TopicInfo("t").TopicID, c.ListenAddrs()[0]
		loadtest.On(c, kmsg.Metadata, func(r kmsg.Request) (kmsg.Response, error, bool) {
			resp, topic := r.ResponseKind().(*kmsg.MetadataResponse), kmsg.NewMetadataResponseTopic()
			for node, addr := range map[int32]string{0: up, 7: down} {
				host, port, _ := net.SplitHostPort(addr)
				n, _ := strconv.Atoi(port)
				b := kmsg.NewMetadataResponseBroker()
				b.NodeID, b.Host, b.Port = node, host, int32(n)
				resp.Brokers = append(resp.Brokers, b)
			}
			topic.Topic, topic.TopicID = new("t"), id
			for i := range int32(4) {
				p := kmsg.NewMetadataResponseTopicPartition()
				p.Partition, p.LeaderEpoch, p.Replicas, p.ISR = i, 0, []int32{0, 7}, []int32{0}
				topic.Partitions = append(topic.Partitions, p)
			}
			resp.Topics = append(resp.Topics, topic)
			return resp, nil, true
		})
		for _, clients := range []int{0, 6} {
			cfg := loadtest.Records(c, 500)
			cfg.Brokers, cfg.ClosedLoop = append([]string{down}, cfg.Brokers...), clients
			loadtest.RunClean(t, cfg)
		}
	})
}
