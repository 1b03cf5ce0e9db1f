package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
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

// offence returns an Offence at an offset of the partition with the given index.
func (t *target) offence(index int32, offset int64) Offence {
	topic, partition := t.layout.Locate(index)
	if len(t.layout.Names) == 1 {
		topic = ""
	}
	return Offence{Topic: topic, Partition: partition, Offset: offset}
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

// clean reports whether every record was read back intact, in order and exactly once. At acks 1 and 0 the result can be
// false although no guarantee was violated.
func (v *Verification) clean() bool {
	return v != nil && v.Lost+v.Duplicated+v.Reordered+v.Corrupted+v.Aborted+v.Torn+v.Stale+v.Resurrected+
		v.WrongCRC+v.Retimed+v.Missed == 0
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

// undecodable counts a batch that could not be decoded when it was fetched from the given place.
func (v *Verification) undecodable(o Offence) {
	v.Undecodable++
	v.found(&v.Corrupted, "corrupted", o)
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

// verify checks every record of the run if verification is enabled.
func (s *session) verify(ctx context.Context) (*Verification, error) {
	if !s.cfg.Verify {
		return nil, nil
	}
	step := verifyStep{From: s.first, To: s.final, Unfinished: s.gone() && !s.cfg.piped() || s.pipeBusy}
	if s.cfg.VerifyLive {
		// At acks 1 and 0, the end offsets may have grown since the consumers last caught up.
		if s.behind == nil && !s.cfg.piped() && !s.gone() {
			s.behind = s.catchUp(ctx, s.final, false)
		}
		if s.behind != nil {
			return nil, fmt.Errorf("%w: %w", ErrIncomplete, s.behind)
		}
		ctx, step.Acked = context.WithoutCancel(ctx), s.outcome.Ends
	} else if ctx.Err() != nil {
		// An interrupted run is still verified, but with a time limit. The limit can be shorter than the run, because
		// reading is faster than writing.
		most := max(s.cfg.DrainTimeout, time.Duration(s.clk.now())/4)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), most,
			fmt.Errorf("the run was interrupted, and reading back took longer than %v", most.Round(time.Second)))
		defer cancel()
	}
	defer s.reportVerified(ctx)()
	v := &Verification{}
	err := s.relayLedgers(ctx)
	if err == nil {
		err = ask(ctx, s.crew, step, func(_ *member, found findings) {
			found.Counts.undecided, found.Counts.harms = found.Undecided, found.Harms
			v.add(&found.Counts)
		})
		v.findTorn()
		if v.undecided = nil; s.earlier.found != nil {
			v.add(s.earlier.found)
		}
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && err != nil:
		return nil, fmt.Errorf("%w: %w", ErrIncomplete, context.Cause(ctx))
	case err != nil || s.crew.failure() != nil:
		return nil, err
	}
	return v, s.checkConsumers(v)
}

// checkConsumers counts the records that the live consumers have missed. It returns ErrIncomplete if they have not
// reached the end offsets, unless the verification explains that.
func (s *session) checkConsumers(v *Verification) error {
	sum := &s.tally.sum
	switch {
	case s.cfg.Consumers == 0 || s.cfg.VerifyLive && s.cfg.Groups == 0 || s.cfg.Acks != AcksAll:
	case s.gone() && s.earlier.found != nil:
		v.Missed = s.earlier.found.Missed
	case s.gone():
	case s.unfinished != nil && v.clean() && s.backlog == nil:
		return fmt.Errorf("%w: %w", ErrIncomplete, s.unfinished)
	case s.unfinished != nil:
	case slices.ContainsFunc(s.facts, func(f topicFacts) bool { return f.Compacted || f.MayCompact }):
		v.Missed = s.passedOver // compaction may remove a record before a consumer reaches it
	default:
		stored := s.readable() + v.Unacked - v.Lost - v.Corrupted
		if s.cfg.Transactions && s.cfg.readsCommitted() { // a record can be both unacknowledged and undecided
			stored = v.Read - v.Duplicated - v.Aborted
		}
		v.Missed = max(0, s.cfg.readsEach()*stored-sum.Consumed-sum.Expired-s.earlier.unreadable)
	}
	return nil
}

// reportVerified reports the progress of reading back, until the returned function is called.
func (s *session) reportVerified(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for begun := time.Now(); s.cfg.Progress != nil && !s.cfg.VerifyLive && sleep.For(ctx, collectEvery); {
			p := Progress{Phase: "verify", Elapsed: time.Since(begun), Sent: span(s.first, s.final)}
			if ask(ctx, s.crew, countersStep{}, func(_ *member, c counters) { p.Acked += c.Verified }) == nil {
				s.cfg.Progress(p)
			}
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}

// verifyStep verifies the partitions that belong to a process, between two lists of offsets. The reply is of
// the type findings.
type verifyStep struct {
	From, To []int64
	Acked    []int64 // the end offsets according to the acknowledgements; set only for a live verification
	// Unfinished says that the live consumers could not wait for the last records, which are therefore not lost.
	Unfinished bool
}

// findings is a Verification in a form that an agent can send.
type findings struct {
	Counts    Verification
	Undecided map[transactionID]visibility
	Harms     []fault.Harm
}

func (v verifyStep) apply(ctx context.Context, l *load) (_ any, err error) {
	var found *Verification
	if l.pipe != nil {
		l.pipe.close()
		l.pipe.audit.unfinished = v.Unfinished
		found = l.pipe.audit.finish()
	} else if l.cfg.piped() {
		found = &Verification{}
	} else if l.cfg.VerifyLive {
		found, err = l.finishLive(ctx, v.To, v.Acked, v.Unfinished)
	} else {
		found, err = l.readBack(ctx, v.From, v.To)
	}
	if err != nil {
		return nil, err
	}
	return findings{*found, found.undecided, found.harms}, nil
}

// verifierOf returns the index of the process that verifies a partition.
func (l *load) verifierOf(index int32) int {
	if n, _ := l.directConsumers(); l.cfg.VerifyLive {
		return int(index) % n % l.part.Of
	}
	return int(index) % l.part.Of
}

// finishLive stops the live consumers and sums up their findings.
func (l *load) finishLive(ctx context.Context, final, acked []int64, unfinished bool) (_ *Verification, err error) {
	l.cons.close()
	// Unless a partition was truncated, the end offsets must cover every acknowledged record that the consumers read.
	// At acks=1 a record can become visible after the final offsets were listed, so list them again if necessary.
	if beyond(acked, final) > 0 {
		ctx, cancel := context.WithTimeout(ctx, visibleWaitMax)
		defer cancel()
		if final, err = l.topics.Ends(ctx); err != nil {
			return nil, fmt.Errorf("%w: failed to list the end offsets: %w", ErrIncomplete, err)
		}
	}
	v := &Verification{}
	for _, c := range l.cons.list {
		c.checkEnds(final, acked)
		c.audit.unfinished = unfinished
		v.add(c.audit.finish())
	}
	return v, nil
}

// readBack reads this process's partitions after the window, and checks each record.
//
// After a batch with a wrong CRC, a second client reads the rest of the partition without checking CRCs. The checksum
// in each record then shows which records are damaged. No client can read past a batch that cannot be decoded. Such a
// batch counts as corrupted, and the acknowledged records from there to the end of the partition count as lost.
func (l *load) readBack(ctx context.Context, from, to []int64) (*Verification, error) {
	to, err := l.sealEnds(ctx, to)
	if err == nil {
		from, err = l.skipCleaned(ctx, from)
	}
	if err != nil {
		return nil, err
	}
	var opts []kgo.Opt
	if l.cfg.Transactions {
		opts = append(opts, readCommitted)
	}
	indexes := every(l.part.Index, l.part.Of, len(from))
	a := newAuditor(l, indexes, from)
	r := reading{indexes: indexes, from: slices.Clone(from), to: to}
	r.take = func(index int32, records []*kgo.Record) {
		a.records(index, records)
		l.verified.Add(int64(len(records)))
	}
	var again []int32
	r.broken = func(index int32, offset int64, cause error) error {
		if !isWrongCRC(cause) {
			a.v.undecodable(l.offence(index, offset))
			return nil
		}
		a.v.found(&a.v.WrongCRC, "crc", l.offence(index, offset))
		again, r.from[index] = append(again, index), offset
		return nil
	}
	if err = l.read(ctx, r, opts...); err == nil && len(again) > 0 {
		r.indexes = again
		err = l.read(ctx, r, append(opts, kgo.DisableFetchCRCValidation())...)
	}
	if err != nil {
		if errors.Is(err, kerr.OffsetOutOfRange) {
			err = fmt.Errorf("%w (if retention deleted the records, verify during the run with --verify-live)", err)
		}
		return nil, err
	}
	return a.finish(), nil
}
