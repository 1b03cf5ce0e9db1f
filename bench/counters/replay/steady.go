package replay

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/counters"
	"dyno/engine/enginetest"
)

// steadyLoad is a workload that keeps one node in the steady state. Each of its cycles writes a few WAL segments,
// offloads them, reads the new records back and enforces retention.
type steadyLoad struct {
	shape
	batchRecords int // records per batch
	cycleRecords int // records per cycle
	warmCycles   int // number of unmeasured cycles; after them, retention deletes files in every cycle
}

// steadyLoads are the two extreme workloads for the offloader: large batches on few partitions, and small batches on
// many partitions. Large batches are not copied to partition files, but stay in shared WAL segments. The large-batch
// workload retains the data of many cycles so that segments get recycled, because a node limits its pool of recycled
// segments to a fraction of its retained data.
var steadyLoads = []steadyLoad{
	{
		shape:        shape{name: "large", nodes: 1, partitions: 2, fileBytes: 512 << 10, retentionBytes: 12 << 20},
		batchRecords: 16, cycleRecords: 2 << 10, warmCycles: 16,
	},
	{
		shape:        shape{name: "small", nodes: 1, partitions: 128, fileBytes: 16 << 10, retentionBytes: 32 << 10},
		batchRecords: 1, cycleRecords: 3 << 10, warmCycles: 2,
	},
}

const (
	steadyRecords  = 12 << 10 // number of records in the measured cycles
	steadyValueLen = 1 << 10
)

// String names the workload.
func (l steadyLoad) String() string {
	return fmt.Sprintf("%s: %d partitions, %d records a batch, %d a cycle",
		l.name, l.partitions, l.batchRecords, l.cycleRecords)
}

// steadyRun holds the state of a running steady-state workload.
type steadyRun struct {
	steadyLoad
	c        *cluster
	sequence int32          // sequence number of each partition's next record
	sent     map[int]uint32 // checksum of the batches produced to each partition; see batchSum
	read     map[int]uint32 // checksum of the batches read back from each partition
	next     map[int]int64  // next offset to read in each partition
}

// play runs the workload and adds its counters to s.
func (l steadyLoad) play(s *counters.Set) error {
	c, err := openCluster(l.shape)
	if err != nil {
		return err
	}
	r := &steadyRun{steadyLoad: l, c: c, sent: map[int]uint32{}, read: map[int]uint32{}, next: map[int]int64{}}
	for p := range l.partitions {
		r.next[p] = 0
	}
	phases := []struct {
		name  string
		phase phase
		do    func(*meter) error
		meter *meter
	}{
		{"produce", producing, r.produce, newMeter(c)},
		{"reclaim", reclaiming, c.offload, newMeter(c)},
		{"fetch", fetching, r.fetch, newMeter(c)},
		{"retention", reclaiming, c.retain, newMeter(c)},
	}
	for cycle := range l.warmCycles + steadyRecords/l.cycleRecords {
		runtime.GC() // the collector is off, and reusing memory is much faster than mapping more
		freed := c.nodes[0].host.ExpiredBytes()
		for _, x := range phases {
			if cycle == l.warmCycles {
				clear(x.meter.sum)
			}
			if err := x.do(x.meter); err != nil {
				return fmt.Errorf("cycle %d: %s: %w", cycle, x.name, err)
			}
		}
		if cycle >= l.warmCycles && c.nodes[0].host.ExpiredBytes() == freed {
			return fmt.Errorf("cycle %d: retention deleted nothing", cycle)
		}
	}
	for _, x := range phases {
		x.meter.add(s, l.name+"/"+x.name, x.phase, steadyRecords)
	}
	return c.close()
}

