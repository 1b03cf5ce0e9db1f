package backup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/backup"
	"dyno/engine/partition"
	"dyno/internal/simtest"
	"dyno/internal/sleep"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// failing is a Place that fails after a number of objects.
type failing struct {
	backup.Place
	once  sync.Once
	mu    sleep.Mutex // held while then waits for the cluster
	left  int         // guarded by mu; remaining Put and Get calls for records that succeed
	put   []string    // guarded by mu
	short bool        // Get drops the last byte
	then  func()      // called once, instead of a failure
}

var errBroken = errors.New("the place broke down")

func (f *failing) lock() {
	f.once.Do(func() { f.mu = sleep.NewMutex() })
	f.mu.Lock()
}

func (f *failing) use(name string) error {
	f.lock()
	defer f.mu.Unlock()
	if !strings.HasPrefix(name, "records/") {
		return nil
	}
	if f.left--; f.left >= 0 {
		return nil
	}
	if f.then == nil {
		return errBroken
	}
	f.then()
	f.then, f.left = nil, 1000
	return nil
}

func (f *failing) Put(ctx context.Context, name string, data []byte) error {
	if err := f.use(name); err != nil {
		return err
	}
	f.lock()
	f.put = append(f.put, name)
	f.mu.Unlock()
	return f.Place.Put(ctx, name, data)
}

func (f *failing) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := f.use(name); err != nil {
		return nil, err
	}
	b, err := f.Place.Get(ctx, name, limit)
	if f.short && len(b) > 0 && strings.HasPrefix(name, "records/") {
		b = b[:len(b)-1]
	}
	return b, err
}

// TestBackupGoesOn: an interrupted backup keeps its objects but cannot be restored, and the next backup stores only the
// missing records.
func TestBackupGoesOn(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		fill(c)
		cut := &failing{Place: place(t, dir), left: 4}
		_, _, err := backup.Backup(soon(t), cut, backup.Source{Client: c.opts(), ObjectBytes: 2_000})
		if !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		if _, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts()}); !errors.Is(err,
			backup.ErrDamaged) || !strings.Contains(err.Error(), "never finished") {
			t.Errorf("restore half a backup: %v", err)
		}
		rest := &failing{Place: place(t, dir), left: 1000}
		m, _ := c.take(rest)
		for _, name := range rest.put {
			if slices.Contains(cut.put, name) && strings.HasPrefix(name, "records/") {
				t.Errorf("%s is stored again", name)
			}
		}
		whole := t.TempDir()
		all, _ := c.take(place(t, whole))
		want := stored(t, place(t, whole), all)
		same(t, "in two parts", stored(t, place(t, dir), m), want)
		if _, bytes := c.take(place(t, dir)); bytes != 0 {
			t.Errorf("%d bytes were stored although nothing is new", bytes)
		}
		c.produce("other", 0, 5)
		c.begin("orders", 0, 400)
		m, bytes := c.take(place(t, dir))
		if _, _, total := m.Totals(); bytes == 0 || bytes > total/5 {
			t.Errorf("%d of %d bytes are new after five records", bytes, total)
		}
		if p := m.Topics[0].Partitions[0]; p.Start != 400 || p.Objects[0].End <= 400 {
			t.Errorf("records that retention deleted are still listed: %+v", p)
		}
		old, err := backup.Restore(soon(t), place(t, dir),
			backup.Target{Client: start(t, 1, false).opts(), Backup: all.Name})
		if !errors.Is(err, backup.ErrUsage) {
			t.Errorf("a backup in another location: %+v, %v", old, err)
		}
	})
}

// TestDeletedMeanwhile: a backup skips a topic that is deleted while it runs, even if the topic is recreated.
func TestDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		fill(c)
		c.produce("other", 0, 100)
		to := &failing{Place: place(t, dir), left: 1, then: func() {
			if _, err := c.admin().DeleteTopics(soon(t), "orders", "other"); err != nil {
				t.Error(err)
			}
			c.topic("other", 1, nil)
			c.topic("more", 1, nil)
		}}
		m, _, err := backup.Backup(soon(t), to,
			backup.Source{Client: c.opts(), ObjectBytes: 500, RetryTimeout: time.Second})
		if err != nil || len(m.Topics) > 0 || len(m.Groups) > 0 || len(m.Warnings()) != 2 {
			t.Errorf("%+v, %v", m, err)
		}
		if m, _ := c.take(place(t, dir)); len(m.Topics) != 2 {
			t.Errorf("the next backup has %+v", m.Topics)
		}
	})
}

