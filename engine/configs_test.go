package engine

import (
	"bytes"
	"errors"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/kafka"
)

// setTopic changes one config of a topic. An empty value deletes the config.
func (b *testNode) setTopic(topic, key, value string) error {
	b.t.Helper()
	res, err := b.admin().AlterTopicConfigs(testCtx(b.t), []kadm.AlterConfig{change(key, value)}, topic)
	if err != nil {
		b.t.Fatal(err)
	}
	return res[0].Err
}

func change(key, value string) kadm.AlterConfig {
	if value == "" {
		return kadm.AlterConfig{Op: kadm.DeleteConfig, Name: key}
	}
	return kadm.AlterConfig{Op: kadm.SetConfig, Name: key, Value: &value}
}

// setBroker changes one config of the node, or of all nodes.
func (b *testNode) setBroker(all bool, key, value string) error {
	b.t.Helper()
	var nodes []int32
	if !all {
		nodes = []int32{1}
	}
	res, err := b.admin().AlterBrokerConfigs(testCtx(b.t), []kadm.AlterConfig{change(key, value)}, nodes...)
	if err != nil {
		b.t.Fatal(err)
	}
	return res[0].Err
}

// topicConfig reads one effective config of a topic.
func (b *testNode) topicConfig(topic, key string) (value string, source kmsg.ConfigSource) {
	b.t.Helper()
	res, err := b.admin().DescribeTopicConfigs(testCtx(b.t), topic)
	if err != nil || res[0].Err != nil {
		b.t.Fatalf("describe %s: %v %v", topic, err, res)
	}
	return findConfig(b.t, res[0].Configs, key)
}

func findConfig(t *testing.T, list []kadm.Config, key string) (string, kmsg.ConfigSource) {
	t.Helper()
	for _, c := range list {
		if c.Key == key {
			return c.MaybeValue(), c.Source
		}
	}
	t.Fatalf("no config %s", key)
	return "", 0
}

// The order of precedence is topic config, node config, cluster config, configuration file, default. Each change takes
// effect before its request returns.
func TestConfigLayers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.Broker = map[string]string{"log.retention.ms": "1000"} })
		b.topic("layers", 1)
		const key = "retention.ms"
		want := func(value string, source kmsg.ConfigSource) {
			t.Helper()
			if v, s := b.topicConfig("layers", key); v != value || s != source {
				t.Errorf("%s = %s from %v, want %s from %v", key, v, s, value, source)
			}
			if ms := b.partition("layers", 0).Settings().RetentionMS; value != "" && ms != atoi(t, value) {
				t.Errorf("the partition uses %d, want %s", ms, value)
			}
		}
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		want("1000", kmsg.ConfigSourceStaticBrokerConfig)
		must(b.setBroker(true, "log.retention.ms", "2000"))
		want("2000", kmsg.ConfigSourceDynamicDefaultBrokerConfig)
		must(b.setBroker(false, "log.retention.ms", "3000"))
		want("3000", kmsg.ConfigSourceDynamicBrokerConfig)
		must(b.setTopic("layers", key, "4000"))
		want("4000", kmsg.ConfigSourceDynamicTopicConfig)
		b.restart()
		want("4000", kmsg.ConfigSourceDynamicTopicConfig)
		must(b.setTopic("layers", key, ""))
		want("3000", kmsg.ConfigSourceDynamicBrokerConfig)
		must(b.setBroker(false, "log.retention.ms", ""))
		want("2000", kmsg.ConfigSourceDynamicDefaultBrokerConfig)
		must(b.setBroker(true, "log.retention.ms", ""))
		want("1000", kmsg.ConfigSourceStaticBrokerConfig)
	})
}

func atoi(t *testing.T, s string) (n int64) {
	t.Helper()
	for _, c := range s {
		n = n*10 + int64(c-'0')
	}
	return n
}

