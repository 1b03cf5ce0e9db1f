package backend

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// The second partition of the topic t is within one site.
func TestAlterTopicConfigs(t *testing.T) {
	const policy = "cleanup.policy"
	for name, tt := range map[string]struct {
		topic string
		ops   []kafka.ConfigOp
		want  error
	}{
		"a valid change":            {"t", set("retention.ms", "1"), nil},
		"an invalid value":          {"t", set("retention.ms", "soon"), kafka.ErrInvalidConfig},
		"a key is listed twice":     {"t", append(set(policy, "delete"), unset(policy)...), kafka.ErrInvalidRequest},
		"an unknown topic":          {"u", set("retention.ms", "1"), kafka.ErrUnknownTopic},
		"unknown, and invalid":      {"u", set("retention.ms", "soon"), kafka.ErrInvalidConfig},
		"a restore is started":      {"t", set(metadata.RestoreKey, "backup"), kafka.ErrInvalidConfig},
		"too few sites":             {"t", set(metadata.MinSitesKey, "2"), kafka.ErrInvalidConfig},
		"a user's topic may delete": {"t", set(policy, "delete"), nil},
		"transactions: delete":      {txn.Topic, set(policy, "delete"), kafka.ErrInvalidConfig},
		"transactions: no policy":   {txn.Topic, unset(policy), kafka.ErrInvalidConfig},
		"transactions: both":        {txn.Topic, set(policy, "delete,compact"), nil},
		"transactions: another key": {txn.Topic, set("segment.ms", "1000"), nil},
	} {
		simulate(t, name, func(t *testing.T) {
			n, b := startCluster(t, "a", "b/1", "b/2", "c")
			n.Topic("t", nodes{2, 4}, nodes{2, 3})
			n.Topic(txn.Topic, nodes{2})
			for _, validate := range []bool{true, false} {
				checkOutcome(t, b, fmt.Sprint("validate=", validate), tt.want, tt.want == nil && !validate,
					func() error { return b.AlterTopicConfigs(t.Context(), tt.topic, tt.ops, validate) })
			}
		})
	}
}

func TestAlterBrokerConfigs(t *testing.T) {
	for name, tt := range map[string]struct {
		node ids.NodeID
		ops  []kafka.ConfigOp
		want error
	}{
		"this node":        {1, set("log.retention.ms", "1"), nil},
		"all nodes":        {0, set("log.retention.ms", "1"), nil},
		"another node":     {2, set("log.retention.ms", "1"), kafka.ErrInvalidRequest},
		"an invalid value": {1, set("log.retention.ms", "soon"), kafka.ErrInvalidRequest},
		"a read-only key":  {1, set("broker.rack", "a"), kafka.ErrInvalidRequest},
	} {
		simulate(t, name, func(t *testing.T) {
			_, b := startCluster(t, "", "")
			for _, validate := range []bool{true, false} {
				checkOutcome(t, b, fmt.Sprint("validate=", validate), tt.want, tt.want == nil && !validate,
					func() error { return b.AlterBrokerConfigs(t.Context(), tt.node, tt.ops, validate) })
			}
		})
	}
}

func TestAlterGroupConfigs(t *testing.T) {
	const heartbeat = "consumer.heartbeat.interval.ms"
	for name, tt := range map[string]struct {
		ops      []kafka.ConfigOp
		oldLevel bool
		want     error
	}{
		"a valid change":                  {ops: set(heartbeat, "6000")},
		"the session would expire":        {ops: set(heartbeat, "45000"), want: kafka.ErrInvalidConfig},
		"older nodes lack these settings": {ops: set(heartbeat, "6000"), oldLevel: true, want: kafka.ErrPolicy},
	} {
		simulate(t, name, func(t *testing.T) {
			n := metatest.Start(t, "")
			if !tt.oldLevel {
				raiseLevel(n)
			}
			b := newBackend(n)
			for _, validate := range []bool{true, false} {
				checkOutcome(t, b, fmt.Sprint("validate=", validate), tt.want, tt.want == nil && !validate,
					func() error { return b.AlterGroupConfigs(t.Context(), "g", tt.ops, validate) })
			}
		})
	}
}

func TestConfigTakesEffectAndListsWhatItOverrides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "", "")
		n.Topic("t", nodes{1})
		const key, brokerKey = "retention.ms", "log.retention.ms"
		want := []kafka.ConfigSynonym{{Name: brokerKey, Value: "604800000", Source: kafka.SourceDefault}}
		check := func(err error, top kafka.ConfigSynonym) {
			t.Helper()
			must(t, err)
			want = slices.Insert(want, 0, top)
			list, err := b.TopicConfigs("t")
			must(t, err)
			got := list[slices.IndexFunc(list, func(e kafka.ConfigEntry) bool { return e.Name == key })]
			if got.Value != top.Value || got.Source != top.Source || !slices.Equal(got.Synonyms, want) {
				t.Errorf("got %+v, want the synonyms %v", got, want)
			}
			if ms := n.Directory.ByName("t", 0).Settings().RetentionMS; fmt.Sprint(ms) != top.Value {
				t.Errorf("the replica retains records for %d ms, want %s", ms, top.Value)
			}
		}
		clusterWide := kafka.ConfigSynonym{Name: brokerKey, Value: "3", Source: kafka.SourceAllBrokers}
		check(b.AlterBrokerConfigs(t.Context(), 0, set(brokerKey, "3"), false), clusterWide)
		check(b.AlterBrokerConfigs(t.Context(), 1, set(brokerKey, "2"), false),
			kafka.ConfigSynonym{Name: brokerKey, Value: "2", Source: kafka.SourceBroker})
		check(b.AlterTopicConfigs(t.Context(), "t", set(key, "1"), false),
			kafka.ConfigSynonym{Name: key, Value: "1", Source: kafka.SourceTopic})

		list, err := b.BrokerConfigs(0)
		if err != nil || len(list) != 1 || !slices.Equal(list[0].Synonyms, []kafka.ConfigSynonym{clusterWide}) {
			t.Errorf("the cluster-wide configs are %+v, %v", list, err)
		}
		if _, err := b.BrokerConfigs(2); !errors.Is(err, kafka.ErrInvalidRequest) {
			t.Errorf("a request for the configs of another node returns %v", err)
		}
	})
}

// The node's configuration file is not validated against the session timeout of a group.
func TestHeartbeatsAreMoreFrequentThanTheSessionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "")
		raiseLevel(n)
		n.Change(&metadata.SetGroupConfigs{Group: "own",
			Set: map[string]string{"consumer.session.timeout.ms": "10000"}})
		for _, tt := range []struct {
			group, configured  string
			session, heartbeat time.Duration
		}{
			{"plain", "30000", 45 * time.Second, 30 * time.Second},
			{"plain", "45000", 45 * time.Second, 45 * time.Second / 2},
			{"own", "3000", 10 * time.Second, 3 * time.Second},
			{"own", "30000", 10 * time.Second, 5 * time.Second},
		} {
			static := map[string]string{"group.consumer.heartbeat.interval.ms": tt.configured}
			g := &Groups{meta: readOnlyBackend(n, metastore.Config{Static: static}).Meta}
			got := g.settings()
			g.ApplyGroupConfigs(tt.group, &got)
			if got.ConsumerSession != tt.session || got.HeartbeatInterval != tt.heartbeat {
				t.Errorf("%+v: got a session of %v and an interval of %v",
					tt, got.ConsumerSession, got.HeartbeatInterval)
			}
		}
	})
}
