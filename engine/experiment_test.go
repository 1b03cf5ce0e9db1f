package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/variants"
	"dyno/wal/vfs"
)

// TestSlowDisk checks that SyncWait delays WAL syncs, and that by default the WAL uses the disk directly.
func TestSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 5 * time.Millisecond
		mem := vfs.NewMem(1)
		if logDisk(&Config{FS: mem}) != vfs.FS(mem) {
			t.Error("the WAL's disk is wrapped in the default configuration")
		}
		cfg := &Config{FS: mem, Experiment: variants.Config{OnlyToMeasure: true, SyncWait: wait}}
		f, err := logDisk(cfg).Create("/f")
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		if err := errors.Join(f.Datasync(), f.Close()); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took != wait {
			t.Errorf("a sync took %v, want %v", took, wait)
		}
	})
}

// TestLogOnASlowDisk checks that each WAL sync of a node with SyncWait takes at least that long.
func TestLogOnASlowDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const wait = 2 * time.Millisecond
		b := newTestNode(t, func(c *Config) { c.Experiment = variants.Config{OnlyToMeasure: true, SyncWait: wait} })
		b.topic("slow", 1)
		s := b.node.log.Stats()
		if s.Syncs < 2 || s.SyncTime < time.Duration(s.Syncs-1)*wait { // one sync may be counted but not yet timed
			t.Errorf("%d syncs took %v, want %v each", s.Syncs, s.SyncTime, wait)
		}
	})
}

// workCounts contains the counters that measure the work of a node.
type workCounts struct {
	requests, nested, proposals, entries, syncs, polls uint64
}

func (n *Node) workCounts() workCounts {
	r, a := n.raft.Stats(), n.variant.Stats()
	return workCounts{a.Requests, a.Nested, r.Proposals, r.Proposed, uint64(n.log.Stats().Syncs), r.Polls}
}

func (c workCounts) minus(b workCounts) workCounts {
	return workCounts{c.requests - b.requests, c.nested - b.nested, c.proposals - b.proposals, c.entries - b.entries,
		c.syncs - b.syncs, c.polls - b.polls}
}

