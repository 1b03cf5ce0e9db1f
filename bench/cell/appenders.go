package cell

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
)

// Log is the interface of a write-ahead log implementation that is being benchmarked.
type Log interface {
	// Append makes the records durable, in order, before it returns. All records of one call belong to the given
	// stream, which stands for a partition. In Usual mode many goroutines call Append concurrently. In Batched mode
	// only one goroutine calls it. Append must not retain the slices.
	Append(stream int, records [][]byte) error
	// Syncs returns the number of syncs since the log was opened.
	Syncs() int64
	// Phase describes how the log's disk space was prepared, for example "pre-filled". The description is stored in the
	// benchmark result.
	Phase() string
	Close() error
}

// System is a log implementation to benchmark. It has functions to create a log and to read the records back.
type System struct {
	// Open creates a log with the given number of streams in an empty directory. If the system supports it, Open
	// prepares disk space for the given number of payload bytes, so that preallocation does not affect the measurement.
	Open func(ctx context.Context, dir string, streams int, bytes int64) (Log, error)
	// ReadBack reopens the closed log and yields the records of each stream in order. A record is valid only until the
	// yield callback returns.
	ReadBack func(dir string, streams int, yield func(stream int, record []byte) error) error
}

// These modes determine how the appender goroutines call a log.
const (
	// Usual means that each appender calls the log directly.
	Usual = "usual"
	// Batched means that one goroutine collects the pending records of all appenders and appends them as one batch.
	Batched = "batched"
)

// AppendSpec describes a closed-loop workload in which each appender has one record in flight.
type AppendSpec struct {
	Dir         string `json:"dir"`
	System      string `json:"system"`
	Mode        string `json:"mode"`
	Appenders   int    `json:"appenders"`
	Streams     int    `json:"streams"` // records go to the streams round-robin; must be 1 in Batched mode
	RecordBytes int    `json:"record_bytes"`
	Records     int64  `json:"records"` // total number of records; rounded down to a multiple of Appenders
	Seed        uint64 `json:"seed"`
}

// Appending returns a Work function that runs the workload of an AppendSpec on one of the given log implementations.
func Appending(systems map[string]System) Work {
	return func(ctx context.Context, raw json.RawMessage, s *Session) (any, error) {
		var spec AppendSpec
		if err := json.Unmarshal(raw, &spec); err != nil {
			return nil, fmt.Errorf("appenders: %w", err)
		}
		sys, ok := systems[spec.System]
		if !ok {
			return nil, fmt.Errorf("appenders: unknown system %q", spec.System)
		}
		if err := spec.check(); err != nil {
			return nil, fmt.Errorf("appenders: %w", err)
		}
		res, err := spec.run(ctx, sys, s)
		if err != nil {
			return nil, fmt.Errorf("append workload failed on %s in mode %s: %w", spec.System, spec.Mode, err)
		}
		return res, nil
	}
}

func (spec *AppendSpec) check() error {
	switch {
	case spec.Appenders < 1 || spec.Streams < 1 || spec.RecordBytes < stampBytes:
		return fmt.Errorf("invalid spec: too few appenders (%d), streams (%d) or bytes per record (%d)", spec.Appenders,
			spec.Streams, spec.RecordBytes)
	case spec.Records < int64(spec.Appenders):
		return fmt.Errorf("fewer records (%d) than appenders (%d)", spec.Records, spec.Appenders)
	case spec.Mode != Usual && spec.Mode != Batched:
		return fmt.Errorf("unknown mode %q", spec.Mode)
	case spec.Mode == Batched && spec.Streams != 1:
		return fmt.Errorf("batched mode requires one stream, got %d", spec.Streams)
	}
	return nil
}

// recordsPerAppender returns the number of records that one appender writes.
func (spec *AppendSpec) recordsPerAppender() int64 { return spec.Records / int64(spec.Appenders) }

// locate returns the stream and the workload-wide record number for the i-th record of an appender.
func (spec *AppendSpec) locate(a int, i int64) (stream int, number uint64) {
	number = uint64(i)*uint64(spec.Appenders) + uint64(a)
	return int(number % uint64(spec.Streams)), number
}

func (spec *AppendSpec) run(ctx context.Context, sys System, s *Session) (*Result, error) {
	if err := os.MkdirAll(spec.Dir, 0o755); err != nil {
		return nil, err
	}
	log, err := sys.Open(ctx, spec.Dir, spec.Streams, spec.recordsPerAppender()*int64(spec.Appenders*spec.RecordBytes))
	if err != nil {
		return nil, fmt.Errorf("open: %w", err)
	}
	closed := false
	defer func() {
		if !closed {
			_ = log.Close() // an earlier error is being returned
		}
	}()
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	res, err := spec.measure(ctx, log)
	if err != nil {
		return nil, err
	}
	closed = true
	if err := log.Close(); err != nil {
		return nil, fmt.Errorf("close: %w", err)
	}
	if err := spec.verify(sys, res); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrVerify, err)
	}
	return res, nil
}

