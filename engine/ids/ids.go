// Package ids gives each kind of identifier and position in the engine its own type, so that a log index cannot be
// passed where an offset is expected.
//
// The package contains only the types and their text forms. It does not look up or allocate ids, and it imports no
// other package of this module. Every package in engine may import it.
package ids

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// NodeID identifies one dyno process and is also the process's Kafka broker id. Zero is invalid.
type NodeID int32

// ReplicaID identifies one member of one Raft group. Zero is invalid. An id is never reused, not even by a node that
// has lost its log. Reusing an id with an empty log would break Raft's assumption that a voter remembers what it has
// acknowledged.
type ReplicaID uint64

// GroupID identifies one Raft group.
type GroupID uint64

// MetadataGroup is the Raft group of the metadata log. The groups of partitions have higher ids.
const MetadataGroup GroupID = 1

// TopicID is the 16-byte id of a topic. It is never reused: a topic that is deleted and created again gets a new id.
// The zero value means "no topic".
type TopicID [16]byte

// Partition is the number of a partition within its topic. Numbers start at 0.
type Partition int32

// LogIndex is a position in a Raft log. The first entry has index 1, and 0 means "no entry".
type LogIndex uint64

// Term is a Raft term. Zero means "before any election".
type Term uint64

// Offset is the position of a Kafka record in its partition. Offsets start at 0.
type Offset int64

// LeaderEpoch is a partition's Kafka leader epoch, which equals the Raft term of the partition's group.
type LeaderEpoch int32

// ProducerID identifies an idempotent producer. A batch from a non-idempotent producer has the id NoProducer.
type ProducerID int64

// NoProducer is the producer id of a batch that is not idempotent.
const NoProducer ProducerID = -1

// Epoch converts a term to Kafka's leader epoch. It panics if the term exceeds 2^31-1. Only a bug can cause that,
// because reaching such a term would take 68 years at one election per second.
func (t Term) Epoch() LeaderEpoch {
	if t > 1<<31-1 {
		panic(fmt.Sprintf("BUG: term %d is too large for a 32-bit leader epoch", t))
	}
	return LeaderEpoch(t)
}

// String returns the id as 32 lower-case hex digits.
func (id TopicID) String() string { return hex.EncodeToString(id[:]) }

// ErrTopicID is returned for a string that does not consist of 32 hex digits.
var ErrTopicID = errors.New("topic id must be 32 hex digits")

// ParseTopicID parses the output of TopicID.String.
func ParseTopicID(s string) (TopicID, error) {
	var id TopicID
	if len(s) != 2*len(id) {
		return TopicID{}, fmt.Errorf("%w: %q", ErrTopicID, s)
	}
	if _, err := hex.Decode(id[:], []byte(s)); err != nil {
		return TopicID{}, fmt.Errorf("%w: %q", ErrTopicID, s)
	}
	return id, nil
}

// MarshalText implements encoding.TextMarshaler.
func (id TopicID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *TopicID) UnmarshalText(b []byte) error {
	got, err := ParseTopicID(string(b))
	if err == nil {
		*id = got
	}
	return err
}

// Site returns the site of a rack, which is the part of the rack's name before the first slash. For example, the racks
// ams/1 and ams/2 both belong to the site ams. A rack name without a slash is a site of its own.
func Site(rack string) string {
	site, _, _ := strings.Cut(rack, "/")
	return site
}

// Majority returns the smallest number that is more than half of the given number of voters. It is the engine's only
// definition of a majority outside the Raft library.
func Majority(voters int) int { return voters/2 + 1 }
