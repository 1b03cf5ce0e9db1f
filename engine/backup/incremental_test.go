package backup_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"dyno/engine/backup"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestLostRecords: after a cluster loses records and writes new records at the same offsets, the next backup has the
// new records.
func TestLostRecords(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("t", 1, nil)
		c.produce("t", 0, 100)
		before := c.mem[0].Crash(1)
		c.produce("t", 0, 100)
		c.take(place(t, dir))
		c.mem[0] = before
		c.cut()
		c.produce("t", 0, 150)
		for range 2 { // the second backup finds both old and new objects
			got, _ := c.take(place(t, dir))
			whole := t.TempDir()
			want, _ := c.take(place(t, whole))
			same(t, "after a loss", stored(t, place(t, dir), got), stored(t, place(t, whole), want))
			c.produce("t", 0, 5)
		}
	})
}

// TestOnePlace: a partial backup does not force the next full backup to copy everything again. A restore names the
// topics that its backup lacks, and a backup of a different cluster is rejected.
func TestOnePlace(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		fill(c)
		c.take(place(t, dir))
		part, _ := c.take(place(t, dir), "other")
		other := start(t, 1, false)
		if r, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: other.opts()}); err != nil ||
			len(r.Notes) != 1 ||
			!strings.Contains(r.Notes[0], part.Name+" lacks these topics, which other backups may contain: orders;") {
			t.Errorf("%+v, %v", r, err)
		}
		if all, bytes := c.take(place(t, dir)); bytes > 0 || len(all.Topics) != 2 {
			t.Errorf("%d bytes are new after a backup of one topic, topics %v", bytes, all.Topics)
		}
		_, _, err := backup.Backup(soon(t), place(t, dir), backup.Source{Client: other.opts()})
		if !errors.Is(err, backup.ErrUsage) || !strings.Contains(err.Error(), "choose another location") {
			t.Errorf("another cluster: %v", err)
		}
		if err := place(t, dir).Put(t.Context(), "backups/99990101T000000.000Z.json", nil); err != nil {
			t.Fatal(err)
		}
		if _, _, err := backup.Backup(soon(t), place(t, dir), backup.Source{Client: c.opts()}); err == nil ||
			!strings.Contains(err.Error(), "check the clock") {
			t.Errorf("a backup of the future: %v", err)
		}
	})
}

// TestRetentionMeanwhile: if retention deletes the next records to copy, the backup continues at the new log start.
func TestRetentionMeanwhile(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("t", 1, nil)
		c.produce("t", 0, 200)
		to := &failing{Place: place(t, dir), left: 1, then: func() { c.begin("t", 0, 152) }}
		got, _ := c.take(to)
		whole := t.TempDir()
		want, _ := c.take(place(t, whole))
		same(t, "after retention", stored(t, place(t, dir), got), stored(t, place(t, whole), want))
		if p := got.Topics[0].Partitions[0]; to.then != nil || p.Start != 152 {
			t.Errorf("it begins at %d", p.Start)
		}
		if _, bytes := c.take(place(t, dir)); bytes > 0 {
			t.Errorf("%d bytes were stored although nothing is new", bytes)
		}
	})
}

// TestKafka migrates topics from Kafka to dyno, including a compacted topic and a topic with transactions.
func TestKafka(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		kafka, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1),
			kfake.SeedTopics(1, "usual", "__own"))
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		policy := "compact"
		cl, err := kgo.NewClient(kgo.SeedBrokers(kafka.ListenAddrs()...), kgo.Dialer(t.Net.DialContext),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		adm := kadm.NewClient(cl)
		if _, err := adm.CreateTopic(soon(t), 1, 1, map[string]*string{"cleanup.policy": &policy},
			"latest"); err != nil {
			t.Fatal(err)
		}
		for _, r := range []kgo.Record{{Key: []byte("a")}, {Key: []byte("b")}, {Key: []byte("b")}, {Key: []byte("c")}} {
			r.Topic, r.Value = "latest", []byte("v")
			also := &kgo.Record{Topic: "usual", Value: []byte("v")}
			if err := cl.ProduceSync(soon(t), &r, also).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		kafka.Compact()
		src := backup.Source{Client: connectTo(t, kafka.ListenAddrs()...)}
		writer, err := kgo.NewClient(kgo.SeedBrokers(kafka.ListenAddrs()...), kgo.Dialer(t.Net.DialContext),
			kgo.TransactionalID("x"))
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		transact(t, writer, kgo.TryAbort, "usual", "a=aborted")
		transact(t, writer, kgo.TryCommit, "usual", "a=committed")
		dir, c := t.TempDir(), start(t, 1, false)
		_, _, err = backup.Backup(soon(t), place(t, dir), src)
		if err == nil {
			_, err = backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts()})
		}
		if err != nil {
			t.Fatal(err)
		}
		c.holds("latest", "0:a=v 2:b=v 3:c=v end 4")
		c.holds("usual", "0:=v 1:=v 2:=v 3:=v 4:- 5:- 6:a=committed 7:- end 8")
		src.Exclude = []string{"lat*"}
		if m, _, err := backup.Backup(soon(t), place(t, dir), src); err != nil || len(m.Topics) != 1 {
			t.Errorf("an excluded topic: %+v, %v", m, err)
		}
		src.Exclude, src.Topics = nil, []string{"__*"}
		if m, _, err := backup.Backup(soon(t), place(t, t.TempDir()), src); err != nil || len(m.Topics) != 1 ||
			m.Topics[0].Name != "__own" {
			t.Errorf("a topic whose name begins with __: %+v, %v", m, err)
		}
	})
}

// TestSameObject: concurrent backups can store the same object.
func TestSameObject(t *testing.T) {
	to, data := place(t, t.TempDir()), make([]byte, 1<<20)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 4 {
				err := to.Put(t.Context(), "records/x", data)
				if b, _ := to.Get(t.Context(), "records/x", 2<<20); err != nil || len(b) != len(data) {
					t.Errorf("%d bytes, %v", len(b), err)
				}
			}
		})
	}
	all.Wait()
}
