package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/metadata"
)

// setGroup sets a config of a consumer group as Kafka's tools do; "" deletes it.
func setGroup(cl *kgo.Client, group, key, value string) error {
	return alterGroup(cl, group, key, value, false)
}

// alterGroup is setGroup, or asks only whether it would work.
func alterGroup(cl *kgo.Client, group, key, value string, validate bool) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validate
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	if c.Name, c.Value = key, &value; value == "" {
		c.Op, c.Value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	r.Configs = append(r.Configs, c)
	req.Resources = append(req.Resources, r)
	resp, err := req.RequestWith(context.Background(), cl)
	if err != nil {
		return err
	}
	if text := resp.Resources[0].ErrorMessage; text != nil {
		return errors.Join(kerr.ErrorForCode(resp.Resources[0].ErrorCode), errors.New(*text))
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// TestGroupConfigs: a group by the consumer protocol obeys its own configs, others those of the
// broker, and a tool sees which is which.
func TestGroupConfigs(t *testing.T) {
	t.Parallel()
	b := newTestNode(t, func(c *Config) {
		c.Broker = map[string]string{"group.consumer.heartbeat.interval.ms": "4000"}
	})
	b.topic("t", 1)
	cl := b.client()
	const session, heartbeat = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
	for key, value := range map[string]string{session: "4000", heartbeat: "45000", "consumer.no.such": "1"} {
		if err := setGroup(cl, "own", key, value); !errors.Is(err, kerr.InvalidConfig) {
			t.Errorf("%s=%s: %v", key, value, err)
		}
	}
	for _, set := range [][2]string{{heartbeat, "200"}, {session, "1000"}} {
		if err := setGroup(cl, "own", set[0], set[1]); err != nil {
			t.Fatal(err)
		}
	}
	b.restart()
	cl = b.client()
	joined := map[string]*kmsg.ConsumerGroupHeartbeatResponse{}
	for _, group := range []string{"own", "other"} {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.RebalanceTimeoutMillis, req.SubscribedTopicNames = group, "m", 60_000,
			[]string{"t"}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		until(t, "the group has a coordinator", func() bool {
			resp, err := req.RequestWith(soon(t), cl)
			joined[group] = resp
			return err == nil && resp.ErrorCode == 0
		})
	}
	if own, other := joined["own"].HeartbeatIntervalMillis,
		joined["other"].HeartbeatIntervalMillis; own != 200 || other != 4000 {
		t.Errorf("heartbeats every %d and %d ms, want 200 and 4000", own, other)
	}
	adm := b.admin()
	members := func(group string) int {
		g, err := adm.DescribeConsumerGroups(soon(t), group)
		if err != nil {
			t.Fatal(err)
		}
		return len(g[group].Members)
	}
	began := time.Now()
	until(t, "the silent member is taken out", func() bool { return members("own") == 0 })
	if took := time.Since(began); took > 20*time.Second || members("other") != 1 {
		t.Errorf("the member was taken out after %v; the other group has %d", took, members("other"))
	}

	if err := setGroup(cl, "own", heartbeat, ""); !errors.Is(err, kerr.InvalidConfig) { // then the broker's would count
		t.Errorf("a heartbeat every 4 s, a session of 1 s: %v", err)
	}
	if err := setGroup(cl, "own", session, ""); err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, "own"
	req.Resources, req.IncludeSynonyms = append(req.Resources, r), true
	var got []string
	for _, c := range ask[*kmsg.DescribeConfigsResponse](b, cl, req).Resources[0].Configs {
		got = append(got, fmt.Sprintf("%s=%s %s %d", c.Name, *c.Value, c.Source, len(c.ConfigSynonyms)))
	}
	if want := []string{heartbeat + "=200 GROUP_CONFIG 3", session + "=45000 DEFAULT_CONFIG 1"}; !slices.Equal(got,
		want) {
		t.Errorf("shown as %q, want %q", got, want)
	}
}

// TestHeartbeatsFitTheSession: the file of a later coordinator may ask for fewer heartbeats than a
// group's session allows.
func TestHeartbeatsFitTheSession(t *testing.T) {
	n := newTestNode(t).node
	const short = "2000" // below the broker's interval of 5 s; the node that was asked had another
	if _, err := n.meta.Change(soon(t), &metadata.SetGroupConfigs{Group: "g",
		Set: map[string]string{"consumer.session.timeout.ms": short}}); err != nil {
		t.Fatal(err)
	}
	var set coordinator.Settings
	if n.groups.ApplyGroupConfigs("g", &set); set.HeartbeatInterval >= set.ConsumerSession ||
		set.ConsumerSession != 2*time.Second {
		t.Errorf("a heartbeat every %v, a session of %v", set.HeartbeatInterval, set.ConsumerSession)
	}
}
