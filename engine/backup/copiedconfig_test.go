package backup_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"dyno/engine/backup"
	"dyno/engine/metadata"
	"dyno/internal/simtest"
)

// withoutRecords is a backup location whose records cannot be read.
type withoutRecords struct{ backup.Place }

func (p withoutRecords) Get(ctx context.Context, name string, most int64) ([]byte, error) {
	if strings.HasPrefix(name, "records/") {
		return nil, errors.ErrUnsupported
	}
	return p.Place.Get(ctx, name, most)
}

// TestCopiedConfigs: a topic that is created with the configs of an unfinished topic is open to clients.
func TestCopiedConfigs(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		old, c, to := start(t, 1, false), start(t, 1, false), place(t, t.TempDir())
		old.topic("t", 1, nil)
		old.produce("t", 0, 1)
		old.take(to)
		must(old.admin().DeleteTopic(soon(t), "t"))
		_, err := backup.Restore(soon(t), withoutRecords{to}, backup.Target{Client: c.opts()})
		source := func(c *cluster, topic string) string {
			for _, config := range must(c.admin().DescribeTopicConfigs(soon(t), topic))[0].Configs {
				if config.Key == metadata.RestoreKey {
					return config.MaybeValue()
				}
			}
			return ""
		}
		if source(c, "t") == "" {
			t.Fatalf("the topic is open after the restore has returned %v", err)
		}
		for topic, in := range map[string]*cluster{"copy": c, "t": old} {
			in.topic(topic, 1, map[string]string{metadata.RestoreKey: source(c, "t")})
			if got := source(in, topic); got != "" {
				t.Fatalf("topic %s waits for the restore %q", topic, got)
			}
			in.produce(topic, 0, 1)
		}
	})
}
