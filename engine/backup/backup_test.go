package backup_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine/backup"
	"dyno/engine/partition"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func place(t testing.TB, dir string) backup.Place {
	t.Helper()
	p, err := backup.Open(t.Context(), dir, "", true)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// take makes a backup with small objects.
func (c *cluster) take(to backup.Place, topics ...string) (*backup.Manifest, int64) {
	c.t.Helper()
	for ctx, tick := soon(c.t), time.Tick(10*time.Millisecond); ; <-tick {
		m, bytes, err := backup.Backup(ctx, to, backup.Source{Client: c.opts(), Topics: topics, ObjectBytes: 2_000})
		if err == nil {
			return m, bytes
		}
		if !strings.Contains(err.Error(), "is being restored") {
			// that error means a node has not yet learned that the restore finished
			c.t.Fatal(err)
		}
	}
}

// stored returns each partition's bounds and batches from a backup. The batches are in the form that ParseRestored
// accepts, without leader epochs and producer ids.
func stored(t testing.TB, from backup.Place, m *backup.Manifest) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, topic := range m.Topics {
		for i, p := range topic.Partitions {
			var all []byte
			for _, o := range p.Objects {
				b, err := from.Get(t.Context(), fmt.Sprintf("records/%s/%s/%d/%s", topic.Name, topic.ID, i, o),
					o.Bytes+1)
				if err != nil {
					t.Fatal(err)
				}
				for len(b) > 0 {
					size := 12 + int(b[8])<<24 + int(b[9])<<16 + int(b[10])<<8 + int(b[11])
					partition.Restore(b[:size])
					all, b = append(all, b[:size]...), b[size:]
				}
			}
			out[fmt.Sprintf("%s-%d", topic.Name, i)] = fmt.Sprintf("[%d, %d) %x", p.Start, p.End, all)
		}
	}
	return out
}

func same[T comparable](t testing.TB, what string, got, want map[string]T) {
	t.Helper()
	for _, k := range slices.Sorted(maps.Keys(want)) {
		if g := got[k]; g != want[k] {
			t.Errorf("%s: %s: %.200v, want %.200v", what, k, g, want[k])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s: %d, want %d", what, len(got), len(want))
	}
}

// fill creates topics whose partitions start at 0, inside a batch, and at their end.
func fill(c *cluster) {
	c.topic("orders", 3, map[string]string{"retention.ms": "86400000", "min.insync.replicas": "1"})
	c.topic("other", 1, nil)
	c.produce("orders", 0, 600)
	c.begin("orders", 0, 252)
	c.produce("orders", 1, 40)
	c.begin("orders", 1, 40)
	c.produce("other", 0, 10)
	c.commit("g", "orders", 300, 40, 0)
	c.commit("g", "other", 10)
	c.commit("beyond", "other", 1000)
}

// TestRestore restores a backup into another cluster and compares batches, offsets, configs and groups. It compares
// again after a power cut of all nodes and after moving the replicas, with records both in files and in the log.
func TestRestore(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		t.IsolatePools()
		old, dir := start(t, 1, false), t.TempDir()
		old.zstd = true
		fill(old)
		m, _ := old.take(place(t, dir))
		if g := m.Groups[0]; g.Name != "beyond" || g.Offsets[0].Offset != 10 {
			t.Errorf("a group offset is beyond the records: %+v", g)
		}
		want := stored(t, place(t, dir), m)
		records := old.read("orders", 0)

		c := start(t, 3, true)
		r, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts()})
		if err != nil {
			t.Fatal(err)
		}
		if r.Partitions != 4 || r.Groups != 2 || r.Records != 348+10 || len(r.Notes) > 0 {
			t.Errorf("%+v", r)
		}
		check := func(when string) {
			t.Helper()
			again := t.TempDir()
			got, _ := c.take(place(t, again))
			same(t, when, stored(t, place(t, again), got), want)
			if !reflect.DeepEqual(got.Groups, m.Groups) {
				t.Errorf("%s: groups %+v, want %+v", when, got.Groups, m.Groups)
			}
			for i := range m.Topics {
				if !maps.Equal(got.Topics[i].Configs, m.Topics[i].Configs) {
					t.Errorf("%s: configs %v, want %v", when, got.Topics[i].Configs, m.Topics[i].Configs)
				}
			}
			for i, r := range c.read("orders", 0) {
				w := records[i]
				if r.Offset != w.Offset || string(r.Key) != string(w.Key) || string(r.Value) != string(w.Value) ||
					!r.Timestamp.Equal(w.Timestamp) || !reflect.DeepEqual(r.Headers, w.Headers) {
					t.Fatalf("%s: %v, want %v", when, r, w)
				}
			}
		}
		check("restored")
		c.cut()
		check("after a power cut")
		for part := range int32(3) { // all replicas go to nodes that had none
			c.move("orders", part)
		}
		check("moved")
		c.cut()
		check("moved, after a power cut")
		for part, at := range []int64{600, 40, 0} {
			rec := &kgo.Record{Topic: "orders", Partition: int32(part), Value: []byte("next")}
			if err := c.client().ProduceSync(soon(t), rec).FirstErr(); err != nil || rec.Offset != at {
				t.Errorf("the next record of partition %d has offset %d, want %d: %v", part, rec.Offset, at, err)
			}
		}
	})
}

// move reassigns a partition to the next node and waits for the move to finish.
func (c *cluster) move(topic string, part int32) {
	c.t.Helper()
	adm, ctx := c.admin(), soon(c.t)
	replicas := func() []int32 {
		md, err := adm.Metadata(ctx, topic)
		if err != nil {
			c.t.Fatal(err)
		}
		return md.Topics[topic].Partitions[part].Replicas
	}
	to := []int32{replicas()[0]%int32(len(c.nodes)) + 1}
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, part, to)
	if res, err := adm.AlterPartitionAssignments(ctx, req); err != nil || res.Error() != nil {
		c.t.Fatal(err, res.Error())
	}
	for tick := time.NewTicker(10 * time.Millisecond); !slices.Equal(replicas(), to); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			c.t.Fatalf("%s-%d did not move to node %d", topic, part, to)
		}
	}
}

// TestFarOffsets restores a partition whose log start is larger than one batch can span, and checks that it persists.
func TestFarOffsets(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		const far = 5_000_000_000
		c, dir := start(t, 1, true), t.TempDir()
		c.topic("t", 1, nil)
		m, _ := c.take(place(t, dir))
		m.Topics[0].Partitions[0] = backup.Partition{Start: far, End: far}
		list, err := json.Marshal(m)
		if err == nil {
			sum := sha256.Sum256(list)
			err = place(t, dir).Put(t.Context(), "backups/"+m.Name+".json",
				fmt.Appendf(nil, `{"format":1,"sha256":"%x","backup":%s}`, sum, list))
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.admin().DeleteTopics(soon(t), "t"); err != nil {
			t.Fatal(err)
		}
		if _, err := backup.Restore(soon(t), place(t, dir), backup.Target{Client: c.opts()}); err != nil {
			t.Fatal(err)
		}
		for end := int64(far); end < far+900; end += 300 {
			if s, e := c.offsets("t", 0); s != far || e != end {
				t.Errorf("the partition is [%d, %d), want [%d, %d)", s, e, int64(far), end)
			}
			c.produce("t", 0, 300) // more than the log may keep
			c.cut()
		}
		if n := len(c.read("t", 0)); n != 900 {
			t.Errorf("%d records", n)
		}
	})
}