func TestConfigBroker(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.Rack = "r9" })
		res, err := b.admin().DescribeBrokerConfigs(testCtx(t), 1)
		if err != nil || res[0].Err != nil {
			t.Fatalf("describe: %v %+v", err, res)
		}
		if v, _ := findConfig(t, res[0].Configs, "broker.id"); v != "1" {
			t.Errorf("broker.id %q, want 1", v)
		}
		if v, _ := findConfig(t, res[0].Configs, "broker.rack"); v != "r9" {
			t.Errorf("broker.rack %q, want r9", v)
		}
		if err := b.setBroker(true, "num.partitions", "5"); err != nil {
			t.Fatal(err)
		}
		all, err := b.admin().DescribeBrokerConfigs(testCtx(t))
		if err != nil || all[0].Err != nil {
			t.Fatalf("describe the defaults of all nodes: %v %+v", err, all)
		}
		if len(all[0].Configs) != 1 || all[0].Configs[0].Key != "num.partitions" {
			t.Errorf("defaults of all nodes: %+v, want only num.partitions", all[0].Configs)
		}
		made, err := b.admin().CreateTopic(testCtx(t), -1, -1, nil, "defaults")
		if err != nil || made.NumPartitions != 5 || made.ReplicationFactor != 1 {
			t.Errorf("topic created with defaults: %+v, %v", made, err)
		}
		_, err = b.admin().DescribeBrokerConfigs(testCtx(t), 9)
		if err == nil {
			t.Error("describing the configs of an unknown node succeeded")
		}
		if _, err := b.node.backend.BrokerConfigs(9); !errors.Is(err, kafka.ErrInvalidRequest) {
			t.Errorf("configs of another node: %v", err)
		}
	})
}

func TestConfigMaxMessageBytes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("max", 1)
		cl := b.client(byName())
		send := func(size int) int16 { return b.rawProduce(cl, "max", 0, testBatch(1, size)).ErrorCode }
		wantCode(t, "below the default", send(10_000), nil)
		if err := b.setTopic("max", "max.message.bytes", "5000"); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "above the new limit", send(10_000), kerr.MessageTooLarge)
		wantCode(t, "below the new limit", send(4_000), nil)
		if err := b.setTopic("max", "max.message.bytes", ""); err != nil {
			t.Fatal(err)
		}
		if err := b.setBroker(false, "message.max.bytes", "20000"); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "below the broker's limit", send(10_000), nil)
		wantCode(t, "above the broker's limit", send(30_000), kerr.MessageTooLarge)
	})
}

// TestConfigLargestBatch sets max.message.bytes to the largest accepted value and checks that a batch of that size can
// be produced and consumed. A larger value is rejected.
func TestConfigLargestBatch(t *testing.T) {
	for name, x := range map[string]struct {
		set  func(*Config)
		want func(*Node) int64
	}{
		"as shipped": {func(c *Config) { c.WAL = WALConfig{} }, func(*Node) int64 { return 32 << 20 }},
		"small segments": {func(c *Config) { c.WAL = WALConfig{SegmentBytes: 4 << 20, BudgetBytes: 16 << 20} },
			func(n *Node) int64 { return n.log.RecordBytesMax() }},
		"small requests": {func(c *Config) {
			c.WAL, c.Limits.RequestBytesMax = WALConfig{SegmentBytes: 4 << 20, BudgetBytes: 16 << 20}, 1<<20
		}, func(*Node) int64 { return 1<<20 - requestHeadBytes }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				b := newTestNode(t, x.set)
				b.topic("largest", 1)
				most := int(x.want(b.node))
				wantErr(t, "one byte above the maximum",
					b.setTopic("largest", "max.message.bytes", strconv.Itoa(most+1)), kerr.InvalidConfig)
				wantErr(t, "the maximum", b.setTopic("largest", "max.message.bytes", strconv.Itoa(most)), nil)
				full := testBatch(1, 2*most-len(testBatch(1, most)))
				if len(full) != most {
					t.Fatalf("a batch of %d bytes, want %d", len(full), most)
				}
				wantCode(t, "a batch of that size", b.rawProduce(b.client(byName()), "largest", 0, full).ErrorCode, nil)
				if got := b.consume("largest", 0, 0, 1); len(got[0].Value) < most/2 {
					t.Errorf("read only %d bytes", len(got[0].Value))
				}
			})
		})
	}
}

// As in Kafka, min.insync.replicas is capped at the replication factor.
func TestConfigMinInsync(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("insync", 1, "min.insync.replicas", "2")
		wantCode(t, "acks=all", b.rawProduce(b.client(byName()), "insync", 0, testBatch(1, 10)).ErrorCode, nil)
	})
}

