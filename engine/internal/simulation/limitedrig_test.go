package simulation

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine"
	"dyno/engine/events"
	"dyno/internal/simdisk"
	"dyno/internal/sleep"
)

const ms = time.Millisecond

// setup describes a cluster on limited disks, and its main topic.
type setup struct {
	nodes, partitions, recordBytes int
	disk                           simdisk.Limits
	stated                         engine.DiskConfig
	wal                            engine.WALConfig
	memoryBytes                    int64
	eraseWithin                    time.Duration
	unpaced                        bool
	leaders                        int      // if set, only the first nodes are preferred leaders
	configs                        []string // the topic's configs, as pairs of name and value
}

// cloudSetup has a sixth of a cloud volume's bandwidth.
func cloudSetup(nodes int) setup {
	return setup{nodes: nodes, partitions: 100, recordBytes: 1 << 10,
		disk: simdisk.Limits{BytesPerSecond: 20e6, OpsPerSecond: 3000, OpTime: ms / 5, CacheBytes: 256 << 20},
		wal: engine.WALConfig{SegmentBytes: 16 << 20, BudgetBytes: 64 << 20, TailBytes: 16 << 20,
			SortAfter: time.Second},
	}
}

// smallSetup costs about a fifth of the CPU time of cloudSetup for each simulated second.
func smallSetup(nodes int) setup {
	s := cloudSetup(nodes)
	s.partitions, s.recordBytes, s.disk.BytesPerSecond, s.disk.OpsPerSecond = 6, 8<<10, 8e6, 1200
	s.wal.SegmentBytes, s.wal.BudgetBytes, s.wal.TailBytes = 1<<20, 4<<20, 1<<20
	return s
}

// rig is a running setup.
type rig struct {
	*run
	setup
	test      *testing.T
	main      *stream
	elections atomic.Int64
}

// Event implements events.Listener.
func (r *rig) Event(e events.Event) {
	if _, ok := e.(events.BecameLeader); ok {
		r.elections.Add(1)
	}
}

func skipUnlessLong(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("takes many CPU-seconds: run make test-slow")
	}
}

// run calls f with a running cluster, and then checks that no record of the main topic is lost.
func (s setup) run(t *testing.T, f func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{run: &run{t: newTrace()}, setup: s, test: t}
		c, err := newCluster(1, s.nodes, r.t)
		r.must(err)
		defer c.close()
		r.c, c.diskLimits = c, &s.disk
		c.net.SetDelay(ms / 2)
		c.configure = func(cfg *engine.Config) {
			cfg.WAL, cfg.Disk, cfg.Scrub, cfg.Rack, cfg.Listener = s.wal, s.stated, engine.ScrubConfig{}, "", r
			cfg.Limits = engine.Limits{RetentionEvery: time.Second, MemoryBytes: s.memoryBytes,
				EraseWithin: s.eraseWithin, Unpaced: s.unpaced}
		}
		r.must(c.serve(r.timeout(), c.founders))
		cl, err := r.newClient(r.newHost())
		r.must(err)
		defer cl.Close()
		r.admin = kadm.NewClient(cl)
		r.main = r.newStream(cl, "main", s.partitions, func(p int) (replicas []int32) {
			if s.leaders > 0 {
				p %= s.leaders
			}
			for i := range s.nodes {
				replicas = append(replicas, int32((p+i)%s.nodes+1))
			}
			return replicas
		})
		f(r)
		for node := 1; node <= s.nodes; node++ { // a fast disk makes the check cheap
			r.diskOf(node).SetLimits(simdisk.Limits{OpTime: s.disk.OpTime, CacheBytes: 1 << 30})
		}
		r.awaitPreferredLeaders()
		r.main.verify()
	})
}

func (r *rig) must(err error) {
	if r.test.Helper(); err != nil {
		r.test.Fatal(err)
	}
}

func (r *rig) pause(d time.Duration) { sleep.For(context.Background(), d) }

// await returns how long the condition took to become true.
func (r *rig) await(what string, done func() bool) time.Duration {
	r.test.Helper()
	start := time.Now()
	for ; !done(); r.pause(100 * ms) {
		if time.Since(start) > 2*time.Minute {
			r.test.Fatalf("%s has not ended after %v", what, time.Since(start))
		}
	}
	return time.Since(start)
}

