package loadgen

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// Offence is the place of one violation.
type Offence struct {
	Kind      string `json:"kind"` // lost, duplicated, reordered, corrupted, refused, misplaced
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // -1 for a lost record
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
	Unchecked int64     `json:"unchecked"`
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
	if v.kept == nil {
		v.kept = map[string]int{}
	}
	if v.kept[kind] < offencesMax {
		v.kept[kind]++
		o.Kind = kind
		v.Offences = append(v.Offences, o)
	}
}

// undecodable books a batch that does not decode, at the offset that was asked for.
func (v *Verification) undecodable(partition int32, offset int64) {
	v.Undecodable++
	v.found(&v.Corrupted, "corrupted", Offence{Partition: partition, Offset: offset})
}

// auditor judges records against the producers' ledgers. One goroutine; per partition the records come in offset order.
type auditor struct {
	run     uint64
	made    bool // this run made the topic: what is not a load generator's is damaged
	ledgers []*proof.Ledger
	v       Verification
}

// record judges one record.
func (a *auditor) record(r *kgo.Record) {
	h, verdict := proof.Decode(r.Value, r.Key)
	v, o := &a.v, Offence{Partition: r.Partition, Offset: r.Offset, Producer: h.Producer, Seq: h.Seq}
	switch {
	case verdict == proof.Foreign && !a.made, verdict == proof.Intact && h.Run != a.run:
		v.Foreign++
		return
	case verdict != proof.Intact, int32(h.Partition) != r.Partition, int(h.Producer) >= len(a.ledgers):
		// Intact but in another partition than it was sent to is as wrong as a flipped bit.
		v.found(&v.Corrupted, "corrupted", o)
		return
	}
	p := &a.ledgers[h.Producer].Parts[h.Partition]
	sighting := p.See(h.Seq)
	if sighting == proof.Phantom {
		v.found(&v.Corrupted, "corrupted", o)
		return
	}
	v.Read++
	switch sighting {
	case proof.Duplicate:
		v.found(&v.Duplicated, "duplicated", o)
		return
	case proof.Reordered:
		v.found(&v.Reordered, "reordered", o)
	}
	switch fate := p.FateOf(h.Seq); { // at its first sighting a record is compared with what its answer said
	case fate == proof.Failed:
		v.found(&v.Refused, "refused", o)
	case fate != proof.Acked:
		v.Unacked++
	case p.Misplaced(h.Seq, r.Offset):
		v.found(&v.Misplaced, "misplaced", o)
	}
}

// finish counts what is missing.
func (a *auditor) finish() *Verification {
	for id, l := range a.ledgers {
		for part := range l.Parts {
			l.Parts[part].Lost(func(seq uint64) {
				a.v.found(&a.v.Lost, "lost", Offence{Partition: int32(part), Offset: -1, Producer: uint32(id), Seq: seq})
			})
		}
	}
	return &a.v
}

// verify reads this run's offsets back and judges each record.
//
// The client's own batch checksum stays off: a damaged batch must be counted by the records' checksums, not hidden behind a fetch
// error. A batch so damaged that it does not decode is a fetch error all the same: no client gets past it, so it counts as corrupted,
// its partition ends there and the acknowledged records from there on are lost.
func (s *session) verify(ctx context.Context) (*Verification, error) {
	if !s.cfg.Verify {
		return nil, nil
	}
	if ctx.Err() != nil { // the load was interrupted; what was sent is still judged, if that is soon done: reading is faster than writing
		most := max(s.cfg.DrainTimeout, time.Duration(s.load.clk.now())/4)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), most, fmt.Errorf("interrupted, and more to read back than %v allow", most.Round(time.Second)))
		defer cancel()
	}
	a := &auditor{run: s.load.run, made: s.topic == nil || s.topic.Made}
	for _, p := range s.load.producers {
		a.ledgers = append(a.ledgers, p.ledger)
	}
	total, begun, told, read := span(s.first, s.final), time.Now(), time.Now(), int64(0)
	take := func(records []*kgo.Record) {
		for _, r := range records {
			if !r.Attrs.IsControl() {
				a.record(r)
			}
		}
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
		return nil, err
	}
	return a.finish(), nil
}
