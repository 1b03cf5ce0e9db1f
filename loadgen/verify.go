package loadgen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Offence is the place of one violation.
type Offence struct {
	Kind      string `json:"kind"` // lost, duplicated, reordered, corrupted, refused, misplaced, truncated
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // -1 for a lost record, and if a live consumer did not keep it
	Producer  uint32 `json:"producer"`
	Seq       uint64 `json:"seq"`
}

// offencesMax bounds the places kept per kind.
const offencesMax = 5

// Verification is what reading everything back showed.
type Verification struct {
	Read       int64 `json:"read"` // good records of this run; of a Read, of any load
	Lost       int64 `json:"lost"`
	Duplicated int64 `json:"duplicated"`
	Reordered  int64 `json:"reordered"`
	Corrupted  int64 `json:"corrupted"`
	// Refused records were read back although an answer had refused them.
	Refused int64 `json:"refused_present"`
	// Misplaced records were read at another offset than their acknowledgement named; one record in 512 is compared.
	Misplaced int64 `json:"misplaced"`
	// Undecodable partitions end in a batch that no client can decode (counted in Corrupted too, once); what follows it was not read
	// and, where acknowledged, counts as lost.
	Undecodable int64 `json:"undecodable"`
	// Foreign records lie between the run's first and last offset and were written by another
	// client; in a topic this run made itself, a record that no load generator wrote counts as
	// corrupted instead.
	Foreign int64 `json:"foreign"`
	// Unacked records were read back although their fate was unknown; that is allowed.
	Unacked int64 `json:"unacked_present"`
	// Unchecked records were acknowledged, and retention deleted them before the live consumer had read them. They
	// are neither lost nor verified.
	Unchecked int64 `json:"unchecked"`
	// Truncated records were read by a live consumer and then dropped from the end of their partition, as after the
	// election of a leader that lacked them. They are counted in Lost too.
	Truncated int64     `json:"truncated"`
	Offences  []Offence `json:"offences,omitempty"`

	kept map[string]int
}

// clean says that all was read back, once and as it was written; with acks=1 or 0 that it was not may be no violation.
func (v *Verification) clean() bool {
	return v != nil && v.Lost+v.Duplicated+v.Reordered+v.Corrupted == 0
}

// found counts an offence, and keeps the first places of its kind.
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

// undecodable books a batch that does not decode, at the offset that was asked for.
func (v *Verification) undecodable(partition int32, offset int64) {
	v.Undecodable++
	v.found(&v.Corrupted, "corrupted", Offence{Partition: partition, Offset: offset})
}

// add adds the findings of another auditor.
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

// verify checks every record of the run, if the configuration asks for it.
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
	if err == nil { // at acks 1 and 0 the final offsets may be later than the offsets that the load waited for
		err = l.cons.catchUp(ctx, s.final)
	}
	l.cons.close()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIncomplete, err)
	}
	v, named := &Verification{}, s.named()
	ends, err := s.endsAfterReading(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: list the end offsets: %w", ErrIncomplete, err)
	}
	for _, c := range l.cons.list {
		c.checkEnds(ends, named)
		v.add(c.audit.finish())
	}
	return v, nil
}

// endsAfterReading returns end offsets that cover the acknowledged records that the stopped consumers have read, unless
// a partition was truncated. At acks=1 such records may have become visible after the final offsets were listed.
func (s *session) endsAfterReading(ctx context.Context) ([]int64, error) {
	if s.hidden(s.final) == 0 {
		return s.final, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), showMax)
	defer cancel()
	return s.loaded.Ends(ctx)
}

// readBack reads this run's offsets after the window and judges each record.
//
// The client's own batch checksum stays off: a damaged batch must be counted by the records' checksums, not hidden behind a fetch
// error. A batch so damaged that it does not decode is a fetch error all the same: no client gets past it, so it counts as corrupted,
// its partition ends there and the acknowledged records from there on are lost.
func (s *session) readBack(ctx context.Context) (*Verification, error) {
	if ctx.Err() != nil { // the load was interrupted; what was sent is still judged, if that is soon done: reading is faster than writing
		most := max(s.cfg.DrainTimeout, time.Duration(s.load.clk.now())/4)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), most, fmt.Errorf("interrupted, and more to read back than %v allow", most.Round(time.Second)))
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
