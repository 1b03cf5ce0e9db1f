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

// Timeline is what a steady load tells of its acknowledgements, by partition. hear
// is called by the job's goroutine; the other methods by anybody.
//
// One producer sends, and a partition's answers come in the order in which its
// records were sent, so each partition's acks ascend in Sent and in At.
type Timeline struct {
	mu    sync.Mutex
	parts [][]Ack       // guarded by mu; by partition
	more  chan struct{} // guarded by mu; closed at each report with acknowledgements, then replaced
}

func NewTimeline(partitions int) *Timeline {
	return &Timeline{parts: make([][]Ack, partitions), more: make(chan struct{})}
}

// Hear takes one report of the load.
func (t *Timeline) Hear(raw json.RawMessage) (SteadyReport, error) {
	var news SteadyReport
	if err := json.Unmarshal(raw, &news); err != nil {
		return news, fmt.Errorf("report of the load: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range news.Acks {
		if int(a.Partition) >= len(t.parts) || a.Partition < 0 {
			return news, fmt.Errorf("report of the load: partition %d of %d", a.Partition, len(t.parts))
		}
		t.parts[a.Partition] = append(t.parts[a.Partition], a)
	}
	if len(news.Acks) > 0 {
		close(t.more)
		t.more = make(chan struct{})
	}
	return news, nil
}

// SentAfter gives when the first record was acknowledged that the client got after
// that moment; false while there is none. Records that it had before may be
// answered late without anybody being able to write.
func (t *Timeline) SentAfter(partition int, moment int64) (at int64, ok bool) {
	return t.first(partition, func(a Ack) bool { return a.Sent > moment })
}

// AckedAfter gives when the first acknowledgement came after that moment, of
// whatever record; false while there is none.
func (t *Timeline) AckedAfter(partition int, moment int64) (at int64, ok bool) {
	return t.first(partition, func(a Ack) bool { return a.At > moment })
}

// first gives when the first acknowledgement came that is late, as all after it are.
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

// Stall is the longest time between two moments in which some partition had no
// acknowledgement.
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

// Waits are how long the records that the client got between two moments waited for their acknowledgements, in ns.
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

// Await blocks until find says so for each of the partitions, and returns what it
// found, in their order. It asks again after each report. Error: a standstill
// after patience, or ctx's.
func (t *Timeline) Await(ctx context.Context, partitions []int, patience time.Duration, find func(partition int) (int64, bool)) ([]int64, error) {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	found := make([]int64, len(partitions))
	for left := slices.Clone(partitions); ; {
		t.mu.Lock()
		more := t.more // taken before the look, so that no report is missed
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
			return nil, &Standstill{Partition: left[0], Of: len(left), Patience: patience}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Standstill is a partition that took no record for so long that nobody waits on:
// a broken promise, not an accident of the lab.
type Standstill struct {
	Partition, Of int
	Patience      time.Duration
}

func (s *Standstill) Error() string {
	return fmt.Sprintf("partition %d, and %d others, took no record for %v", s.Partition, s.Of-1, s.Patience)
}