// retryOften makes a consumer repeat a refused fetch after 20 ms, so that it notices if a topic is open only briefly.
var retryOften = kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })

// closed checks that clients cannot read a topic.
func (c *cluster) closed(topic string) {
	c.t.Helper()
	cl := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}),
		kgo.KeepRetryableFetchErrors())
	defer cl.Close()
	for ctx := soon(c.t); ; {
		fs := cl.PollFetches(ctx)
		if fs.NumRecords() > 0 || !kerr.IsRetriable(fs.Err()) { // retriable errors, such as an election, are allowed
			c.t.Errorf("topic %s can be read while it is restored: %v, %d records", topic, fs.Err(), fs.NumRecords())
			return
		}
		if slices.ContainsFunc(fs.Errors(), func(e kgo.FetchError) bool {
			return errors.Is(e.Err, kerr.KafkaStorageError)
		}) {
			return
		}
	}
}

// replicated waits until the partitions of a topic are the same on all nodes.
func (c *cluster) replicated(topic string, partitions int) {
	c.t.Helper()
	web := &http.Client{Transport: &http.Transport{DialContext: c.t.Net.DialContext}}
	defer web.CloseIdleConnections()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for ctx := soon(c.t); ; {
		all, err := engine.CompareReplicas(ctx, web, c.nodes[0].AdminAddr(), topic,
			func(*engine.Compared) {})
		if err == nil && len(all) == partitions && !slices.ContainsFunc(all, func(r engine.Compared) bool {
			return !r.Same || len(r.Replicas) != len(c.nodes)
		}) {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			c.t.Fatalf("the replicas of %s differ: %+v, %v", topic, all, err)
		}
	}
}

// TestRestoreGoesOn: topics stay closed during an unfinished restore, and a second attempt completes all replicas.
func TestRestoreGoesOn(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		old, dir := start(t, 1, false), t.TempDir()
		fill(old)
		m, _ := old.take(place(t, dir))
		c := start(t, 3, true)
		to := backup.Target{Client: c.opts(), Replicas: 3}
		var consumer *kgo.Client // joins a group after the group's offsets are restored
		for _, left := range []int{0, 5, 3} {
			cut := &failing{Place: place(t, dir), left: left}
			if _, err := backup.Restore(soon(t), cut, to); !errors.Is(err, errBroken) ||
				!strings.Contains(err.Error(), "--backup "+m.Name) {
				t.Fatal(err)
			}
			c.closed("orders")
			c.closed("other")
			if consumer == nil {
				consumer = c.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
					retryOften, kgo.RequestRetries(1000))
			}
			until, cancel := context.WithTimeout(t.Context(), time.Second) // so that it joins its group
			if fs := consumer.PollFetches(until); fs.NumRecords() > 0 {
				t.Errorf("a consumer got %d records too early", fs.NumRecords())
			}
			cancel()
		}
		cut := &failing{Place: place(t, dir), left: 2, then: c.cut}
		if _, err := backup.Restore(soon(t), cut, to); err != nil || cut.then != nil {
			t.Fatal(err)
		}
		fs := consumer.PollFetches(soon(t))
		if first := fs.Records(); len(first) == 0 || first[0].Offset != 300 {
			t.Errorf("the waiting group did not resume at offset 300: %v, %d records", fs.Err(), len(first))
		}
		consumer.Close()
		c.replicated("orders", 3)
		again := t.TempDir()
		got, _ := c.take(place(t, again))
		same(t, "in four parts, with a power cut of all nodes", stored(t, place(t, again), got),
			stored(t, place(t, dir), m))
		if _, err := backup.Restore(soon(t), place(t, dir), to); err == nil ||
			!strings.Contains(err.Error(), "has these topics already: orders, other") {
			t.Errorf("restore over existing topics: %v", err)
		}
	})
}

