// Package replicas follows the leaders and the in-sync replicas of a load's partitions, from the metadata that the
// brokers give. It is pure logic, and all times are ns on the run's clock.
//
// Brokers can disagree, and a broker that is cut off keeps its old metadata. A higher leader epoch always wins. Within
// an epoch, only the leader's own answer counts, unless the leader is silent.
//
// A partition is safe if it has a leader, all its replicas are in sync, and all their brokers answer. The last
// condition covers the seconds in which a cluster still lists a dead broker as in sync.
package replicas

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

// Partition is what a broker says about one partition.
type Partition struct {
	Leader, Epoch    int32 // the leader is negative if there is none
	Replicas, InSync []int32
}

// View is a broker's answer to one poll.
type View struct {
	Broker    int32 // negative if it is not known
	Asked, At int64
	// Partitions holds all partitions by their indexes. It is nil if the broker has not answered.
	Partitions []Partition
}

// Step describes the partitions from a time until the next step.
type Step struct {
	At      int64         `json:"at_ns"`
	Unsafe  int           `json:"not_in_sync"` // the partitions that are not safe
	Leaders map[int32]int `json:"leaders"`     // the number of partitions that each broker leads
}

// stepsMax limits the steps that a Tracker keeps. A further step replaces the last one.
const stepsMax = 5000

// Tracker combines the views. It is safe for concurrent use.
type Tracker struct {
	mu         sync.Mutex
	partitions []partition
	silent     map[int32]bool
	everSilent map[int32]bool
	heard      map[int32]int64 // when each broker's latest answer was asked for
	steps      []Step
	merged     int64 // the steps that stepsMax has replaced
	until      int64 // the time of the latest view
}

type partition struct {
	Partition
	minInSync int
	// unusable is the last time at which the present leader was not known to take writes.
	unusable int64
	// handedOver is when the present leader began to take writes in place of another leader, or 0.
	handedOver int64
	usedLeader int32 // the last leader that could take writes
}

// NewTracker returns a Tracker that has no partitions yet.
func NewTracker() *Tracker {
	return &Tracker{silent: map[int32]bool{}, everSilent: map[int32]bool{}, heard: map[int32]int64{}}
}

// Follow sets the partitions, as they are at a time. The last argument holds each partition's min.insync.replicas.
func (t *Tracker) Follow(at int64, partitions []Partition, minInSync []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.partitions = nil
	for i, p := range partitions {
		t.partitions = append(t.partitions,
			partition{Partition: p, minInSync: minInSync[i], unusable: at, usedLeader: p.Leader})
	}
	t.addStep(at)
}

// See takes a view.
func (t *Tracker) See(v View) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.until = v.At
	if v.Partitions == nil {
		if v.Broker >= 0 {
			t.silent[v.Broker], t.everSilent[v.Broker] = true, true
			t.addStep(v.Asked)
		}
		return
	}
	delete(t.silent, v.Broker)
	t.heard[v.Broker] = v.Asked
	for i, seen := range v.Partitions {
		p := &t.partitions[i]
		fromLeader := v.Broker == p.Leader || p.Leader < 0 || t.silent[p.Leader]
		if seen.Epoch > p.Epoch || seen.Epoch == p.Epoch && fromLeader {
			p.Partition = seen
		}
		p.noteLeader(v)
	}
	t.addStep(v.At)
}

// handoverLeadMax limits how long before its poll a handover is dated. After a longer silence, writes may have been
// impossible until the end.
const handoverLeadMax = int64(150 * time.Millisecond)

// noteLeader notes a handover. It happened between two polls, so the middle is the best estimate.
func (p *partition) noteLeader(v View) {
	takesWrites := p.Leader >= 0 && len(p.InSync) >= p.minInSync
	if takesWrites && p.Leader != p.usedLeader {
		p.usedLeader = p.Leader
		p.handedOver = max((p.unusable+v.At)/2, v.At-handoverLeadMax)
	}
	if !takesWrites {
		p.usedLeader = -1
	}
	p.unusable = max(p.unusable, v.Asked)
}

