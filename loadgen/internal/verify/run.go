package verify

import (
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

// Run describes the load whose records are verified. The auditors of a process share it, and do not change it.
type Run struct {
	ID        uint64 // as in the header of each record
	Layout    *client.Layout
	Topics    []Topic // in the order of Layout.Names
	Producers Producers

	Live       bool // the records are read while the producers are still sending
	Idempotent bool // the producers' records keep their order when they are retried
	Keyed      bool // the records have keys
	Timestamps bool // the records are read with the timestamps that the producers gave them

	// Faults is the number of faults that the run injects. If it is not 0, Blame returns the fault that explains the
	// harm to a record with the given time. Blame returns false until the times of the faults are known.
	Faults int
	Blame  func(at int64) (fault int, known bool)

	Board *Board // receives the findings of Auditor.Publish
}

// Topic holds what an auditor must know about a topic.
type Topic struct {
	Made       bool             // the run created the topic, so a record without a valid header is corrupt
	MayCompact bool             // the topic might be compacted, but that is not known
	LastValues proof.LastValues // nil unless the topic is known to be compacted
}

// Producers says what the producers of all processes have written, and where. A producer's seat is its position among
// the writers of a topic.
type Producers interface {
	// Writers returns the number of producers that write to a topic.
	Writers(topic int) int
	// Seat returns the seat of a producer.
	Seat(producer int) int
	// Writer returns the producer that has a seat of a topic.
	Writer(topic, seat int) int
	// Sent returns an upper bound on the number of records that a producer has sent so far.
	Sent(producer int) uint64
	// Ledger returns the outcomes of the records that a producer wrote to a partition. It is called only after all
	// producers have stopped.
	Ledger(producer int, index int32) *proof.Partition
	// Key returns the generated key with the given number, and its partition within a topic.
	Key(topic, number int) (key string, partition int32)
}
