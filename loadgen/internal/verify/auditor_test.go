package verify_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// producer is the only producer of a run with one partition. It implements verify.Producers.
type producer struct {
	*ledger
	sent uint64
}

type ledger = proof.Ledger

func (*producer) Writers(int) int                      { return 1 }
func (*producer) Seat(id int) int                      { return id }
func (*producer) Writer(_, seat int) int               { return seat }
func (*producer) Key(int, int) (string, int32)         { return "", 0 }
func (p *producer) Sent(int) uint64                    { return p.sent }
func (p *producer) Ledger(int, int32) *proof.Partition { return &p.Parts[0] }

// auditorOf returns an auditor of one partition, and a producer that has sent the given number of records.
func auditorOf(run verify.Run, sent int) (*verify.Auditor, *producer) {
	p := &producer{proof.NewLedger(1), uint64(sent)}
	for range sent {
		p.Next(0)
	}
	if run.Topics == nil {
		run.Topics = make([]verify.Topic, 1)
	}
	run.Topics[0].Made = true
	run.ID, run.Layout, run.Producers, run.Timestamps = 1, client.NewLayout([]string{"t"}, []int{1}), p, true
	return verify.NewAuditor(&run, []int32{0}, []int64{11}), p
}

// resultOf returns the result of a run at acks=all with the given findings.
func resultOf(v *verify.Result) *loadgen.Result {
	return &loadgen.Result{Detail: loadgen.Detail{Verification: (*loadgen.Verification)(v)}}
}

// stamped returns records with the sequences given, at the offsets from 11 on.
func stamped(seqs ...uint64) (records []*kgo.Record) {
	for i, seq := range seqs {
		value, h := make([]byte, proof.HeaderBytes), proof.Header{Run: 1, Seq: seq}
		h.Tag(1)
		h.Stamp(value, nil, proof.BodyCRC(value))
		records = append(records, &kgo.Record{Value: value, Offset: 11 + int64(i), Timestamp: time.UnixMilli(1)})
	}
	return records
}

// TestAnswersAreHeldToTheirWord: it is an offence to read a rejected record, a record at the wrong offset, or a record
// that was never sent. Reading a record whose fate is unknown is not. A live auditor sees the records before their
// acknowledgements.
func TestAnswersAreHeldToTheirWord(t *testing.T) {
	for _, live := range []bool{false, true} {
		a, ledger := auditorOf(verify.Run{Live: live, Idempotent: true}, 3)
		ledger.sent++ // a record to another partition
		records := stamped(0, 1, 2, 3, 1<<60)
		if live {
			a.Records(0, records)
		}
		for seq, f := range []proof.Fate{proof.Acked, proof.Failed, proof.Unknown} {
			ledger.Settle(0, uint64(seq), f)
		}
		ledger.Place(0, 0, 10, true)
		if !live {
			a.Records(0, records)
		}
		v := a.Finish(false)
		if v.Misplaced != 1 || v.Refused != 1 || v.Unacked != 1 || v.Corrupted != 2 || v.Read != 3 ||
			resultOf(v).Violation() == "" {
			t.Errorf("live %t: %+v", live, v)
		}
	}
}

// TestSkippedOffsetsExcuseOnlyWhatFitsThere reads some of ten acknowledged records, skips offsets, and reads more.
func TestSkippedOffsetsExcuseOnlyWhatFitsThere(t *testing.T) {
	for name, c := range map[string]struct {
		acks            loadgen.Acks
		before, after   []uint64
		skipped         int64
		lost, unchecked int64
	}{
		"in the middle":        {loadgen.AcksAll, []uint64{0, 1, 2}, []uint64{7, 8, 9}, 4, 0, 4},
		"at the start":         {loadgen.AcksAll, nil, []uint64{8, 9}, 8, 0, 8},
		"at the end":           {loadgen.AcksAll, []uint64{0, 1}, nil, 8, 0, 8},
		"a loss before":        {loadgen.AcksAll, []uint64{0, 2}, []uint64{7, 8, 9}, 100, 1, 4},
		"a loss after":         {loadgen.AcksAll, []uint64{0, 1, 2}, []uint64{7, 9}, 100, 1, 4},
		"more than fit":        {loadgen.AcksAll, []uint64{0, 1, 2}, []uint64{7, 8, 9}, 3, 1, 3},
		"a retry at acks 1":    {loadgen.AcksLeader, []uint64{0, 2}, []uint64{7, 8, 9}, 5, 0, 5},
		"too many for a retry": {loadgen.AcksLeader, []uint64{0, 2}, []uint64{7, 8, 9}, 4, 1, 4},
	} {
		a, ledger := auditorOf(verify.Run{Live: true, Idempotent: c.acks == loadgen.AcksAll}, 10)
		for seq := range uint64(10) {
			ledger.Settle(0, seq, proof.Acked)
		}
		a.Records(0, stamped(c.before...))
		a.Skip(0, c.skipped)
		a.Records(0, stamped(c.after...))
		if v := a.Finish(false); v.Lost != c.lost || v.Unchecked != c.unchecked {
			t.Errorf("%s: %d lost and %d unchecked, want %d and %d", name, v.Lost, v.Unchecked, c.lost, c.unchecked)
		}
	}
}

// If a topic might be compacted, a record that left a hole in the offsets is unchecked. Any other missing record is
// lost.
func TestHolesExcuseOnlyPossibleCompaction(t *testing.T) {
	for mayCompact, want := range map[bool]verify.Result{true: {Lost: 1, Compacted: 2}, false: {Lost: 3}} {
		a, ledger := auditorOf(verify.Run{Idempotent: true, Topics: []verify.Topic{{MayCompact: mayCompact}}}, 5)
		for seq := range uint64(5) {
			ledger.Settle(0, seq, proof.Acked)
		}
		records := stamped(0, 3)
		records[1].Offset += 2
		a.Records(0, records)
		v := a.Finish(false)
		said := resultOf(v).Incomplete()
		if v.Lost != want.Lost || v.Unchecked != want.Compacted || strings.Contains(said, "compacted") != mayCompact {
			t.Errorf("may compact %t: %+v, %q", mayCompact, v, said)
		}
	}
}