// produce writes the records of one workload cycle. Each request has one batch for each partition.
func (r *steadyRun) produce(m *meter) error {
	values := make([]string, r.batchRecords)
	for range r.cycleRecords / (r.partitions * r.batchRecords) {
		batches := make([][]byte, r.partitions)
		for p := range batches {
			for k := range values {
				values[k] = strings.Repeat(fmt.Sprintf("%07d/%07d;", p, int(r.sequence)+k), steadyValueLen/16)
			}
			b := enginetest.Batch{Producer: producerID, Sequence: r.sequence, TimeMS: 1_000_000, Values: values}
			batches[p] = b.Encode()
			r.sent[p] = batchSum(r.sent[p], batches[p])
		}
		r.sequence += int32(r.batchRecords)
		if err := r.c.produce(&step{bursts: []burst{oneRequest(batches...)}}, m); err != nil {
			return err
		}
	}
	return nil
}

// oneRequest returns a Produce request with acks=all that sends the ith batch to partition i.
func oneRequest(batches ...[]byte) burst {
	req, t := kmsg.NewPtrProduceRequest(), kmsg.NewProduceRequestTopic()
	req.Version = produceVersion
	req.Acks = -1
	req.TimeoutMillis = 30_000
	t.Topic = topic
	for p, batch := range batches {
		part := kmsg.NewProduceRequestTopicPartition()
		part.Partition, part.Records = int32(p), batch
		t.Partitions = append(t.Partitions, part)
	}
	req.Topics = append(req.Topics, t)
	return burst{frames: kmsg.NewRequestFormatter().AppendRequest(nil, req, 1), requests: []kmsg.Request{req}}
}

// fetch reads back the records of the current workload cycle. Most of them have already been offloaded from the WAL.
func (r *steadyRun) fetch(m *meter) error { return r.c.nodes[0].fetchToEnd(r.next, r.read, r.sent, m) }

// offload runs one round of each node's offloader, which empties all sealed segments of the WAL.
func (c *cluster) offload(m *meter) error {
	return c.background(m, func(n *node) error {
		if err := n.host.Offload(context.Background()); err != nil {
			return err
		}
		if seg, ok := n.log.Oldest(); ok {
			return fmt.Errorf("WAL segment %d was not offloaded", seg.Seq)
		}
		return nil
	})
}

// retain runs one round of each node's retention.
func (c *cluster) retain(m *meter) error {
	return c.background(m, func(n *node) error {
		n.host.Expire(context.Background())
		return nil
	})
}

var errBlocked = errors.New("background work is still blocked")

// background runs the given function for one node after another, each time on a separate goroutine. It drives the
// cluster until the function returns.
func (c *cluster) background(m *meter, work func(*node) error) error {
	m.start()
	defer m.stop()
	for _, n := range c.nodes {
		done := make(chan error, 1)
		go func() { done <- work(n) }()
		pausedOrDone := func() error {
			if n.paced.waiting || len(done) > 0 {
				return nil
			}
			return errBlocked
		}
		for more := true; more; more = n.paced.resume(n) {
			if err := c.run(); err != nil {
				return err
			}
			if err := c.await(pausedOrDone); err != nil {
				return fmt.Errorf("node %d: %w", n.id, err)
			}
		}
		if err := <-done; err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

// pacer lets the offloader look up replicas only while the Raft worker is paused. The worker then handles all
// of the offloader's log truncations in a single pass over its mailbox, so the truncations share one sync regardless of
// scheduling.
type pacer struct {
	wake chan struct{} // unbuffered

	// The offloader and the replay both access these fields. synctest.Wait orders their accesses.
	waiting, running bool
}

// wait is called by the offloader before each lookup.
func (p *pacer) wait() {
	if !p.running {
		p.waiting = true
		<-p.wake
	}
}

// resume lets an offloader that is blocked in wait continue until it needs the Raft worker. It reports whether the
// offloader was blocked.
func (p *pacer) resume(n *node) bool {
	if !p.waiting {
		return false
	}
	n.withWorkerPaused(func() {
		p.waiting, p.running = false, true
		p.wake <- struct{}{}
		synctest.Wait()
		p.running = false
	})
	return true
}
