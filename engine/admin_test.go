package engine

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

func TestAdminTopicLife(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		adm := b.admin()
		if res, err := adm.ValidateCreateTopics(testCtx(t), 2, 1, nil, "life"); err != nil || res["life"].Err != nil ||
			res["life"].NumPartitions != 2 {
			t.Fatalf("validate: %+v, %v", res["life"], err)
		}
		if list, err := adm.ListTopics(testCtx(t)); err != nil || len(list) != 0 {
			t.Fatalf("validate-only request created a topic: %v, %v", list.Names(), err)
		}
		first := b.topic("life", 2)
		if first.NumPartitions != 2 || first.ReplicationFactor != 1 || first.ID == (kadm.TopicID{}) ||
			len(first.Configs) == 0 {
			t.Errorf("created: %+v", first)
		}
		_, err := adm.CreateTopic(testCtx(t), 1, 1, nil, "life")
		wantErr(t, "create it again", err, kerr.TopicAlreadyExists)
		b.produce("life", 1, "old")
		if _, err := adm.DeleteTopic(testCtx(t), "life"); err != nil {
			t.Fatal(err)
		}
		_, err = adm.DeleteTopic(testCtx(t), "life")
		wantErr(t, "delete it again", err, kerr.UnknownTopicOrPartition)
		second := b.topic("life", 2)
		if second.ID == first.ID {
			t.Error("recreated topic has its old ID")
		}
		if start, end := b.offsets("life", 1); start != 0 || end != 0 {
			t.Errorf("recreated topic has offsets [%d, %d), want none", start, end)
		}
		b.produce("life", 1, "new")
		b.wantValues("life", 1, 0, "new")
	})
}

// Concurrent deletion and creation of one topic name by several clients leaves one working topic, in any order.
func TestAdminRace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("race", 2)
		var wg sync.WaitGroup
		for range 4 {
			adm := b.admin()
			ctx := testCtx(t)
			wg.Go(func() {
				for range 15 {
					_, _ = adm.DeleteTopic(ctx, "race") // only one of the four clients succeeds
					_, _ = adm.CreateTopic(ctx, 2, 1, nil, "race")
				}
			})
		}
		wg.Wait()
		b.produce("race", 0, "x")
		b.produce("race", 1, "y")
		b.wantValues("race", 0, 0, "x")
		if n := len(b.node.replicas.List()); n != 2 {
			t.Errorf("%d partitions are hosted, want 2", n)
		}
		if s := b.node.log.Streams(); len(s) != 3 { // metadata and two partitions
			t.Errorf("streams in the log: %v, want 3", s)
		}
	})
}

func TestAdminCreatePartitions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("grow", 2)
		b.produce("grow", 1, "a")
		adm := b.admin()
		set := func(n int) error {
			res, err := adm.UpdatePartitions(testCtx(t), n, "grow")
			if err != nil {
				t.Fatal(err)
			}
			return res["grow"].Err
		}
		wantErr(t, "fewer", set(1), kerr.InvalidPartitions)
		wantErr(t, "as many", set(2), kerr.InvalidPartitions)
		wantErr(t, "zero", set(0), kerr.InvalidPartitions)
		if res, err := adm.ValidateUpdatePartitions(testCtx(t), 4, "grow"); err != nil || res["grow"].Err != nil {
			t.Errorf("validate: %+v %v", res, err)
		}
		if err := set(4); err != nil {
			t.Fatal(err)
		}
		res, err := adm.UpdatePartitions(testCtx(t), 5, "none")
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, "unknown topic", res["none"].Err, kerr.UnknownTopicOrPartition)
		b.produce("grow", 3, "b")
		b.restart()
		b.wantValues("grow", 1, 0, "a")
		b.wantValues("grow", 3, 0, "b")
	})
}

