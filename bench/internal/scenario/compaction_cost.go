package scenario

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Table fills one compacted partition with s.Keys distinct keys, and measures what two cleanings cost. After updates to
// the newest 1 % of the keys, it measures the bytes that the disk writes. After updates to two thirds of all keys, it
// measures how far the disk use rises. max.compaction.lag.ms starts each cleaning.
func (s Sustained) Table(ctx context.Context, b *lab.CellEnv) error {
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		c := &table{testbed: t, lag: max(2*s.Settle, 2*time.Second)}
		c.producer, err = kgo.NewClient(kgo.SeedBrokers(t.cluster.Brokers()...),
			kgo.DefaultProduceTopic(process.LoadTopic), kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer c.producer.Close()
		return c.measure(ctx)
	})
}

// table is the state of one run of Table.
type table struct {
	*testbed
	producer *kgo.Client
	lag      time.Duration
	peak     int64 // the largest disk use of all nodes during the last cleaning
}

const (
	cleanTimeout = 10 * time.Minute
	// erasePause covers the time in which dyno erases the removed records, apart from the half of the lag that it
	// waits.
	erasePause = 10 * time.Second
)

func (c *table) measure(ctx context.Context) error {
	all, v := func(int) bool { return true }, c.env.Rep.Values
	if _, err := c.update(ctx, "fill the table", 0, all); err != nil {
		return err
	}
	if _, _, err := c.clean(ctx, "clean the new table", c.Keys-1, all); err != nil {
		return err
	}
	written, _, err := c.clean(ctx, "clean after a few updates", c.Keys-c.Keys/100, all)
	if err != nil {
		return err
	}
	v["live_data"] = float64(c.Keys) * float64(c.RecordBytes)
	if written >= 0 {
		v["written_of_table"] = float64(written) / float64(c.Nodes) / v["live_data"]
	}
	_, rise, err := c.clean(ctx, "clean after many updates", 0, func(key int) bool { return key%3 != 0 })
	v["disk_use"], v["use_rise"] = float64(c.peak)/float64(c.Nodes), float64(rise)/float64(c.Nodes)
	return err
}

// clean updates keys while nothing is cleaned, and then lets the brokers remove the old values. It returns the bytes
// that the disk has written meanwhile, or -1 if they are unknown, and the largest rise in disk use.
func (c *table) clean(ctx context.Context, phase string, from int, wanted func(int) bool) (written, rise int64,
	err error) {
	// Both systems clean from old to new offsets, so they have finished once the newest old value is gone.
	newest, err := c.update(ctx, phase, from, wanted)
	if err == nil {
		_, err = c.update(ctx, phase, newest.key, wanted)
	}
	if err = errors.Join(err, machine.SyncFS(c.trial.Dir)); err != nil {
		return 0, 0, err
	}
	before, known := machine.DiskWritten(c.trial.Dir)
	use, err := allocatedBytes(c.trial.Dir)
	c.peak = use
	if err == nil {
		err = c.setLag(ctx, c.lag.Milliseconds())
	}
	if err == nil {
		err = c.awaitRemoval(ctx, newest.offset)
	}
	if err == nil {
		err = errors.Join(c.watch(ctx, c.lag/2+erasePause), machine.SyncFS(c.trial.Dir))
	}
	after, _ := machine.DiskWritten(c.trial.Dir)
	written = int64(after - before)
	if !known {
		written = -1
	}
	return written, c.peak - use, err
}

// setLag sets max.compaction.lag.ms. The dirty ratio is too high to start a cleaning.
func (c *table) setLag(ctx context.Context, lagMS int64) error {
	res, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Name: "max.compaction.lag.ms", Value: new(strconv.FormatInt(lagMS, 10))},
		{Name: "min.cleanable.dirty.ratio", Value: new("1")},
	}, process.LoadTopic)
	if err == nil {
		err = res[0].Err
	}
	return err
}

// keyAt locates the record of a key.
type keyAt struct {
	key    int
	offset int64
}

// update turns cleaning off, and writes the wanted keys from the given key on. It returns the last record.
func (c *table) update(ctx context.Context, phase string, from int, wanted func(int) bool) (last keyAt, err error) {
	c.say(phase, "")
	if err := c.setLag(ctx, math.MaxInt64); err != nil {
		return last, fmt.Errorf("cannot configure the table: %w", err)
	}
	var failure atomic.Pointer[error]
	var offset atomic.Int64
	random := rand.NewChaCha8([32]byte{})
	for key := from; key < c.Keys && failure.Load() == nil; key++ {
		if !wanted(key) {
			continue
		}
		r := &kgo.Record{Key: strconv.AppendInt(nil, int64(key), 10), Value: make([]byte, c.RecordBytes)}
		_, _ = random.Read(r.Value) // never fails
		last.key = key
		c.producer.Produce(ctx, r, func(r *kgo.Record, err error) {
			offset.Store(r.Offset)
			if err != nil {
				failure.Store(&err)
			}
		})
	}
	err = c.producer.Flush(ctx)
	if failure.Load() != nil {
		err = fmt.Errorf("cannot write the table: %w", *failure.Load())
	}
	last.offset = offset.Load()
	return last, err
}

// awaitRemoval waits until compaction has removed the record at an offset. It writes a tiny record every second,
// because Kafka closes its active segment only during a write.
func (c *table) awaitRemoval(ctx context.Context, offset int64) error {
	for end := time.Now().Add(cleanTimeout); time.Now().Before(end); {
		tick := &kgo.Record{Key: strconv.AppendInt([]byte("tick "), time.Now().UnixNano(), 10), Value: []byte{0}}
		if err := errors.Join(c.producer.ProduceSync(ctx, tick).FirstErr(), c.watch(ctx, time.Second)); err != nil {
			return err
		}
		if first, err := c.firstFrom(ctx, offset); err != nil || first > offset {
			return err
		}
	}
	return fmt.Errorf("%w: the table was not cleaned within %v", process.ErrInvalid, cleanTimeout)
}

// firstFrom returns the offset of the first record from the given offset on.
func (c *table) firstFrom(ctx context.Context, offset int64) (int64, error) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(c.cluster.Brokers()...), kgo.FetchMaxPartitionBytes(1),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{process.LoadTopic: {0: kgo.NewOffset().At(offset)}}))
	if err != nil {
		return 0, err
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	for {
		fetches := consumer.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("cannot read the table: %w", err)
		} else if records := fetches.Records(); len(records) > 0 {
			return records[0].Offset, nil
		}
	}
}

// watch samples the disk use for the given time.
func (c *table) watch(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		use, err := allocatedBytes(c.trial.Dir)
		c.peak = max(c.peak, use)
		if err == nil {
			err = proc.Sleep(ctx, 200*time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
