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

// setGroup sets a config of a consumer group as Kafka's tools do. An empty value deletes the config.
func setGroup(cl *kgo.Client, group, key, value string) error {
	return alterGroup(cl, group, key, value, false)
}

// alterGroup is like setGroup, but only validates the change if validate is set.
func alterGroup(cl *kgo.Client, group, key, value string, validate bool) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validate
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	c.Name, c.Value = key, &value
	if value == "" {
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

// TestGroupConfigs checks that a group that uses the consumer protocol applies its own configs, that other groups apply
// the broker's configs, and that DescribeConfigs reports the source of each value.
func TestGroupConfigs(t *testing.T) {
	simulate(t, func(t *testing.T) {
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
				resp, err := req.RequestWith(testCtx(t), cl)
				joined[group] = resp
				return err == nil && resp.ErrorCode == 0
			})
		}
		own, other := joined["own"].HeartbeatIntervalMillis, joined["other"].HeartbeatIntervalMillis
		if own != 200 || other != 4000 {
			t.Errorf("heartbeats every %d and %d ms, want 200 and 4000", own, other)
		}
		adm := b.admin()
		members := func(group string) int {
			g, err := adm.DescribeConsumerGroups(testCtx(t), group)
			if err != nil {
				t.Fatal(err)
			}
			return len(g[group].Members)
		}
		began := time.Now()
		until(t, "the silent member is removed", func() bool { return members("own") == 0 })
		if took := time.Since(began); took > 20*time.Second || members("other") != 1 {
			t.Errorf("the member was removed after %v; the other group has %d members", took, members("other"))
		}

		// The broker's interval would apply.
		wantErr(t, "a heartbeat every 4 s, a session of 1 s", setGroup(cl, "own", heartbeat, ""), kerr.InvalidConfig)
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
		want := []string{heartbeat + "=200 GROUP_CONFIG 3", session + "=45000 DEFAULT_CONFIG 1"}
		if !slices.Equal(got, want) {
			t.Errorf("described as %q, want %q", got, want)
		}
	})
}

// TestHeartbeatsFitTheSession checks that the heartbeat interval stays below a group's session timeout, even if a later
// coordinator's configuration file sets a longer interval.
func TestHeartbeatsFitTheSession(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newTestNode(t).node
		const short = "2000" // below this broker's interval of 5 s, as if another broker had validated it
		change := &metadata.SetGroupConfigs{Group: "g", Set: map[string]string{"consumer.session.timeout.ms": short}}
		if _, err := n.meta.Change(testCtx(t), change); err != nil {
			t.Fatal(err)
		}
		var set coordinator.Settings
		n.groups.ApplyGroupConfigs("g", &set)
		if set.HeartbeatInterval >= set.ConsumerSession ||
			set.ConsumerSession != 2*time.Second {
			t.Errorf("a heartbeat every %v, a session of %v", set.HeartbeatInterval, set.ConsumerSession)
		}
	})
}