// TestClusterPartitionsWhere checks that CreatePartitions accepts an explicit assignment for each new partition.
func TestClusterPartitionsWhere(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("grow", 1, 2)
		b := c.nodes[0].backend
		for name, bad := range map[string][][]ids.NodeID{
			"one of two": {{2, 3}}, "one replica": {{2}, {3}}, "one of them with three": {{2, 3}, {3, 1, 2}},
			"twice": {{2, 2}, {3, 1}}, "unknown": {{2, 3}, {3, 4}},
		} {
			if err := b.CreatePartitions(c.ctx(), "grow", 3, bad, false); !errors.Is(err, kafka.ErrInvalidReplicas) {
				t.Errorf("%s: %v", name, err)
			}
		}
		want := [][]ids.NodeID{{3, 2}, {2, 1}}
		for _, validate := range []bool{true, false} {
			if err := b.CreatePartitions(c.ctx(), "grow", 3, want, validate); err != nil {
				t.Fatal(err)
			}
			if topic, _ := b.Topic("grow"); validate != (len(topic.Partitions) == 1) {
				t.Errorf("validate-only %v: %d partitions", validate, len(topic.Partitions))
			}
		}
		topic, _ := b.Topic("grow")
		for i, w := range want {
			if got := topic.Partitions[1+i].Replicas; !slices.Equal(got, w) {
				t.Errorf("partition %d is on nodes %v, want %v", 1+i, got, w)
			}
		}
		c.topic("one", 1, 1)
		c.stop(3)
		until(t, "node 3 accepts no new replicas", func() bool {
			br, _ := c.nodes[0].meta.Image().Broker(3)
			return !br.Taking()
		})
		err := b.CreatePartitions(c.ctx(), "one", 2, [][]ids.NodeID{{3}}, false)
		if !errors.Is(err, kafka.ErrInvalidReplicas) {
			t.Errorf("assignment to a stopped node: %v", err)
		}
	})
}

// TestAdminOnlyChecked checks that a validate-only request returns the configs that the topic would have, and does not
// create the topic.
func TestAdminOnlyChecked(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		value := "1000"
		got := b.node.backend.CreateTopics(testCtx(t), []kafka.NewTopic{
			{Name: "dry", Partitions: 1, RF: 1, Configs: map[string]*string{"segment.ms": &value}}}, true)[0]
		if got.Err != nil || len(got.Configs) != len(metadata.TopicKeys()) {
			t.Fatalf("%d configs, %v", len(got.Configs), got.Err)
		}
		for _, c := range got.Configs {
			want, names := kafka.SourceDefault,
				map[string]string{"segment.ms": "segment.ms", "retention.ms": "log.retention.ms", "preallocate": ""}
			if c.Name == "segment.ms" {
				want = kafka.SourceTopic
			}
			if c.Source != want || c.Name == "segment.ms" && c.Value != value {
				t.Errorf("%+v", c)
			}
			if name, ok := names[c.Name]; ok && (len(c.Synonyms) > 0) != (name != "") ||
				name != "" && c.Synonyms[0].Name != name {
				t.Errorf("%s: synonyms %+v, want %q", c.Name, c.Synonyms, name)
			}
		}
		if _, made := b.node.backend.Topic("dry"); made {
			t.Error("validate-only request created the topic")
		}
	})
}

// TestAdminWords checks that an error states the problem once and names the supported alternative.
func TestAdminWords(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		for key, want := range map[string]string{
			"cleanup.policy=shred": "invalid config: cleanup.policy=shred: want compact, delete",
			"unclean.leader.election.enable=true": "invalid config: unclean.leader.election.enable=true is not " +
				"supported, only false: a replica that lacks acknowledged records is never elected, because those " +
				"records would be lost",
			"max.message.bytes=104857600": "invalid config: max.message.bytes=104857600: this node accepts " +
				"batches of at most " + strconv.FormatInt(b.node.batchBytesMax(), 10) + " bytes",
			"no.such.key=1": `invalid config: unknown key "no.such.key"`,
		} {
			name, value, _ := strings.Cut(key, "=")
			err := b.node.backend.CreateTopics(testCtx(t), []kafka.NewTopic{{Name: "t", Partitions: 1, RF: 1,
				Configs: map[string]*string{name: &value}}}, false)[0].Err
			if err == nil || err.Error() != want {
				t.Errorf("%s: %v", key, err)
			}
		}
	})
}

func TestAdminBadTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("ex.ists", 1)
		type topic = kmsg.CreateTopicsRequestTopic
		plain := func(name string, set ...func(*topic)) topic {
			rt := kmsg.NewCreateTopicsRequestTopic()
			rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, 1, 1
			for _, f := range set {
				f(&rt)
			}
			return rt
		}
		config := func(k, v string) func(*topic) {
			return func(rt *topic) {
				rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k, Value: &v})
			}
		}
		assign := func(nodes ...int32) func(*topic) {
			return func(rt *topic) {
				rt.NumPartitions, rt.ReplicationFactor = -1, -1
				ra := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
				ra.Replicas = nodes
				rt.ReplicaAssignment = append(rt.ReplicaAssignment, ra)
			}
		}
		for name, c := range map[string]struct {
			want   *kerr.Error
			topics []topic
		}{
			"empty name":       {kerr.InvalidTopicException, []topic{plain("")}},
			"dot":              {kerr.InvalidTopicException, []topic{plain(".")}},
			"dots":             {kerr.InvalidTopicException, []topic{plain("..")}},
			"slash":            {kerr.InvalidTopicException, []topic{plain("a/b")}},
			"space":            {kerr.InvalidTopicException, []topic{plain("a b")}},
			"long":             {kerr.InvalidTopicException, []topic{plain(strings.Repeat("x", 250))}},
			"collides":         {kerr.InvalidTopicException, []topic{plain("ex_ists")}},
			"exists":           {kerr.TopicAlreadyExists, []topic{plain("ex.ists")}},
			"no partitions":    {kerr.InvalidPartitions, []topic{plain("p0", func(t *topic) { t.NumPartitions = 0 })}},
			"minus partitions": {kerr.InvalidPartitions, []topic{plain("p2", func(t *topic) { t.NumPartitions = -2 })}},
			"too many partitions": {kerr.InvalidPartitions,
				[]topic{plain("pm", func(t *topic) { t.NumPartitions = 1 << 30 })}},
			"no replicas": {kerr.InvalidReplicationFactor,
				[]topic{plain("r0", func(t *topic) { t.ReplicationFactor = 0 })}},
			"RF above brokers": {kerr.InvalidReplicationFactor,
				[]topic{plain("r2", func(t *topic) { t.ReplicationFactor = 2 })}},
			"unknown key":  {kerr.InvalidConfig, []topic{plain("c1", config("no.such.key", "1"))}},
			"bad value":    {kerr.InvalidConfig, []topic{plain("c2", config("retention.ms", "soon"))}},
			"bad codec":    {kerr.InvalidConfig, []topic{plain("c3", config("compression.type", "rar"))}},
			"policy":       {kerr.InvalidConfig, []topic{plain("c4", config("cleanup.policy", "shred"))}},
			"unknown node": {kerr.InvalidReplicaAssignment, []topic{plain("a1", assign(7))}},
			"node twice":   {kerr.InvalidReplicaAssignment, []topic{plain("a2", assign(1, 1))}},
			"both": {kerr.InvalidRequest,
				[]topic{plain("a3", assign(1), func(t *topic) { t.NumPartitions = 1 })}},
			"twice": {kerr.InvalidRequest, []topic{plain("d"), plain("d")}},
		} {
			for _, validate := range []bool{true, false} {
				req := kmsg.NewPtrCreateTopicsRequest()
				req.Topics, req.ValidateOnly, req.TimeoutMillis = c.topics, validate, 10_000
				for _, rt := range ask[*kmsg.CreateTopicsResponse](b, b.client(), req).Topics {
					wantCode(t, name, rt.ErrorCode, c.want)
				}
			}
		}
		list, err := b.admin().ListTopics(testCtx(t))
		if err != nil || len(list) != 1 {
			t.Errorf("topics after bad requests: %v, %v", list.Names(), err)
		}
	})
}

// If some topics in a request are invalid, the valid topics are still created.
func TestAdminMixedTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		res, err := b.admin().CreateTopics(testCtx(t), 1, 1, nil, "good-1", "bad/1", "good-2")
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, "bad/1", res["bad/1"].Err, kerr.InvalidTopicException)
		for _, n := range []string{"good-1", "good-2"} {
			if res[n].Err != nil {
				t.Errorf("%s: %v", n, res[n].Err)
			}
			b.produce(n, 0, n)
		}
	})
}

func TestAdminDescribeCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.Rack = "r1" })
		m, err := b.admin().BrokerMetadata(testCtx(t))
		if err != nil {
			t.Fatal(err)
		}
		if m.Cluster != "bed" || m.Controller != 1 || len(m.Brokers) != 1 || m.Brokers[0].NodeID != 1 ||
			*m.Brokers[0].Rack != "r1" {
			t.Errorf("metadata: %+v", m)
		}
		resp := ask[*kmsg.DescribeClusterResponse](b, b.client(), kmsg.NewPtrDescribeClusterRequest())
		if resp.ErrorCode != 0 || resp.ClusterID != "bed" || resp.ControllerID != 1 || len(resp.Brokers) != 1 {
			t.Errorf("cluster: %+v", resp)
		}
	})
}