// closedLoop runs concurrent clients that each write the given number of records to one partition, one record at a
// time.
func closedLoop(t *testing.T, topic string, clients, records int, make func() *kgo.Client) {
	t.Helper()
	var wg sync.WaitGroup
	for c := range clients {
		cl := make()
		wg.Go(func() {
			for i := range records {
				r := &kgo.Record{Topic: topic, Value: []byte(fmt.Sprintf("%d of %d", i, c))}
				if err := cl.ProduceSync(testCtx(t), r).FirstErr(); err != nil {
					t.Errorf("client %d, record %d: %v", c, i, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// TestArmsDoTheWorkTheyStandFor counts the syncs, proposals, polls and nested commits of each variant on one node.
func TestArmsDoTheWorkTheyStandFor(t *testing.T) {
	t.Parallel()
	const clients, records, all = 8, 3, 8 * 3
	for name, variant := range map[string]variants.Config{
		"shipped":     {},
		"read":        {Lock: variants.LockRead},
		"read-writer": {Lock: variants.LockReadWriter},
		"mutex":       {Lock: variants.LockMutex},
		"exclusive":   {Lock: variants.LockExclusive},
		"window":      {Lock: variants.LockRead, Batch: variants.BatchWindow},
		"timer":       {Batch: variants.BatchTimer},
		"single":      {Batch: variants.BatchSingle},
		"each":        {Batch: variants.BatchSingle, Sync: variants.SyncEach},
		"polled":      {Batch: variants.BatchSingle, Sync: variants.SyncEach, Poll: variants.Poll10ms},
		"nested":      {Batch: variants.BatchSingle, Sync: variants.SyncEach, Poll: variants.Poll10ms, Nested: true},
		"baseline": {Lock: variants.LockPartition, Batch: variants.BatchSingle, Sync: variants.SyncEach,
			Poll: variants.Poll10ms, Nested: true},
	} {
		t.Run(name, func(t *testing.T) {
			test := func(t *testing.T) {
				variant.OnlyToMeasure = true
				b := newTestNode(t, func(c *Config) { c.Experiment = variant })
				b.topic("variant", 1)
				before := b.node.workCounts()
				closedLoop(t, "variant", clients, records, func() *kgo.Client {
					return b.client(kgo.DisableIdempotentWrite())
				})
				got := b.node.workCounts().minus(before)
				nested := uint64(0)
				if variant.Nested {
					nested = all
				}
				checkWork(t, variant, got, all, nested)
				if after := b.metrics(); variant.Lock != "" && after["dyno_experiment_requests_total"] != all {
					t.Errorf("/metrics counts %v requests through the variant", after["dyno_experiment_requests_total"])
				}
				if got := len(b.consume("variant", 0, 0, all)); got != all {
					t.Errorf("%d records", got)
				}
			}
			if variant.Lock == variants.LockPartition { // the variant holds a sync.Mutex while it waits for a timer
				useRealClock(t)
				test(t)
			} else {
				simulate(t, test)
			}
		})
	}
}

// checkWork compares a leader's counters with the work that its variant requires for the given numbers of requests and
// nested commits.
func checkWork(t *testing.T, variant variants.Config, got workCounts, requests, nested uint64) {
	t.Helper()
	entries := requests + nested
	through := requests
	if variant.Lock == "" && !variant.Nested && variant.Batch != variants.BatchTimer &&
		variant.Batch != variants.BatchWindow {
		through = 0 // the variant does not intercept requests
	}
	if got.requests != through || got.nested != nested || got.entries != entries {
		t.Errorf("%+v: want %d requests through the variant, %d nested commits, %d entries", got, through, nested,
			entries)
	}
	if variant.Batch == variants.BatchSingle && got.proposals != entries {
		t.Errorf("%d proposals for %d entries", got.proposals, entries)
	}
	gathered := variant.Batch == variants.BatchTimer || variant.Batch == variants.BatchWindow
	if gathered && got.proposals > requests/4 {
		t.Errorf("%d proposals for %d batched requests", got.proposals, requests)
	}
	if variant.Sync == variants.SyncEach && got.syncs < entries {
		t.Errorf("%d syncs for %d entries, want one sync per entry", got.syncs, entries)
	}
	if variant.Lock == variants.LockExclusive && (got.syncs < requests || got.proposals != requests) {
		t.Errorf("%d syncs and %d proposals for %d serialized requests", got.syncs, got.proposals,
			requests)
	}
	if (got.polls > 0) != (variant.Poll != "") {
		t.Errorf("%d polls", got.polls)
	}
}

// TestTheOriginOnThreeNodes runs the baseline variant on three nodes. Every node syncs each entry separately, each
// request costs a commit in the metadata group, and the replicas are identical.
func TestTheOriginOnThreeNodes(t *testing.T) {
	useRealClock(t)
	t.Parallel()
	const clients, records, all = 4, 5, 4 * 5
	c := newTestCluster(t, 3, func(c *Config) {
		c.Experiment = variants.Config{OnlyToMeasure: true, Lock: variants.LockPartition, Batch: variants.BatchSingle,
			Sync: variants.SyncEach, Poll: variants.Poll10ms, Nested: true}
	})
	c.topic("variant", 1, 3)
	var before []workCounts
	for _, n := range c.nodes {
		before = append(before, n.workCounts())
	}
	closedLoop(t, "variant", clients, records, func() *kgo.Client { return c.client(kgo.DisableIdempotentWrite()) })
	same, err := CompareReplicas(testCtx(t), httpClient(t),
		c.nodes[0].AdminAddr(), "variant", nil)
	if err != nil || len(same) != 1 || !same[0].Same || len(same[0].Replicas) != 3 {
		t.Fatalf("replicas %+v: %v", same, err)
	}
	var sum workCounts
	for i, n := range c.nodes {
		got := n.workCounts().minus(before[i])
		if got.syncs < 2*all {
			t.Errorf("node %d: %d syncs for %d entries and as many nested commits", i+1, got.syncs, all)
		}
		sum.requests, sum.nested, sum.proposals, sum.entries = sum.requests+got.requests, sum.nested+got.nested,
			sum.proposals+got.proposals, sum.entries+got.entries
	}
	if sum.requests < all || sum.nested != all || sum.entries < 2*all || sum.proposals != sum.entries {
		t.Errorf("totals %+v for %d requests", sum, all)
	}
}

// TestNodesRefuseAnArm checks that a node rejects a variant without OnlyToMeasure.
func TestNodesRefuseAnArm(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.close()
		b.cfg.Experiment.Lock = variants.LockRead
		if n, err := Open(b.cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "only_to_measure") {
			t.Errorf("opened %v: %v", n, err)
		}
		b.cfg.Experiment = variants.Config{}
		b.open()
		for name := range b.metrics() {
			if strings.HasPrefix(name, "dyno_experiment") {
				t.Errorf("a node without a variant exports %s", name)
			}
		}
		b.topic("variant", 1)
		h := b.node.replicas.Directory.ByName("variant", ids.Partition(0))
		if h == nil || h.Interceptor != nil || b.node.variant != nil {
			t.Error("a node in the default configuration has a variant")
		}
	})
}
