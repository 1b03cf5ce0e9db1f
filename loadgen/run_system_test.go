package loadgen_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen"
)

// memory is a System that stores its partitions in memory, and can lose one record.
type memory struct {
	lose int // position of the record to lose in partition 0; 0 loses none

	mu    sync.Mutex
	parts [][]*kgo.Record // guarded by mu
	from  []map[int]bool  // guarded by mu: partitions by producer

	// No record is answered until each producer has sent as many records as want has partitions for it, so that
	// no producer uses up the records of the load before another producer is scheduled.
	want    []map[int]bool
	started sync.WaitGroup
}

func (m *memory) Prepare(_ context.Context, partitions int) error {
	m.parts = make([][]*kgo.Record, partitions)
	return nil
}

func (m *memory) Connect(_ context.Context, producer, partition int) (loadgen.Sender, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.from) <= producer {
		m.from = append(m.from, map[int]bool{})
	}
	s := &memorySender{m: m, producer: producer, answers: make(chan func(), 1<<16)}
	s.done.Go(func() {
		m.started.Wait()
		for answer := range s.answers {
			answer()
			s.open.Done()
		}
	})
	return s, nil
}

func (m *memory) Ends(context.Context) ([]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var ends []int64
	for _, p := range m.parts {
		ends = append(ends, int64(len(p)))
	}
	return ends, nil
}

func (m *memory) Read(_ context.Context, ends []int64, take func(*kgo.Record)) error {
	for p, end := range ends {
		for i, r := range m.parts[p][:end] {
			if p > 0 || i+1 != m.lose {
				take(r)
			}
		}
	}
	return nil
}

func (m *memory) Violation(r *loadgen.Result) string {
	if v := r.Detail.Verification; v != nil && v.Lost > 0 {
		return fmt.Sprintf("%d gone", v.Lost)
	}
	return ""
}

func (m *memory) Close() {}

// memorySender calls promises from its own goroutine, as real clients do.
type memorySender struct {
	m        *memory
	producer int
	sent     int // guarded by m.mu
	answers  chan func()
	open     sync.WaitGroup // records without an answer
	done     sync.WaitGroup
	closed   sync.Once
}

func (s *memorySender) TryProduce(_ context.Context, r *kgo.Record, promise func(*kgo.Record, error)) {
	s.m.mu.Lock()
	p := &s.m.parts[r.Partition]
	r.Offset = int64(len(*p))
	*p = append(*p, &kgo.Record{Partition: r.Partition, Offset: r.Offset, Value: slices.Clone(r.Value)})
	s.m.from[s.producer][int(r.Partition)] = true
	if s.sent++; s.sent <= len(s.m.want[s.producer]) {
		s.m.started.Done()
	}
	s.m.mu.Unlock()
	s.open.Add(1)
	s.answers <- func() { promise(r, nil) }
}

func (s *memorySender) Flush(context.Context) error { s.open.Wait(); return nil }

func (s *memorySender) Close() {
	s.closed.Do(func() { s.open.Wait(); close(s.answers); s.done.Wait() })
}

// Every load mode settles and reads back the records that it sent to a System, and each producer uses only its own
// partitions.
func TestAnotherSystemIsLoaded(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  loadgen.Config
		lose int
		from []map[int]bool
	}{
		"saturating": {loadgen.Config{Producers: 2, Partitions: 5, Pending: 7, Spread: 1}, 0,
			[]map[int]bool{{0: true, 2: true, 4: true}, {1: true, 3: true}}},
		"closed": {loadgen.Config{ClosedLoop: 3, Partitions: 2}, 0,
			[]map[int]bool{{0: true}, {1: true}, {0: true}}},
		"open": {loadgen.Config{Rate: 2000, Producers: 1, Partitions: 3, Spread: 1}, 0,
			[]map[int]bool{{0: true, 1: true, 2: true}}},
		"a loss": {loadgen.Config{Producers: 1, Partitions: 1, Pending: 7}, 3, []map[int]bool{{0: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			m := &memory{lose: c.lose, want: c.from}
			for _, partitions := range c.from {
				m.started.Add(len(partitions))
			}
			c.cfg.System, c.cfg.Brokers, c.cfg.Verify = m, []string{"here:1"}, true
			c.cfg.Warmup, c.cfg.Duration, c.cfg.Workload.Size.Fixed = 20*time.Millisecond, 50*time.Millisecond, 64
			if c.cfg.Rate == 0 { // without a schedule, a busy machine may send nothing in so short a time
				c.cfg.Duration, c.cfg.Records = 0, 500
			}
			r, err := loadgen.Run(t.Context(), c.cfg)
			if err != nil {
				t.Fatal(err)
			}
			lost, want := int64(0), ""
			if c.lose > 0 {
				lost, want = 1, "1 gone"
			}
			if r.Acked == 0 || r.Acked != r.Sent || *r.Consumed != r.Acked-lost || *r.Lost != lost ||
				*r.Corrupted != 0 || r.Violation() != want {
				t.Errorf("%+v, %+v, %q", r.Report, r.Detail.Verification, r.Violation())
			}
			if c.cfg.Rate > 0 && r.Sent != 140 {
				t.Errorf("%d sent of a schedule of 140", r.Sent)
			}
			if !slices.EqualFunc(m.from, c.from, func(a, b map[int]bool) bool {
				return fmt.Sprint(a) == fmt.Sprint(b)
			}) {
				t.Errorf("producers sent to %v, want %v", m.from, c.from)
			}
		})
	}
}
