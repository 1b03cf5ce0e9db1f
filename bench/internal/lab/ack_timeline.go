package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"
)

// Timeline collects the acknowledgements of a steady load by partition. The Hear method is called by the job's
// goroutine, and the other methods may be called by any goroutine.
//
// The load has one producer, and each partition acknowledges records in send order. So the acks of a partition are
// sorted by both Sent and At.
type Timeline struct {
	mu    sync.Mutex
	parts [][]Ack       // guarded by mu; indexed by partition
	more  chan struct{} // guarded by mu; closed and replaced when new acks arrive
}

func NewTimeline(partitions int) *Timeline {
	return &Timeline{parts: make([][]Ack, partitions), more: make(chan struct{})}
}

// Hear decodes one report of the load and records its acknowledgements.
func (t *Timeline) Hear(raw json.RawMessage) (SteadyReport, error) {
	var report SteadyReport
	if err := json.Unmarshal(raw, &report); err != nil {
		return report, fmt.Errorf("decode load report: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range report.Acks {
		if int(a.Partition) >= len(t.parts) || a.Partition < 0 {
			return report,
				fmt.Errorf("invalid load report: partition %d is out of range for a topic with %d partitions",
					a.Partition, len(t.parts))
		}
		t.parts[a.Partition] = append(t.parts[a.Partition], a)
	}
	if len(report.Acks) > 0 {
		close(t.more)
		t.more = make(chan struct{})
	}
	return report, nil
}

// SentAfter returns the acknowledgement time of the first record that was sent after the given moment, or false if
// there is none yet. It ignores records that were sent earlier, because their acknowledgements can arrive late even
// while the partition accepts no writes.
func (t *Timeline) SentAfter(partition int, moment int64) (at int64, ok bool) {
	return t.first(partition, func(a Ack) bool { return a.Sent > moment })
}

// AckedAfter returns the time of the first acknowledgement after the given moment, regardless of when the record was
// sent. It returns false if there is none yet.
func (t *Timeline) AckedAfter(partition int, moment int64) (at int64, ok bool) {
	return t.first(partition, func(a Ack) bool { return a.At > moment })
}

// first returns the time of the first acknowledgement that satisfies the predicate. If the predicate is true for one
// acknowledgement, it must be true for all later acknowledgements.
func (t *Timeline) first(partition int, late func(Ack) bool) (at int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	acks := t.parts[partition]
	i := sort.Search(len(acks), func(i int) bool { return late(acks[i]) })
	if i == len(acks) {
		return 0, false
	}
	return acks[i].At, true
}

// Stall returns the longest time that any partition went without an acknowledgement in the interval (from, to).
func (t *Timeline) Stall(from, to int64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	longest := int64(0)
	for _, acks := range t.parts {
		last := from
		for _, a := range acks[sort.Search(len(acks), func(i int) bool { return acks[i].At > from }):] {
			if a.At >= to {
				break
			}
			longest, last = max(longest, a.At-last), a.At
		}
		longest = max(longest, to-last)
	}
	return time.Duration(longest)
}

// Waits returns the acknowledgement latencies, in ns, of the records sent in [from, to).
func (t *Timeline) Waits(from, to int64) (waits []float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, acks := range t.parts {
		for _, a := range acks {
			if from <= a.Sent && a.Sent < to {
				waits = append(waits, float64(a.At-a.Sent))
			}
		}
	}
	return waits
}

// Await blocks until the find callback has succeeded for each of the partitions, and returns the values in the same
// order as the partitions. It retries after each progress report of the load generator. It returns a *Standstill if the
// timeout expires, and ctx.Err() if ctx ends.
func (t *Timeline) Await(ctx context.Context, partitions []int, timeout time.Duration,
	find func(partition int) (int64, bool)) ([]int64, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	found := make([]int64, len(partitions))
	for left := slices.Clone(partitions); ; {
		t.mu.Lock()
		more := t.more // read before calling find, so that no report is missed
		t.mu.Unlock()
		left = slices.DeleteFunc(left, func(p int) bool {
			at, ok := find(p)
			if ok {
				found[slices.Index(partitions, p)] = at
			}
			return ok
		})
		if len(left) == 0 {
			return found, nil
		}
		select {
		case <-more:
		case <-timer.C:
			return nil, &Standstill{Partition: left[0], Of: len(left), Patience: timeout}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Standstill is the error for a partition that acknowledged no record before the timeout. The error indicates a failure
// of the cluster, not of the benchmark harness.
type Standstill struct {
	Partition, Of int
	Patience      time.Duration
}

func (s *Standstill) Error() string {
	return fmt.Sprintf("partition %d and %d others acknowledged no record for %v", s.Partition, s.Of-1, s.Patience)
}