// TestOpenedBefore: resuming a restore that was interrupted while opening topics leaves the open topics unchanged.
func TestOpenedBefore(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		for _, name := range []string{"a", "b"} {
			c.topic(name, 1, map[string]string{"min.insync.replicas": "3"})
		}
		c.take(place(t, dir))
		if _, err := c.admin().DeleteTopics(soon(t), "a", "b"); err != nil {
			t.Fatal(err)
		}
		to := backup.Target{Client: c.opts(), Configs: map[string]string{"min.insync.sites": "2"}}
		if _, err := backup.Restore(soon(t), place(t, dir), to); err == nil ||
			!strings.Contains(err.Error(), "create topic a") || !strings.Contains(err.Error(), "--config KEY=") ||
			strings.Contains(err.Error(), "stay closed") {
			t.Errorf("a config that one node cannot keep: %v", err)
		}
		to.Configs = map[string]string{"restore.source": ""}
		if _, err := backup.Restore(soon(t), place(t, dir), to); !errors.Is(err, backup.ErrUsage) {
			t.Errorf("a config that opens the topics too early: %v", err)
		}
		to.Configs = nil
		if _, err := backup.Restore(soon(t), place(t, dir), to); err != nil {
			t.Fatal(err)
		}
		if _, err := c.admin().DeleteTopics(soon(t), "b"); err != nil {
			t.Fatal(err)
		}
		m, _ := c.take(place(t, t.TempDir()))
		if got := m.Topics[0].Configs["min.insync.replicas"]; got != "1" {
			t.Errorf("min.insync.replicas is %s, which one replica cannot satisfy", got)
		}
		c.topic("b", 1, map[string]string{"restore.source": newest(t, dir)})
		r, err := backup.Restore(soon(t), place(t, dir), to)
		if err != nil || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "topic a already exists") ||
			!slices.Equal(r.Topics, []string{"b"}) {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// TestInTheWay: a topic that another client created after an interrupted restore is not mistaken for a restored topic.
func TestInTheWay(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		for _, name := range []string{"a", "b", "c"} {
			c.topic(name, 1, nil)
			c.produce(name, 0, 1)
		}
		c.take(place(t, dir))
		half := map[string]string{"restore.source": newest(t, dir)}
		for what, topics := range map[string]map[string]map[string]string{
			"another one is missing":     {"a": nil, "b": half},
			"one behind it was not open": {"a": half, "b": nil, "c": half},
			"it has fewer records":       {"a": nil, "b": half, "c": half},
		} {
			if _, err := c.admin().DeleteTopics(soon(t), "a", "b", "c"); err != nil {
				t.Fatal(err)
			}
			for name, configs := range topics {
				c.topic(name, 1, configs)
			}
			if _, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts()}); err == nil ||
				!strings.Contains(err.Error(), "has these topics already") {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

// newest returns the name of the newest backup.
func newest(t testing.TB, dir string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "backups/*.json"))
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	return strings.TrimSuffix(filepath.Base(names[len(names)-1]), ".json")
}

