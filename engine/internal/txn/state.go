package txn

import (
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/mutant"
)

// Topic is the internal topic that stores the state of transactions.
const Topic = "__transaction_state"

// Code is a Kafka error code.
type Code int16

// The codes that a coordinator returns.
const (
	OK             Code = 0
	Loading        Code = 14
	NotAvailable   Code = 15
	NotCoordinator Code = 16
	NoMemory       Code = 44 // POLICY_VIOLATION: the budget has no room for another transactional id
	InvalidState   Code = 48 // the request does not fit the phase of the transaction
	InvalidMapping Code = 49 // the producer id does not belong to the transactional id
	InvalidTimeout Code = 50
	Concurrent     Code = 51 // the previous transaction is still ending
	Fenced         Code = 90 // the producer has an old epoch
	NotFound       Code = 105

	needsProducerID Code = -100 // never leaves the package; see Shard.change
)

// Retriable reports whether the same request may succeed later or on another node.
func (c Code) Retriable() bool { return c >= Loading && c <= NotCoordinator || c == Concurrent }

// Phase is the state of a transactional id, under Kafka's name for it.
type Phase string

// The phases of a transactional id.
const (
	Empty          Phase = "Empty"
	Ongoing        Phase = "Ongoing"
	PrepareCommit  Phase = "PrepareCommit"
	PrepareAbort   Phase = "PrepareAbort"
	CompleteCommit Phase = "CompleteCommit"
	CompleteAbort  Phase = "CompleteAbort"
)

// Producer identifies one instance of a transactional producer.
type Producer struct {
	ID    ids.ProducerID `json:"id"`
	Epoch int16          `json:"epoch"`
}

// Partitions lists partitions of one topic. The id tells the topic from a later topic with the same name.
type Partitions struct {
	Topic   string          `json:"topic"`
	ID      ids.TopicID     `json:"id"`
	Numbers []ids.Partition `json:"partitions"`
}

// State is the stored state of a transactional id. Its slices and pointers are never modified in place.
type State struct {
	Producer Producer `json:"producer"`
	// Previous is the producer whose request has led to the current producer. Its retries are recognized by this field.
	Previous  *Producer    `json:"previous,omitempty"`
	TimeoutMS int32        `json:"timeout_ms"`
	Phase     Phase        `json:"phase"`
	Topics    []Partitions `json:"topics,omitempty"`
	StartMS   int64        `json:"start_ms"` // when the last transaction began, or -1
	UpdateMS  int64        `json:"update_ms"`
	// Marker is the outcome of the last transaction. Forced means that the coordinator itself has aborted it.
	Marker *partition.Marker `json:"marker,omitempty"`
	Forced bool              `json:"forced,omitempty"`
	// Vetoed means that the producer cannot commit in its current epoch; see Shard.Veto.
	Vetoed bool `json:"vetoed,omitempty"`
}

// These constants estimate heap bytes, apart from names. TestBudgetMatchesTheHeap compares idBytes with the real heap.
const (
	idBytes        = 360
	topicBytes     = 96
	partitionBytes = 4
)

// topicsSize estimates the memory for the partitions of a transaction.
func topicsSize(list []Partitions) (n int) {
	for _, t := range list {
		n += topicBytes + len(t.Topic) + partitionBytes*len(t.Numbers)
	}
	return n
}

func (s *State) ending() bool { return s.Phase == PrepareCommit || s.Phase == PrepareAbort }

// Open reports whether a transaction has begun and has not completely ended.
func (s *State) Open() bool { return s.Phase == Ongoing || s.ending() }

func (s *State) wasPrevious(p Producer) bool { return s.Previous != nil && *s.Previous == p }

// check returns OK if p is the current producer. s may be nil.
func (s *State) check(p Producer) Code {
	switch {
	case s == nil:
		return InvalidMapping
	case p == s.Producer, p.ID == s.Producer.ID && mutant.NoFencing.On():
		return OK
	case p.ID == s.Producer.ID, s.Previous != nil && p.ID == s.Previous.ID:
		return Fenced
	}
	return InvalidMapping
}

// exhausted reports whether the producer needs a new id instead of a higher epoch. The highest epoch is reserved for
// the markers of the producer's last transaction.
func (p Producer) exhausted() bool { return p.Epoch >= math.MaxInt16-1 }

// with returns a list that also has the given partitions, and whether any partition was missing.
func with(list, more []Partitions) (_ []Partitions, grown bool) {
	added := map[ids.TopicID][]ids.Partition{}
	for _, t := range more {
		added[t.ID] = append(added[t.ID], t.Numbers...)
	}
	merge := func(t Partitions) Partitions {
		if len(added[t.ID]) > 0 {
			all := slices.Concat(t.Numbers, added[t.ID])
			slices.Sort(all)
			all = slices.Clone(slices.Compact(all))
			grown, t.Numbers = grown || len(all) > len(t.Numbers), all
			delete(added, t.ID)
		}
		return t
	}
	list = slices.Clone(list)
	for i, t := range list {
		list[i] = merge(t)
	}
	for _, t := range more {
		if len(t.Numbers) > 0 && len(added[t.ID]) > 0 { // nothing has checked the name of a topic without partitions
			list = append(list, merge(Partitions{Topic: t.Topic, ID: t.ID}))
		}
	}
	return list, grown
}

// covers reports whether a list has all of the wanted partitions, going by the names of the topics.
func covers(list, wanted []Partitions) bool {
	byName := map[string][]Partitions{} // a recreated topic has several entries
	for _, t := range wanted {
		byName[t.Topic] = nil
	}
	for _, t := range list {
		if found, ok := byName[t.Topic]; ok {
			byName[t.Topic] = append(found, t)
		}
	}
	for _, t := range wanted {
		for _, n := range t.Numbers {
			if !slices.ContainsFunc(byName[t.Topic], func(have Partitions) bool {
				_, found := slices.BinarySearch(have.Numbers, n)
				return found
			}) {
				return false
			}
		}
	}
	return true
}
