package backup_test

import (
	"maps"
	"testing"

	"dyno/internal/backup"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestRestoreKeepsRetention: a topic without configs keeps its records as long as it did in the old cluster, unless the
// user names another value.
func TestRestoreKeepsRetention(t *testing.T) {
	t.Parallel()
	c, dir := start(t, 1, false), t.TempDir()
	c.topic("t", 1, nil)
	c.produce("t", 0, 1)
	c.take(place(t, dir))
	hour := []kadm.AlterConfig{{Name: "log.retention.ms", Value: kadm.StringPtr("3600000")}}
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
		if _, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts(), Configs: run.configs}); err != nil {
			t.Fatal(err)
		}
		if m, _ := c.take(place(t, t.TempDir())); !maps.Equal(m.Topics[0].Configs, run.want) {
			t.Errorf("with %v: got %v, want %v", run.configs, m.Topics[0].Configs, run.want)
		}
	}
}

// TestGroupsWithoutTheirTopic takes a backup of a cluster that does not show __consumer_offsets.
func TestGroupsWithoutTheirTopic(t *testing.T) {
	t.Parallel()
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	opts := []kgo.Opt{kgo.SeedBrokers(kafka.ListenAddrs()...)}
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
}