func (t *Tracker) isSafe(p *partition) bool {
	isSilent := func(broker int32) bool { return t.silent[broker] }
	return p.Leader >= 0 && len(p.InSync) >= len(p.Replicas) && !slices.ContainsFunc(p.Replicas, isSilent)
}

// addStep adds a step if the partitions have changed.
func (t *Tracker) addStep(at int64) {
	step := Step{At: at, Leaders: map[int32]int{}}
	for i := range t.partitions {
		p := &t.partitions[i]
		if !t.isSafe(p) {
			step.Unsafe++
		}
		if p.Leader >= 0 {
			step.Leaders[p.Leader]++
		}
	}
	if len(t.steps) == 0 {
		t.steps = append(t.steps, step)
		return
	}
	last := &t.steps[len(t.steps)-1]
	if last.Unsafe == step.Unsafe && maps.Equal(last.Leaders, step.Leaders) {
		return
	}
	step.At = max(step.At, last.At)
	if len(t.steps) == stepsMax {
		*last = step
		t.merged++
		return
	}
	t.steps = append(t.steps, step)
}

// HandedOver returns when a partition last became writable through a new leader, or 0.
func (t *Tracker) HandedOver(index int32) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if int(index) >= len(t.partitions) {
		return 0
	}
	return t.partitions[index].handedOver
}

// SafeSince reports whether all partitions are safe, and every broker with a replica has confirmed that since a time.
func (t *Tracker) SafeSince(since int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	isStale := func(broker int32) bool { return t.heard[broker] < since }
	for i := range t.partitions {
		if p := &t.partitions[i]; !t.isSafe(p) || slices.ContainsFunc(p.Replicas, isStale) {
			return false
		}
	}
	return true
}

// WasSilent reports whether a broker has failed to answer any poll.
func (t *Tracker) WasSilent(broker int32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.everSilent[broker]
}

// WasUnsafeSince reports whether any partition has been unsafe since a time.
func (t *Tracker) WasUnsafeSince(since int64) bool {
	at, ended := t.History().SafeAgain(since, math.MaxInt64)
	return at > since || !ended
}

// BusiestLeader returns the broker that leads the most partitions, or false if no partition has a leader. Among equals,
// it returns the lowest id.
func (t *Tracker) BusiestLeader() (busiest int32, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	leaders := t.steps[len(t.steps)-1].Leaders
	for _, broker := range slices.Sorted(maps.Keys(leaders)) {
		if !ok || leaders[broker] > leaders[busiest] {
			busiest, ok = broker, true
		}
	}
	return busiest, ok
}

// History returns what the Tracker has seen so far.
func (t *Tracker) History() History {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := History{Steps: slices.Clone(t.steps), Merged: t.merged, Confirmed: t.until}
	for i := range t.partitions {
		for _, broker := range t.partitions[i].Replicas {
			h.Confirmed = min(h.Confirmed, t.heard[broker])
		}
	}
	return h
}

// History is the course of the partitions.
type History struct {
	Steps []Step
	// Merged counts the steps that were lost between the last two steps.
	Merged int64
	// Confirmed is the time since which every broker with a replica has answered.
	Confirmed int64
}

// SafeAgain returns the end of the last unsafe time that overlaps the period [from, to), or from if there is none. It
// returns false if that time has no end.
func (h History) SafeAgain(from, to int64) (at int64, ok bool) {
	at = from
	counts := false // the present unsafe time overlaps the period
	for i, step := range h.Steps {
		next := int64(0)
		if i+1 < len(h.Steps) {
			next = h.Steps[i+1].At
		}
		unsafe := step.Unsafe > 0 || h.Merged > 0 && i == len(h.Steps)-2
		counts = unsafe && (counts || step.At < to)
		if counts && next == 0 {
			return 0, false
		}
		if counts {
			at = max(at, next)
		}
	}
	return at, true
}