// TestDamagedPlaces: the error names the damaged object. Damage that shows in the sizes is reported before any write.
func TestDamagedPlaces(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("t", 1, nil)
		c.produce("t", 0, 50)
		m, _ := c.take(place(t, dir))
		if _, err := c.admin().DeleteTopics(soon(t), "t"); err != nil {
			t.Fatal(err)
		}
		objects, err := filepath.Glob(filepath.Join(dir, "records/t/*/0/*"))
		if err != nil || len(objects) < 2 {
			t.Fatal(objects, err)
		}
		object, manifest := objects[1], filepath.Join(dir, "backups", m.Name+".json")
		change := func(b []byte) []byte { b = slices.Clone(b); b[len(b)/2] ^= 1; return b }
		rewrite := func(b []byte) []byte { // replaces the first batch with a different valid batch
			b = slices.Clone(b)
			partition.Restore(b[:12+int(binary.BigEndian.Uint32(b[8:]))])
			return b
		}
		half := func(b []byte) []byte { return b[:len(b)/2] }
		for _, d := range []struct {
			name  string
			file  string
			spoil func([]byte) []byte // nil removes the file
			short bool
			late  bool // the damage is detected only when the object is read
		}{
			{name: "an object is gone", file: object},
			{name: "an object is cut off", file: object, spoil: half},
			{name: "an object has changed", file: object, spoil: change, late: true},
			{name: "an object was replaced", file: object, spoil: rewrite, late: true},
			{name: "the place gives less than it says", file: objects[0], spoil: slices.Clone[[]byte], short: true,
				late: true},
			{name: "the list is cut off", file: manifest, spoil: half},
			{name: "the list has changed", file: manifest, spoil: change},
			{name: "the list says something else", file: manifest, spoil: func(b []byte) []byte {
				return bytes.Replace(b, []byte(`"replicas":1`), []byte(`"replicas":3`), 1)
			}},
			{name: "the list is empty", file: manifest, spoil: func([]byte) []byte { return nil }},
		} {
			mend := spoil(t, d.file, d.spoil)
			begun := time.Now()
			_, err = backup.Restore(soon(t), &failing{Place: place(t, dir), left: 1000, short: d.short},
				backup.Target{Client: c.opts()})
			if !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), filepath.Base(d.file)) ||
				time.Since(begun) > 10*time.Second {
				t.Errorf("%s: after %v: %v", d.name, time.Since(begun), err)
			}
			topics, err := c.admin().ListTopics(soon(t))
			if err != nil || topics.Has("t") != d.late {
				t.Errorf("%s: topics %v, %v", d.name, topics.Names(), err)
			}
			mend()
			if d.late {
				c.closed("t")
				if _, err := c.admin().DeleteTopics(soon(t), "t"); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

// spoil changes a file, or removes it if change is nil. mend restores the file.
func spoil(t testing.TB, file string, change func([]byte) []byte) (mend func()) {
	t.Helper()
	write := func(b []byte) {
		if err := os.WriteFile(file, b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if change != nil {
		write(change(good))
	} else if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	return func() { write(good) }
}

// TestOldRecords: records that are past their retention are not deleted right after a restore, unless the user asks.
func TestOldRecords(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, dir := start(t, 1, false), t.TempDir()
		c.topic("t", 1, map[string]string{"retention.ms": "3600000"})
		old := &kgo.Record{Topic: "t", Value: []byte("old"), Timestamp: time.Now().Add(-2 * time.Hour)}
		if err := c.client().ProduceSync(soon(t), old).FirstErr(); err != nil {
			t.Fatal(err)
		}
		c.take(place(t, dir))
		for _, run := range []struct {
			cut     bool // first interrupt a restore without configs
			configs map[string]string
			want    string
		}{
			{want: "-1"},
			{configs: map[string]string{"retention.ms": "5"}, want: "5"},
			{cut: true, configs: map[string]string{"retention.ms": "7"}, want: "7"},
			{configs: map[string]string{"retention.ms": ""}, want: "604800000"}, // the cluster's default
			{cut: true, configs: map[string]string{"retention.ms": ""}, want: "604800000"},
		} {
			if _, err := c.admin().DeleteTopics(soon(t), "t"); err != nil {
				t.Fatal(err)
			}
			to := backup.Target{Client: c.opts()}
			if run.cut {
				if _, err := backup.Restore(soon(t), &failing{Place: place(t, dir)}, to); !errors.Is(err, errBroken) {
					t.Fatal(err)
				}
				to.Replicas = 3
				if _, err := backup.Restore(soon(t), place(t, dir), to); !errors.Is(err, backup.ErrUsage) ||
					!strings.Contains(err.Error(), "created with 1 replicas: delete it to restore it with 3") {
					t.Errorf("another number of replicas: %v", err)
				}
				to.Replicas = 1
			}
			to.Configs = run.configs
			r, err := backup.Restore(soon(t), place(t, dir), to)
			if err != nil || (len(r.Notes) > 0) != (run.configs == nil) {
				t.Fatalf("%+v, %v", r, err)
			}
			got, err := c.admin().DescribeTopicConfigs(soon(t), "t")
			if err != nil {
				t.Fatal(err)
			}
			if i := slices.IndexFunc(got[0].Configs, func(k kadm.Config) bool {
				return k.Key == "retention.ms"
			}); got[0].Configs[i].MaybeValue() != run.want {
				t.Errorf("retention.ms is %s, want %s", got[0].Configs[i].MaybeValue(), run.want)
			}
		}
	})
}
