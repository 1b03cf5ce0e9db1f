package verify

import (
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/fault"
)

// Offence identifies one record that failed verification.
type Offence struct {
	// Kind is lost, duplicated, reordered, corrupted, refused, misplaced, truncated, aborted, torn, stale,
	// resurrected, retimed or crc. A torn transaction has no partition, and Seq is its number among the transactions of
	// its producer.
	Kind      string `json:"kind"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // -1 if the record is lost or a live consumer did not sample its offset
	Producer  uint32 `json:"producer"`
	Seq       uint64 `json:"seq"`
	Topic     string `json:"topic,omitempty"` // empty if the run has only one topic
	// Key is set if a key of a compacted topic failed verification. Offset then belongs to the key's last acknowledged
	// record, and Producer and Seq are not set.
	Key string `json:"key,omitempty"`
}

// offenceAt returns an Offence at an offset of the partition with the given index.
func offenceAt(layout *client.Layout, index int32, offset int64) Offence {
	topic, partition := layout.Locate(index)
	if len(layout.Names) == 1 {
		topic = ""
	}
	return Offence{Topic: topic, Partition: partition, Offset: offset}
}

// offencesMax limits how many example records are stored for each kind of verification failure.
const offencesMax = 5

// Result is the result of reading the records back.
type Result struct {
	Read       int64 `json:"read"` // intact records of this run; with a Counter, of any run
	Lost       int64 `json:"lost"`
	Duplicated int64 `json:"duplicated"`
	Reordered  int64 `json:"reordered"`
	Corrupted  int64 `json:"corrupted"`
	// Refused counts records that were read back although the broker had rejected them.
	Refused int64 `json:"refused_present"`
	// Misplaced counts records that were not at their acknowledged offset. One record in 512 is checked for this,
	// and fewer once a producer has written 262,144 records to a partition.
	Misplaced int64 `json:"misplaced"`
	// Undecodable counts partitions with a batch that no client can decode. Each such partition also adds one to
	// Corrupted. The records after the batch cannot be read, so they count as lost if they were acknowledged.
	Undecodable int64 `json:"undecodable"`
	// WrongCRC counts partitions with a batch whose CRC is wrong, which a Java consumer refuses to read. Once a live
	// consumer has found such a batch, it checks only the checksums in the records.
	WrongCRC int64 `json:"wrong_crc"`
	// Retimed counts records whose timestamp differs from the producer's, although it is not a log append time.
	Retimed int64 `json:"retimed"`
	// Missed counts the records that the live consumers passed over although the log has them, summed over all groups.
	Missed int64 `json:"missed"`
	// Foreign counts records that another client wrote between the run's first and last offset. If this run created the
	// topic, a record that no load generator wrote counts as corrupted instead.
	Foreign int64 `json:"foreign"`
	// Unacked counts records that were read back although their producer never learned the outcome. Such a record is
	// not a violation.
	Unacked int64 `json:"unacked_present"`
	// Unchecked counts acknowledged records that retention deleted before the live consumer could read them. They are
	// neither lost nor verified.
	Unchecked int64 `json:"unchecked"`
	// Compacted counts the unchecked records that were missing from the middle of a topic which might be compacted.
	// That is the case if the records have keys and the topic's configs could not be read.
	Compacted int64 `json:"maybe_compacted,omitempty"`
	// Pending counts the unchecked records that had yet to arrive when a busy pipeline was given up, or when their
	// topic was deleted.
	Pending int64 `json:"pending,omitempty"`
	// Truncated counts records that a live consumer read and that were then dropped from the end of their partition,
	// for example after the election of a leader that lacked them. They are also counted in Lost.
	Truncated int64 `json:"truncated"`
	// Aborted counts records of aborted transactions that were read with read_committed.
	Aborted int64 `json:"aborted_present"`
	// Torn counts transactions with an unknown outcome of which some records were read and some were missing.
	Torn int64 `json:"torn"`
	// Keys counts the keys of compacted topics whose last value was checked. A key without any record counts in Lost.
	Keys int64 `json:"keys"`
	// Stale counts keys whose last record is not their last acknowledged value.
	Stale int64 `json:"stale"`
	// Resurrected counts keys that have a value although their last acknowledged record is a tombstone.
	Resurrected int64     `json:"resurrected"`
	Offences    []Offence `json:"offences,omitempty"`

	kept      map[string]int
	harms     []fault.Harm // by fault
	undecided map[transactionID]visibility
}

// Clean reports whether every record was read back intact, in order and exactly once. At acks 1 and 0 the result can be
// false although no guarantee was violated.
func (v *Result) Clean() bool {
	return v != nil && v.Lost+v.Duplicated+v.Reordered+v.Corrupted+v.Aborted+v.Torn+v.Stale+v.Resurrected+
		v.WrongCRC+v.Retimed+v.Missed == 0
}

// found counts a record that failed verification. It also stores the details of the first offencesMax of each kind.
func (v *Result) found(count *int64, kind string, o Offence) {
	*count++
	o.Kind = kind
	v.keep(o)
}

func (v *Result) keep(o Offence) {
	if v.kept == nil {
		v.kept = map[string]int{}
	}
	if v.kept[o.Kind] < offencesMax {
		v.kept[o.Kind]++
		v.Offences = append(v.Offences, o)
	}
}

// undecodable counts a batch that could not be decoded when it was fetched from the given place.
func (v *Result) undecodable(o Offence) {
	v.Undecodable++
	v.found(&v.Corrupted, "corrupted", o)
}

// Add adds the findings of o to v.
func (v *Result) Add(o *Result) {
	v.Read += o.Read
	v.Lost += o.Lost
	v.Duplicated += o.Duplicated
	v.Reordered += o.Reordered
	v.Corrupted += o.Corrupted
	v.Refused += o.Refused
	v.Misplaced += o.Misplaced
	v.Undecodable += o.Undecodable
	v.WrongCRC += o.WrongCRC
	v.Retimed += o.Retimed
	v.Foreign += o.Foreign
	v.Unacked += o.Unacked
	v.Unchecked += o.Unchecked
	v.Compacted += o.Compacted
	v.Truncated += o.Truncated
	v.Aborted += o.Aborted
	v.Torn += o.Torn
	v.Pending += o.Pending
	for i, h := range o.harms {
		v.harm(i).Lost += h.Lost
		v.harm(i).Duplicated += h.Duplicated
	}
	v.Keys += o.Keys
	v.Stale += o.Stale
	v.Resurrected += o.Resurrected
	for id, n := range o.undecided {
		v.noteUndecided(id, n)
	}
	for _, offence := range o.Offences {
		v.keep(offence)
	}
}

// harm returns the counts of one fault.
func (v *Result) harm(i int) *fault.Harm {
	for len(v.harms) <= i {
		v.harms = append(v.harms, fault.Harm{})
	}
	return &v.harms[i]
}

// Harms returns the lost and duplicated records by fault.
func (v *Result) Harms() []fault.Harm { return v.harms }

// Packed is a Result in a form that encoding/gob can transfer, because gob skips unexported fields.
type Packed struct {
	Counts    Result
	Undecided map[transactionID]visibility
	Harms     []fault.Harm
}

// Pack returns v in its transferable form, which shares memory with v.
func (v *Result) Pack() Packed { return Packed{*v, v.undecided, v.harms} }

// Unpack returns the Result that was packed, as an argument for Result.Add.
func (p Packed) Unpack() *Result {
	p.Counts.undecided, p.Counts.harms = p.Undecided, p.Harms
	return &p.Counts
}