func (r *rig) diskOf(node int) *simdisk.Disk { return r.c.nodes[node-1].limitedDisk() }

// scaleDisks sets the rates of all disks to a multiple of those of the setup.
func (r *rig) scaleDisks(factor float64) {
	limits := r.disk
	limits.BytesPerSecond, limits.OpsPerSecond = factor*limits.BytesPerSecond, factor*limits.OpsPerSecond
	for node := 1; node <= r.nodes; node++ {
		r.diskOf(node).SetLimits(limits)
	}
}

var diskMetric = regexp.MustCompile(`(?m)^dyno_(?:disk_bytes_total\{class="(\w+)"\}|(disk_pace)_bytes_per_second|` +
	`(?:raft_)?(unpaced|erasures)(?:_appends)?_total) (.*)$`)

// diskUse returns the bytes of each class of work of a node, its pace, its unpaced appends and its erasures.
func (r *rig) diskUse(node int) map[string]float64 {
	use := map[string]float64{}
	page, err := r.request(r.timeout(), "GET", node, "/metrics")
	r.must(err)
	for _, m := range diskMetric.FindAllStringSubmatch(string(page), -1) {
		use[m[1]+m[2]+m[3]], err = strconv.ParseFloat(m[4], 64)
		r.must(err)
	}
	return use
}

// sharesSince returns the shares of a node's disk that the classes of work have used since an earlier diskUse.
func (r *rig) sharesSince(node int, before map[string]float64, seconds float64) map[string]float64 {
	use := r.diskUse(node)
	for name, v := range use {
		switch name {
		case "unpaced", "erasures":
		case "disk_pace":
			v /= r.disk.BytesPerSecond
		default:
			v = (v - before[name]) / seconds / r.disk.BytesPerSecond
		}
		if use[name] = math.Round(100*v) / 100; use[name] == 0 {
			delete(use, name)
		}
	}
	return use
}

// stored returns the sum of the end offsets of a topic's replicas on a node.
func (r *rig) stored(node int, topic string) (records int64) {
	if n := r.c.nodes[node-1]; !n.starting() {
		for _, p := range n.proc.run.Status().Replicas {
			if p.Topic == topic {
				records += int64(p.HighWatermark)
			}
		}
	}
	return records
}

// stream is a topic and its producer. The value of each record begins with the record's offset.
type stream struct {
	r     *rig
	topic string
	next  []int64 // the next offset of each partition
	acked atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration // of the records that were acknowledged since the last call of measure
}

func (r *rig) newStream(cl kmsg.Requestor, topic string, partitions int, replicas func(p int) []int32) *stream {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: replicas(p)})
	}
	for pair := range slices.Chunk(r.configs, 2) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(r.timeout(), cl)
	r.must(err)
	r.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	r.awaitPreferredLeaders()
	return &stream{r: r, topic: topic, next: make([]int64, partitions)}
}

func (r *rig) awaitPreferredLeaders() {
	r.await("the election of the preferred leaders", func() bool {
		r.pause(time.Second)
		return !slices.ContainsFunc(r.c.nodes[0].running().ClusterStatus().Partitions,
			func(p engine.PartitionLayout) bool { return p.Leader != p.Replicas[0] })
	})
}

// offer sends records to random partitions, at a share of the disk's bandwidth. The producer lingers for 5 ms, and
// blocks when it holds 32 MiB. The returned function ends the load, and waits for the acknowledgements.
func (s *stream) offer(share float64) (stop func()) {
	r := s.r
	cl, err := r.newClient(r.newHost(), kgo.ProducerLinger(5*ms), kgo.MaxBufferedRecords(32<<20/r.recordBytes),
		kgo.RequestTimeoutOverhead(time.Minute), kgo.ProduceRequestTimeout(time.Minute),
		kgo.MetadataMinAge(10*ms), kgo.RetryBackoffFn(func(int) time.Duration { return 5 * ms }))
	r.must(err)
	_, _, err = cl.ProducerID(r.timeout()) // a Produce would hold a mutex meanwhile, which stops simulated time
	r.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	var producer sync.WaitGroup
	producer.Go(func() {
		rng, gap := rand.New(rand.NewPCG(1, 1)), float64(r.recordBytes)/share/r.disk.BytesPerSecond*1e9
		for due := time.Now(); ctx.Err() == nil; due = due.Add(time.Duration(gap)) {
			if wait := time.Until(due); wait > 0 {
				r.pause(max(wait, ms))
			}
			s.send(cl, rng.IntN(len(s.next)))
		}
	})
	stop = sync.OnceFunc(func() {
		cancel()
		producer.Wait()
		if err := cl.Flush(r.timeout()); err != nil {
			r.test.Error(err)
		}
		cl.Close()
	})
	return stop
}

