package data_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/backup"
	"dyno/internal/simtest"
)

// TestRestoreAtOldLevel restores transactions into a cluster of level 8. The restore must write no placeholder, and
// must keep the offsets.
func TestRestoreAtOldLevel(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := oldCluster(t, "b6b370f", "log", 1)
		c.start()
		adm, seed := kadm.NewClient(c.client()), c.firstNode()
		defer adm.Close()
		_, err := adm.CreateTopic(c.ctx(), 1, 1, nil, ledger)
		c.must(err)
		c.transact(0, 7) // each transaction takes two offsets, and the first and the last transaction are aborted
		place, err := backup.Open(c.ctx(), t.TempDir(), "", true)
		c.must(err)
		_, _, err = backup.Backup(c.ctx(), place, backup.Source{Client: seed, Topics: []string{ledger}, ObjectBytes: 1})
		c.must(err)
		_, err = adm.DeleteTopic(c.ctx(), ledger)
		c.must(err)
		r, err := backup.Restore(c.ctx(), place, backup.Target{Client: seed})
		c.must(err)
		if !strings.Contains(strings.Join(r.Notes, ""), "need cluster level 9") {
			t.Errorf("the restore notes %q", r.Notes)
		}
		c.transact(7, 8)
		c.holdsLedger(8)
		reader := c.client(kgo.ConsumeTopics(ledger), kgo.KeepControlRecords())
		defer reader.Close()
		for _, want := range []int64{2, 4, 8, 10, 14} {
			fetches := reader.PollRecords(c.ctx(), 1)
			c.must(fetches.Err())
			if got := fetches.Records()[0].Offset; got != want {
				t.Fatalf("got a record or a marker at offset %d, want %d", got, want)
			}
		}
	})
}
