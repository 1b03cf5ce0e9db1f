package backup_test

import (
	"maps"
	"testing"

	"dyno/internal/backup"

	"github.com/twmb/franz-go/pkg/kadm"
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
