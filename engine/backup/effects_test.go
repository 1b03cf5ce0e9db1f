package backup_test

import (
	"maps"
	"strings"
	"testing"

	"dyno/engine/backup"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestRestoreKeepsRetention: a topic without configs keeps the old cluster's retention, unless the user overrides it.
func TestRestoreKeepsRetention(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("t", 1, nil)
		c.produce("t", 0, 1)
		c.take(place(t, dir))
		hour := []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("3600000")}}
		if _, err := c.admin().AlterBrokerConfigs(soon(t), hour); err != nil {
			t.Fatal(err)
		}
		for _, run := range []struct{ configs, want map[string]string }{
			{nil, map[string]string{"retention.ms": "604800000"}},
			{map[string]string{"retention.ms": ""}, map[string]string{"retention.ms": "3600000"}},
		} {
			if _, err := c.admin().DeleteTopics(soon(t), "t"); err != nil {
				t.Fatal(err)
			}
			to := backup.Target{Client: c.opts(), Configs: run.configs}
			if _, err := backup.Restore(soon(t), place(t, dir), to); err != nil {
				t.Fatal(err)
			}
			if m, _ := c.take(place(t, t.TempDir())); !maps.Equal(m.Topics[0].Configs, run.want) {
				t.Errorf("with %v: got %v, want %v", run.configs, m.Topics[0].Configs, run.want)
			}
		}
	})
}

// TestGroupsWithoutTheirTopic takes a backup of a cluster that does not show __consumer_offsets.
func TestGroupsWithoutTheirTopic(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		kafka, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		opts := connectTo(t, kafka.ListenAddrs()...)
		adm, err := kadm.NewOptClient(opts...)
		if err != nil {
			t.Fatal(err)
		}
		defer adm.Close()
		if err := adm.CommitAllOffsets(soon(t), "g", kadm.OffsetsFromRecords(kgo.Record{Topic: "t"})); err != nil {
			t.Fatal(err)
		}
		if all, err := adm.ListTopicsWithInternal(soon(t)); err != nil || len(all) != 1 {
			t.Fatalf("the cluster shows %v, %v", all.Names(), err)
		}
		m, _, err := backup.Backup(soon(t), place(t, t.TempDir()), backup.Source{Client: opts})
		if err != nil || len(m.Groups) != 1 {
			t.Errorf("got %+v, %v; want one group", m, err)
		}
	})
}

// TestActiveGroupIsRefusedFirst: a group that is consuming another topic fails the restore before any topic is created.
func TestActiveGroupIsRefusedFirst(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		for _, name := range []string{"lost", "other"} {
			c.topic(name, 1, nil)
			c.produce(name, 0, 2)
			c.commit("g", name, 1)
		}
		c.take(place(t, dir))
		if _, err := c.admin().DeleteTopics(soon(t), "lost"); err != nil {
			t.Fatal(err)
		}
		member := c.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("other"), kgo.DisableAutoCommit())
		if err := member.PollFetches(soon(t)).Err(); err != nil {
			t.Fatal(err)
		}
		to := backup.Target{Client: c.opts(), Topics: []string{"lost"}}
		if _, err := backup.Restore(soon(t), place(t, dir), to); err == nil ||
			!strings.Contains(err.Error(), "stop their") {
			t.Errorf("got %v", err)
		}
		if all, err := c.admin().ListTopics(soon(t)); err != nil || all.Has("lost") {
			t.Errorf("topics after the refusal: %v, %v", all.Names(), err)
		}
		member.Close()
		if r, err := backup.Restore(soon(t), place(t, dir), to); err != nil || r.Groups != 1 {
			t.Errorf("without members: %+v, %v", r, err)
		}
	})
}

// TestDeletedTopic: a backup may exclude a deleted topic, and a restore names the older backup that contains it.
func TestDeletedTopic(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("deleted", 1, nil)
		c.topic("kept", 1, nil)
		older, _ := c.take(place(t, dir))
		if _, err := c.admin().DeleteTopics(soon(t), "deleted"); err != nil {
			t.Fatal(err)
		}
		src := backup.Source{Client: c.opts(), Exclude: []string{"deleted"}}
		if _, _, err := backup.Backup(soon(t), place(t, dir), src); err != nil {
			t.Fatal(err)
		}
		_, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts(), Topics: []string{"deleted"}})
		if err == nil || !strings.Contains(err.Error(), "--backup "+older.Name) {
			t.Errorf("got %v, want the name %s", err, older.Name)
		}
	})
}