func (spec *AppendSpec) measure(ctx context.Context, log Log) (*Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	submit, finish := log.Append, func() {}
	if spec.Mode == Batched {
		d := newGroupCommitter(log.Append)
		submit, finish = d.append, d.close
	}
	times := make([][]time.Duration, spec.Appenders)
	errs := make([]error, spec.Appenders)
	p := newPattern(spec.Seed, spec.RecordBytes)
	var wg sync.WaitGroup
	synced := log.Syncs()
	m := startMeter()
	for a := range spec.Appenders {
		times[a] = make([]time.Duration, 0, spec.recordsPerAppender())
		wg.Go(func() {
			if errs[a] = spec.appender(ctx, a, p, submit, &times[a]); errs[a] != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	ops := spec.recordsPerAppender() * int64(spec.Appenders)
	res := &Result{Ops: ops, Bytes: ops * int64(spec.RecordBytes), Phase: log.Phase()}
	m.stop(res)
	res.Syncs = log.Syncs() - synced
	finish()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	var all []time.Duration
	for _, ts := range times {
		all = append(all, ts...)
	}
	res.setLatencies(all)
	return res, nil
}

func (spec *AppendSpec) appender(ctx context.Context, a int, p *pattern,
	submit func(int, [][]byte) error, times *[]time.Duration) error {
	buf := p.record(nil, 0)
	one := [][]byte{buf}
	for i := range spec.recordsPerAppender() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		stream, number := spec.locate(a, i)
		p.stamp(buf, number)
		begin := time.Now()
		if err := submit(stream, one); err != nil {
			return fmt.Errorf("append record %d: %w", number, err)
		}
		*times = append(*times, time.Since(begin))
	}
	return nil
}

// verify reopens the log and checks that it contains exactly the records that were written. Each record must appear
// once, in its own stream, and in the order in which its appender wrote it.
func (spec *AppendSpec) verify(sys System, res *Result) error {
	p := newPattern(spec.Seed, spec.RecordBytes)
	seen := make([]bool, res.Ops)
	last := make(map[[2]int]uint64) // 1 + the last record number read, by stream and appender
	err := sys.ReadBack(spec.Dir, spec.Streams, func(stream int, record []byte) error {
		n, err := p.number(record)
		if err != nil {
			return err
		}
		appender := int(n % uint64(spec.Appenders))
		key := [2]int{stream, appender}
		switch {
		case n >= uint64(res.Ops):
			return fmt.Errorf("record %d was never written", n)
		case seen[n]:
			return fmt.Errorf("record %d was read back twice", n)
		case int(n%uint64(spec.Streams)) != stream:
			return fmt.Errorf("record %d was read back from the wrong stream %d", n, stream)
		case last[key] > n:
			return fmt.Errorf("out of order: record %d was read back after record %d of the same appender", n,
				last[key]-1)
		}
		seen[n], last[key] = true, n+1
		res.Verified++
		return nil
	})
	if err != nil {
		return err
	}
	if res.Verified != res.Ops {
		return fmt.Errorf("only %d of %d records were read back", res.Verified, res.Ops)
	}
	return nil
}

// groupCommitter implements group commit: one goroutine passes all pending records to the commit function as one batch.
// The next batch accumulates while the current batch becomes durable, as in a Raft loop. There is no timer, and the
// batch size is limited only by the number of appenders. The close method stops the goroutine and waits for it.
type groupCommitter struct {
	commit func(stream int, records [][]byte) error
	ended  chan struct{} // closed when the commit loop exits
	mu     sync.Mutex
	wake   sync.Cond     // uses mu; signalled when an append is queued or the committer is closed
	waits  []pendingItem // guarded by mu
	closed bool          // guarded by mu
	done   sync.Pool     // holds chan error of capacity 1, each used by one appender at a time
}

type pendingItem struct {
	records [][]byte
	done    chan error // capacity 1; the groupCommitter sends, the appender receives
}

func newGroupCommitter(commit func(int, [][]byte) error) *groupCommitter {
	d := &groupCommitter{commit: commit, ended: make(chan struct{})}
	d.wake.L = &d.mu
	d.done.New = func() any { return make(chan error, 1) }
	go d.loop()
	return d
}

// append queues records and blocks until their batch is durable.
func (d *groupCommitter) append(_ int, records [][]byte) error {
	done := d.done.Get().(chan error)
	d.mu.Lock()
	d.waits = append(d.waits, pendingItem{records, done})
	d.mu.Unlock()
	d.wake.Signal()
	err := <-done
	d.done.Put(done)
	return err
}

func (d *groupCommitter) loop() {
	defer close(d.ended)
	var batch []pendingItem
	var records [][]byte
	for {
		d.mu.Lock()
		for len(d.waits) == 0 && !d.closed {
			d.wake.Wait()
		}
		d.mu.Unlock()
		// The scheduler runs a woken goroutine next. Without a free CPU, this loop and one appender would wake each
		// other in turn, and every batch would hold one record.
		runtime.Gosched()
		d.mu.Lock()
		batch, d.waits = d.waits, batch[:0]
		d.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		records = records[:0]
		for _, item := range batch {
			records = append(records, item.records...)
		}
		err := d.commit(0, records)
		for _, item := range batch {
			item.done <- err
		}
	}
}

// close stops the commit loop and waits for its last batch. All calls of the append method must have returned.
func (d *groupCommitter) close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.wake.Signal()
	<-d.ended
}