func (s *stream) send(cl *kgo.Client, partition int) {
	offset, start := s.next[partition], time.Now()
	s.next[partition]++
	data := make([]byte, s.r.recordBytes)
	binary.BigEndian.PutUint64(data, uint64(offset))
	rec := &kgo.Record{Topic: s.topic, Partition: int32(partition), Key: data[:8], Value: data}
	cl.Produce(context.Background(), rec, func(rec *kgo.Record, err error) {
		if (err != nil || rec.Offset != offset) && !s.r.test.Failed() {
			s.r.test.Errorf("record %d of %s-%d got offset %d: %v", offset, s.topic, partition, rec.Offset, err)
		}
		s.acked.Add(1)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.latencies = append(s.latencies, time.Since(start))
	})
}

// figures describe a stretch of time. The rates are shares of the setup's bandwidth.
type figures struct {
	p50, p99, max time.Duration
	seconds       float64
	produced      float64
	used          float64            // by the last node
	first, last   map[string]float64 // the results of sharesSince for the first and the last node
}

func (f figures) String() string {
	const precision = ms / 10
	return fmt.Sprintf("p50 %v, p99 %v, max %v; %.2f of the disk produced and %.2f used for %.1f s",
		f.p50.Round(precision), f.p99.Round(precision), f.max.Round(precision), f.produced, f.used, f.seconds)
}

// measure logs and returns the figures of the main topic while f runs.
func (r *rig) measure(what string, f func()) figures {
	r.test.Helper()
	s, disk, start := r.main, r.diskOf(r.nodes), time.Now()
	take := func() (list []time.Duration) {
		s.mu.Lock()
		defer s.mu.Unlock()
		list, s.latencies = s.latencies, nil
		return list
	}
	first, last, before := r.diskUse(1), r.diskUse(r.nodes), disk.Counters().Bytes()
	take()
	f()
	list, seconds := take(), time.Since(start).Seconds()
	n, capacity := len(list), r.disk.BytesPerSecond*seconds
	if n == 0 {
		r.test.Fatalf("%s: no record was acknowledged", what)
	}
	slices.Sort(list)
	out := figures{list[n/2], list[n*99/100], list[n-1], seconds, float64(n*r.recordBytes) / capacity,
		float64(disk.Counters().Bytes()-before) / capacity,
		r.sharesSince(1, first, seconds), r.sharesSince(r.nodes, last, seconds)}
	r.test.Logf("%s: %v; first node %v, last node %v", what, out, out.first, out.last)
	return out
}

func (r *rig) measureFor(what string, d time.Duration) figures {
	r.test.Helper()
	return r.measure(what, func() { r.pause(d) })
}

// verify reads all retained records. The load must have ended.
func (s *stream) verify() {
	r := s.r
	starts, err := r.admin.ListStartOffsets(r.timeout(), s.topic)
	r.must(err)
	r.must(starts.Error())
	cl, err := r.newClient(r.newHost(), kgo.ConsumeTopics(s.topic), kgo.RequestTimeoutOverhead(time.Minute))
	r.must(err)
	defer cl.Close()
	read, ctx := make([]int64, len(s.next)), r.timeout()
	starts.Each(func(o kadm.ListedOffset) { read[o.Partition] = o.Offset })
	for !slices.Equal(read, s.next) {
		fetches := cl.PollFetches(ctx)
		r.must(fetches.Err())
		fetches.EachRecord(func(rec *kgo.Record) {
			expired := len(r.configs) > 0 && rec.Offset > read[rec.Partition]
			sent := int64(binary.BigEndian.Uint64(rec.Value))
			if rec.Offset != read[rec.Partition] && !expired || sent != rec.Offset {
				r.test.Fatalf("%s-%d has record %x at offset %d, want offset %d", s.topic, rec.Partition, rec.Key,
					rec.Offset, read[rec.Partition])
			}
			read[rec.Partition] = rec.Offset + 1
		})
	}
}
