package scenario

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// coldTimeout limits one pass of a cold read.
const coldTimeout = 3 * time.Minute

// BacklogFixture returns a fixture for the method ColdRead. Its cluster has just written a backlog at 3/4 of the
// bandwidth, and then enough other records that the backlog has left the WAL.
func (d LimitedDisk) BacklogFixture(name string) *lab.Fixture {
	d.Settings += noScrub
	d.WarmupKafka = 0 // The backlog is the warm-up.
	with := func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
		return d.with(ctx, b, func(ctx context.Context, t *diskbed) error {
			if err := t.writeBacklog(ctx); err != nil {
				return err
			}
			if err := t.passBudget(ctx); err != nil {
				return err
			}
			return measure(ctx, t)
		})
	}
	return &lab.Fixture{Name: name, With: with}
}

// ColdRead returns a Measure function that reads one in every so many partitions of the backlog with a cold page cache.
// If sorted is set, the brokers first get the idle time to sort their segments. Few partitions hold little data, so
// further passes read other partitions, for a quarter of a window.
func (d LimitedDisk) ColdRead(every int, sorted bool) func(context.Context, *lab.CellEnv) error {
	return onFixture(func(ctx context.Context, t *diskbed) error {
		if sorted && !t.sorted {
			if err := t.awaitSorted(ctx); err != nil {
				return err
			}
			t.sorted = true
		}
		seen, err := t.metrics(ctx)
		if err != nil {
			return err
		}
		v := t.env.Rep.Values
		if left, ok := seen[metricUnsorted]; ok {
			v["unsorted"] = left / float64(t.Nodes)
		}
		t.say("read", "")
		var total coldPass
		for first, begun := 0, time.Now(); first < min(every, t.Partitions) && time.Since(begun) < d.Window/4; first++ {
			if err := t.readCold(ctx, first, every, &total); err != nil {
				return err
			}
		}
		if total.bytes == 0 {
			return fmt.Errorf("%w: the partitions that were read are empty", process.ErrInvalid)
		}
		seconds := total.took.Seconds()
		for _, use := range conclusion.DiskUses(v) {
			v["drain_reads"] += use.ReadBytes / total.bytes
			// A short pass fits into the allowance that an idle disk has saved up, which a longer read would not get.
			bytes, operations := use.Shares(t.env.Lab.Opt.Disk)
			seconds = max(seconds, use.Seconds*max(bytes, operations))
		}
		v["drain_rate"], v["read_of_disk"] = total.bytes/seconds/1e6, total.busiest/seconds/t.bandwidth
		return nil
	})
}

// coldPass sums the passes of a cold read.
type coldPass struct {
	took           time.Duration
	bytes, busiest float64 // the payload from all nodes, and from the node that served the most
}

// firstFetch is a client hook that holds the time of the first Fetch request, so that connecting is not measured.
type firstFetch struct{ atomic.Pointer[time.Time] }

func (f *firstFetch) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, writing time.Duration, _ error) {
	if key == int16(kmsg.Fetch) {
		f.CompareAndSwap(nil, new(time.Now().Add(-writing)))
	}
}

// readCold drops the page cache, and reads the backlog's partitions first, first+every and so on. The load generator
// cannot select partitions, and its start would take longer than a pass over one partition.
func (t *diskbed) readCold(ctx context.Context, first, every int, total *coldPass) error {
	ends, err := t.offsets(ctx, t.admin.ListEndOffsets, backlogTopic)
	if err != nil {
		return err
	}
	topics, err := t.admin.ListTopics(ctx, backlogTopic)
	if err != nil {
		return fmt.Errorf("list the leaders of %s: %w", backlogTopic, err)
	}
	from := map[int32]kgo.Offset{}
	served := map[int32]int64{}
	records := int64(0)
	for p := int32(first); int(p) < t.Partitions; p += int32(every) {
		n := ends[backlogTopic][p].Offset
		from[p], records = kgo.NewOffset().At(0), records+n
		served[topics[backlogTopic].Partitions[p].Leader] += n
	}
	if err := t.dropCache(); err != nil {
		return err
	}
	disks := &t.env.Lab.Disks
	before, begun := disks.Counters(t.trial.Dir), &firstFetch{}
	// A broker that has served its last record must not hold the next fetch for long.
	client, err := kgo.NewClient(kgo.SeedBrokers(t.cluster.Brokers()...), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.RequestTimeoutOverhead(coldTimeout), kgo.WithHooks(begun),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{backlogTopic: from}))
	if err != nil {
		return err
	}
	defer client.Close()
	reading, cancel := context.WithTimeout(ctx, coldTimeout)
	defer cancel()
	for left := records; left > 0; {
		fetches := client.PollFetches(reading)
		if err := fetches.Err(); err != nil {
			return errors.Join(ctx.Err(), fmt.Errorf("%w: read %s: %d of %d records are missing: %v",
				process.ErrInvalid, backlogTopic, left, records, err))
		}
		left -= int64(fetches.NumRecords())
	}
	if at := begun.Load(); at != nil { // Empty partitions need no fetch.
		total.took += time.Since(*at)
	}
	disks.Counters(t.trial.Dir).AddSince(before, t.env.Rep.Values)
	total.bytes += float64(records) * float64(t.RecordBytes)
	total.busiest += float64(slices.Max(slices.Collect(maps.Values(served)))) * float64(t.RecordBytes)
	return nil
}