func TestConfigBad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("cfg", 1)
		for name, c := range map[string]struct {
			key, value string
			want       *kerr.Error
		}{
			"unknown key":   {"no.such.key", "1", kerr.InvalidConfig},
			"not a number":  {"retention.bytes", "many", kerr.InvalidConfig},
			"below minimum": {"segment.bytes", "10", kerr.InvalidConfig},
			"codec":         {"compression.type", "rar", kerr.InvalidConfig},
			"policy":        {"cleanup.policy", "shred", kerr.InvalidConfig},
		} {
			wantErr(t, name, b.setTopic("cfg", c.key, c.value), c.want)
		}
		wantErr(t, "unknown topic", b.setTopic("none", "retention.ms", "1"), kerr.UnknownTopicOrPartition)
		wantErr(t, "unknown broker key", b.setBroker(false, "no.such.key", "1"), kerr.InvalidRequest)
		wantErr(t, "read-only key", b.setBroker(false, "broker.id", "7"), kerr.InvalidRequest)
		wantErr(t, "delete an unset key", b.setBroker(false, "leader.replication.throttled.rate", ""), nil)
		twice := kmsg.NewPtrIncrementalAlterConfigsRequest()
		rr := kmsg.NewIncrementalAlterConfigsRequestResource()
		rr.ResourceType, rr.ResourceName = kmsg.ConfigResourceTypeTopic, "cfg"
		for range 2 {
			rc := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			rc.Name, rc.Value = "retention.ms", new("1")
			rr.Configs = append(rr.Configs, rc)
		}
		twice.Resources = append(twice.Resources, rr)
		resp := ask[*kmsg.IncrementalAlterConfigsResponse](b, b.client(), twice)
		wantCode(t, "duplicate key", resp.Resources[0].ErrorCode, kerr.InvalidRequest)
		// If one of two changes is invalid, neither is applied.
		res, err := b.admin().AlterTopicConfigs(testCtx(t),
			[]kadm.AlterConfig{change("retention.ms", "5"), change("segment.bytes", "1")}, "cfg")
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, "one of two", res[0].Err, kerr.InvalidConfig)
		if v, _ := b.topicConfig("cfg", "retention.ms"); v == "5" {
			t.Error("rejected request was partly applied")
		}
		valid, err := b.admin().ValidateAlterTopicConfigs(testCtx(t), []kadm.AlterConfig{change("retention.ms", "5")},
			"cfg")
		if err != nil || valid[0].Err != nil {
			t.Errorf("validate: %v %v", err, valid)
		}
		if v, _ := b.topicConfig("cfg", "retention.ms"); v == "5" {
			t.Error("validate-only change was applied")
		}
	})
}

// A change of segment.bytes applies to the files that are created afterwards.
func TestConfigSegmentBytes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("seg", 1)
		b.fill("seg", 0, 10)
		if err := b.setTopic("seg", "segment.bytes", "1048576"); err != nil {
			t.Fatal(err)
		}
		b.fill("seg", 0, 3000)
		b.awaitOffload()
		if n := len(b.partition("seg", 0).Files.Files()); n < 2 {
			t.Errorf("%d file for 3 MB, want several of 1 MiB", n)
		}
	})
}

// segment.ms rolls files, even if it is set after the topic was created. It deletes nothing if retention.ms is -1.
func TestConfigSegmentMS(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("seg", 1, "retention.ms", "-1")
		if err := b.setTopic("seg", "segment.ms", "60000"); err != nil {
			t.Fatal(err)
		}
		for _, ms := range []int64{1_000_000, 1_060_000, 1_060_001, 1_120_002} {
			p := b.rawProduce(b.client(byName()), "seg", 0, timedBatch(ms, 1, ms, 0, bytes.Clone))
			if p.ErrorCode != 0 {
				t.Fatal(kerr.ErrorForCode(p.ErrorCode))
			}
		}
		h := b.partition("seg", 0)
		if err := b.node.offloadLoop.Close(); err != nil { // the test runs the offloader itself
			t.Fatal(err)
		}
		if err := b.node.offloader.Offload(h, h.Group.Status().Applied); err != nil {
			t.Fatal(err)
		}
		b.node.retention.Round(t.Context())
		if n := len(h.Files.Files()); n != 3 {
			t.Errorf("%d files, want 3", n)
		}
		if start, end := b.offsets("seg", 0); start != 0 || end != 4 {
			t.Errorf("the log holds [%d, %d), want [0, 4)", start, end)
		}
	})
}
