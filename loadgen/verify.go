package loadgen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Offence identifies one record that failed verification.
type Offence struct {
	Kind      string `json:"kind"` // lost, duplicated, reordered, corrupted, refused, misplaced, truncated
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // -1 if the record is lost or a live consumer did not sample its offset
	Producer  uint32 `json:"producer"`
	Seq       uint64 `json:"seq"`
}

// offencesMax limits how many example records are stored for each kind of verification failure.
const offencesMax = 5

// Verification is the result of reading the records back.
type Verification struct {
	Read       int64 `json:"read"` // intact records of this run; with func Read, of any run
	Lost       int64 `json:"lost"`
	Duplicated int64 `json:"duplicated"`
	Reordered  int64 `json:"reordered"`
	Corrupted  int64 `json:"corrupted"`
	// Refused counts records that were read back although the broker had rejected them.
	Refused int64 `json:"refused_present"`
	// Misplaced counts records that were not at their acknowledged offset. Only one record in 512 is checked for this.
	Misplaced int64 `json:"misplaced"`
	// Undecodable counts partitions with a batch that no client can decode. Each such partition also adds one to
	// Corrupted. The records after the batch cannot be read, so they count as lost if they were acknowledged.
	Undecodable int64 `json:"undecodable"`
	// Foreign counts records that another client wrote between the run's first and last offset. If this run created the
	// topic, a record that no load generator wrote counts as corrupted instead.
	Foreign int64 `json:"foreign"`
	// Unacked counts records that were read back although their producer never learned the outcome. Such a record is
	// not a violation.
	Unacked int64 `json:"unacked_present"`
	// Unchecked counts acknowledged records that retention deleted before the live consumer could read them. They are
	// neither lost nor verified.
	Unchecked int64 `json:"unchecked"`
	// Truncated counts records that a live consumer read and that were then dropped from the end of their partition,
	// for example after the election of a leader that lacked them. They are also counted in Lost.
	Truncated int64     `json:"truncated"`
	Offences  []Offence `json:"offences,omitempty"`

	kept map[string]int
}

// clean reports whether every record was read back intact, in order and exactly once. At acks 1 and 0 the result can be
// false although no guarantee was violated.
func (v *Verification) clean() bool {
	return v != nil && v.Lost+v.Duplicated+v.Reordered+v.Corrupted == 0
}

// found counts a record that failed verification. It also stores the details of the first offencesMax of each kind.
func (v *Verification) found(count *int64, kind string, o Offence) {
	*count++
	o.Kind = kind
	v.keep(o)
}

func (v *Verification) keep(o Offence) {
	if v.kept == nil {
		v.kept = map[string]int{}
	}
	if v.kept[o.Kind] < offencesMax {
		v.kept[o.Kind]++
		v.Offences = append(v.Offences, o)
	}
}

// undecodable counts a batch that could not be decoded when it was fetched from the given offset.
func (v *Verification) undecodable(partition int32, offset int64) {
	v.Undecodable++
	v.found(&v.Corrupted, "corrupted", Offence{Partition: partition, Offset: offset})
}

// add adds the findings of o to v.
func (v *Verification) add(o *Verification) {
	v.Read += o.Read
	v.Lost += o.Lost
	v.Duplicated += o.Duplicated
	v.Reordered += o.Reordered
	v.Corrupted += o.Corrupted
	v.Refused += o.Refused
	v.Misplaced += o.Misplaced
	v.Undecodable += o.Undecodable
	v.Foreign += o.Foreign
	v.Unacked += o.Unacked
	v.Unchecked += o.Unchecked
	v.Truncated += o.Truncated
	for _, offence := range o.Offences {
		v.keep(offence)
	}
}

// verify checks every record of the run if verification is enabled.
func (s *session) verify(ctx context.Context) (*Verification, error) {
	switch {
	case s.cfg.VerifyLive:
		return s.finishLive(ctx)
	case s.cfg.Verify:
		return s.readBack(ctx)
	}
	return nil, nil
}

// finishLive waits until the live consumers have reached the final offsets, stops them and sums up their findings.
func (s *session) finishLive(ctx context.Context) (*Verification, error) {
	l := s.load
	err := l.behind
	if err == nil { // at acks 1 and 0, the end offsets may have grown since the consumers last caught up
		err = l.cons.catchUp(ctx, s.final)
	}
	l.cons.close()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIncomplete, err)
	}
	v, named := &Verification{}, s.ackedEnds()
	ends, err := s.endsAfterReading(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: failed to list the end offsets: %w", ErrIncomplete, err)
	}
	for _, c := range l.cons.list {
		c.checkEnds(ends, named)
		v.add(c.audit.finish())
	}
	return v, nil
}

// endsAfterReading returns the end offsets to use once the consumers have stopped. Unless a partition was truncated,
// these offsets cover every acknowledged record that the consumers read. s.final may not cover them all, because at
// acks=1 a record can become visible after the final offsets were listed.
func (s *session) endsAfterReading(ctx context.Context) ([]int64, error) {
	if s.hidden(s.final) == 0 {
		return s.final, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), visibleWaitMax)
	defer cancel()
	return s.loaded.Ends(ctx)
}

// readBack reads this run's records after the window and checks each of them.
//
// The client's validation of batch checksums is disabled, because a fetch error would hide which records are damaged.
// The checksum in each record detects the damage instead. A batch that cannot be decoded still causes a fetch error,
// and no client can read past it. Such a batch counts as corrupted, and the acknowledged records from there to the end
// of the partition count as lost.
func (s *session) readBack(ctx context.Context) (*Verification, error) {
	// An interrupted run is still verified, but with a time limit. The limit can be shorter than the run, because
	// reading is faster than writing.
	if ctx.Err() != nil {
		most := max(s.cfg.DrainTimeout, time.Duration(s.load.clk.now())/4)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), most,
			fmt.Errorf("the run was interrupted, and reading back took longer than %v", most.Round(time.Second)))
		defer cancel()
	}
	partitions := make([]int32, len(s.lead))
	for i := range partitions {
		partitions[i] = int32(i)
	}
	a := newAuditor(s.load, s.topic == nil || s.topic.Made, partitions)
	total, begun, told, read := span(s.first, s.final), time.Now(), time.Now(), int64(0)
	take := func(records []*kgo.Record) {
		a.records(records)
		read += int64(len(records))
		if s.cfg.Progress != nil && time.Since(told) > time.Second {
			told = time.Now()
			s.cfg.Progress(Progress{Phase: "verify", Elapsed: time.Since(begun), Sent: total, Acked: read})
		}
	}
	broken := func(partition int32, offset int64) error {
		a.v.undecodable(partition, offset)
		return nil
	}
	if err := s.read(ctx, 0, 1, take, broken, kgo.DisableFetchCRCValidation()); err != nil {
		if errors.Is(err, kerr.OffsetOutOfRange) {
			err = fmt.Errorf("%w (if retention deleted the records, verify during the run with --verify-live)", err)
		}
		return nil, err
	}
	return a.finish(), nil
}
