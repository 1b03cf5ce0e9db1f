package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"dyno/cmd/internal/clusterctl"
	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestLongNineNodes adds a ninth node to a cluster of eight, each in its own network namespace, while an idempotent
// producer writes. The cluster has 10,000 partitions with a record in each. It must rebalance automatically, the
// producer must see no error, and every record must be readable.
func TestLongNineNodes(t *testing.T) {
	const nodes, partitions = 9, 10_000
	long(t)
	lab := inNetLab(t, nodes)
	if lab == nil {
		return
	}
	c := newLabCluster(t, lab, nodes-1, func(*nodeconfig.File) {})
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	w := makeKillWriter(t, ctx, 3, c.brokers(), kgo.ProduceRequestTimeout(10*time.Second))
	begun := time.Now()
	fill(ctx, t, c.brokers(), partitions-killPartitions)
	t.Logf("%d partitions have a record after %v", partitions, ms(time.Since(begun)))
	w.pace = time.NewTicker(50 * time.Millisecond)
	defer w.pace.Stop()
	go w.run(ctx)
	w.awaitAcks(ctx, 100)

	first := c.nodes[0]
	begun = time.Now()
	if _, err := (&clusterctl.Client{Admin: first.http}).Request(ctx, http.MethodPost, "/cluster/add-node",
		url.Values{"node": {fmt.Sprint(nodes)}}); err != nil {
		t.Fatal(err)
	}
	last := c.add(t)
	last.peers = fmt.Sprintf("1@%s,%d@%s", first.raft, nodes, last.raft)
	last.start()
	for look := time.Tick(2 * time.Second); ; <-look {
		if s := first.layout(ctx); len(s.Brokers) == nodes && even(&s) {
			t.Logf("even after %v: the new node holds %d replicas and leads %d", ms(time.Since(begun)),
				s.Brokers[nodes-1].Holds, s.Brokers[nodes-1].Leads)
			break
		}
	}
	w.awaitAcks(ctx, 100)
	w.finish()
	w.verify(ctx, last.kafka)
	readFilled(ctx, t, last.kafka, partitions-killPartitions)
}

// even reports whether no replica is moving, and the replica and leader counts of all nodes differ by at most one.
func even(s *engine.ClusterStatus) bool {
	var holds, leads []int
	for _, b := range s.Brokers {
		holds, leads = append(holds, b.Holds), append(leads, b.Leads)
	}
	return !slices.ContainsFunc(s.Partitions, clusterctl.Moving) && slices.Max(holds) <= slices.Min(holds)+1 &&
		slices.Max(leads) <= slices.Min(leads)+1
}

// fill creates the topic "filled" and writes each partition's number to that partition.
func fill(ctx context.Context, t *testing.T, brokers []string, partitions int32) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	adm.SetTimeoutMillis(120_000)
	if _, err := adm.CreateTopic(ctx, partitions, 3, nil, "filled"); err != nil {
		t.Fatal(err)
	}
	records := make([]*kgo.Record, partitions)
	for p := range partitions {
		records[p] = &kgo.Record{Topic: "filled", Partition: p, Value: fmt.Append(nil, p)}
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func readFilled(ctx context.Context, t *testing.T, broker string, partitions int) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics("filled"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for read := 0; read < partitions; {
		fetched := cl.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", read, partitions, err)
		}
		fetched.EachRecord(func(r *kgo.Record) {
			if read++; r.Offset != 0 || string(r.Value) != fmt.Sprint(r.Partition) {
				t.Errorf("partition %d holds %q at offset %d", r.Partition, r.Value, r.Offset)
			}
		})
	}
}
