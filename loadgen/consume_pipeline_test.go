package loadgen_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// copyRecords runs a pipeline from topic t of one cluster to topic out of another cluster. The callback returns what
// becomes of the nth record.
func copyRecords(t *simtest.T, from, to *kfake.Cluster, each func(nth int, r kgo.Record) []kgo.Record) {
	in := loadtest.Client(t, from.ListenAddrs(), kgo.ConsumeTopics("t"))
	out := loadtest.Client(t, to.ListenAddrs(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for ctx, nth := t.Context(), 0; ctx.Err() == nil; {
			in.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				for _, copied := range each(nth, kgo.Record{Topic: "out", Partition: r.Partition, Key: r.Key,
					Value: r.Value, Headers: r.Headers}) {
					out.Produce(context.WithoutCancel(ctx), &copied, nil)
				}
				nth++
			})
		}
	})
}

func TestPipeline(t *testing.T) {
	t.Parallel()
	type records = []kgo.Record
	type found struct{ lost, duplicated, corrupted, foreign, reordered int64 }

	for name, c := range map[string]struct {
		each       func(nth int, r kgo.Record) records
		transforms bool
		want       found
		violation  string
	}{
		"mirror": {each: func(_ int, r kgo.Record) records { return records{r} }},
		"repartitions": {each: func(nth int, r kgo.Record) records {
			r.Partition = int32(nth % 7)
			return records{r}
		}},
		"duplicates and foreign records": {each: func(nth int, r kgo.Record) records {
			return records{r, r, {Topic: "out", Value: []byte("foreign")}}[:1+2*max(0, 1-nth/10)]
		}, want: found{duplicated: 10, foreign: 10}},
		"drops some": {each: func(nth int, r kgo.Record) records { return records{r}[:min(1, nth/5)] },
			want: found{lost: 5}, violation: "5 lost and 0 changed of 300"},
		"drops everything": {each: func(int, kgo.Record) records { return nil },
			want: found{lost: 300}, violation: "none of the 300 acknowledged records arrived in topic out"},
		"changes keys": {each: func(_ int, r kgo.Record) records {
			r.Key = []byte("new")
			return records{r}
		}, want: found{corrupted: 300}, violation: "0 lost and 300 changed"},
		"keeps the values": {each: func(_ int, r kgo.Record) records {
			r.Key, r.Headers = []byte("new"), nil
			return records{r}
		}, transforms: true},
		"keeps the headers": {each: func(_ int, r kgo.Record) records {
			r.Value = []byte("new")
			return records{r}
		}, transforms: true},
	} {
		for _, kind := range []string{"plain", "agents"} {
			simtest.Parallel(t, name+"/"+kind, func(t *simtest.T) {
				from, to := loadtest.Cluster(t), loadtest.Cluster(t, kfake.SeedTopics(7, "out"))
				copyRecords(t, from, to, c.each)
				cfg := loadtest.Records(from, 300)
				cfg.Pipeline = loadgen.Pipeline{Topic: "out", Brokers: to.ListenAddrs(), Transforms: c.transforms}
				if kind == "agents" {
					startAgents(t, &cfg, 2)
				}
				if c.want.lost > 0 {
					cfg.Pipeline.Timeout = 5 * time.Second
				}
				r := loadtest.Run(t, cfg)
				v := r.Detail.Verification
				if got := (found{v.Lost, v.Duplicated, v.Corrupted, v.Foreign, v.Reordered}); got != c.want ||
					!strings.HasPrefix(r.Violation(), c.violation) || (r.Violation() == "") != (c.violation == "") ||
					(r.E2E == nil) != (v.Lost > 0) {
					t.Errorf("found %+v, want %+v; violation %q; e2e %v", v, c.want, r.Violation(), r.E2E)
				}
			})
		}
	}
}

// Every record that a later record has overtaken counts as reordered.
func TestPipelineReorders(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		from, to := loadtest.Cluster(t), loadtest.Cluster(t, kfake.SeedTopics(7, "out"))
		var held []kgo.Record
		copyRecords(t, from, to, func(_ int, r kgo.Record) []kgo.Record {
			if r.Partition == 0 && len(held) <= 4 {
				if held = append(held, r); len(held) <= 4 {
					return nil
				}
				return append([]kgo.Record{r}, held[:4]...)
			}
			return []kgo.Record{r}
		})
		cfg := loadtest.Records(from, 300)
		cfg.Producers, cfg.Pipeline = 1, loadgen.Pipeline{Topic: "out", Brokers: to.ListenAddrs()}
		if r := loadtest.Run(t, cfg); *r.Reordered != 4 || r.Violation() != "" {
			t.Errorf("%d records are reordered, want 4; violation %q", *r.Reordered, r.Violation())
		}
	})
}
