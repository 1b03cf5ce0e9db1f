package loadgen

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/simtest"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

// auditorOf returns an auditor of one partition, and the ledger of a producer that has sent the given number of
// records.
func auditorOf(cfg Config, sent int) (*auditor, *proof.Ledger) {
	p := &producer{ledger: proof.NewLedger(1)}
	p.sent.Store(int64(sent))
	for range sent {
		p.ledger.Next(0)
	}
	cfg.Producers = 1
	l := &load{run: 1, part: part{0, 1}, producers: []*producer{p}, facts: []topicFacts{{Made: true}}}
	l.target = target{cfg: &cfg, layout: client.NewLayout([]string{"t"}, []int{1})}
	return newAuditor(l, []int32{0}, []int64{11}), p.ledger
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
		a, ledger := auditorOf(Config{VerifyLive: live}, 3)
		a.load.producers[0].sent.Add(1) // a record to another partition
		records := stamped(0, 1, 2, 3, 1<<60)
		if live {
			a.records(0, records)
		}
		for seq, f := range []proof.Fate{proof.Acked, proof.Failed, proof.Unknown} {
			ledger.Settle(0, uint64(seq), f)
		}
		ledger.Place(0, 0, 10, true)
		if !live {
			a.records(0, records)
		}
		v := a.finish()
		if v.Misplaced != 1 || v.Refused != 1 || v.Unacked != 1 || v.Corrupted != 2 || v.Read != 3 ||
			(&Result{Detail: Detail{Verification: v}}).Violation() == "" {
			t.Errorf("live %t: %+v", live, v)
		}
	}
}

// TestSkippedOffsetsExcuseOnlyWhatFitsThere reads some of ten acknowledged records, skips offsets, and reads more.
func TestSkippedOffsetsExcuseOnlyWhatFitsThere(t *testing.T) {
	for name, c := range map[string]struct {
		acks            Acks
		before, after   []uint64
		skipped         int64
		lost, unchecked int64
	}{
		"in the middle":        {AcksAll, []uint64{0, 1, 2}, []uint64{7, 8, 9}, 4, 0, 4},
		"at the start":         {AcksAll, nil, []uint64{8, 9}, 8, 0, 8},
		"at the end":           {AcksAll, []uint64{0, 1}, nil, 8, 0, 8},
		"a loss before":        {AcksAll, []uint64{0, 2}, []uint64{7, 8, 9}, 100, 1, 4},
		"a loss after":         {AcksAll, []uint64{0, 1, 2}, []uint64{7, 9}, 100, 1, 4},
		"more than fit":        {AcksAll, []uint64{0, 1, 2}, []uint64{7, 8, 9}, 3, 1, 3},
		"a retry at acks 1":    {AcksLeader, []uint64{0, 2}, []uint64{7, 8, 9}, 5, 0, 5},
		"too many for a retry": {AcksLeader, []uint64{0, 2}, []uint64{7, 8, 9}, 4, 1, 4},
	} {
		a, ledger := auditorOf(Config{VerifyLive: true, Acks: c.acks}, 10)
		for seq := range uint64(10) {
			ledger.Settle(0, seq, proof.Acked)
		}
		a.records(0, stamped(c.before...))
		a.skip(0, c.skipped)
		a.records(0, stamped(c.after...))
		if v := a.finish(); v.Lost != c.lost || v.Unchecked != c.unchecked {
			t.Errorf("%s: %d lost and %d unchecked, want %d and %d", name, v.Lost, v.Unchecked, c.lost, c.unchecked)
		}
	}
}

// TestLateRecordsAreNoLoss has the live consumer read ten records that were not visible when the final offsets were
// listed.
func TestLateRecordsAreNoLoss(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s := newSession(Config{Brokers: c.ListenAddrs(), Topic: "t", Records: 100, VerifyLive: true, ProbeDuration: -1})
		s.crew = newCrew(s, func() {})
		defer s.close()
		defer s.crew.close()
		for _, step := range []func(context.Context) error{s.open, s.preflight, s.prepare, s.startConsumers, s.drive} {
			if err := step(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.catchUp(t.Context(), []int64{100}, false); err != nil {
			t.Fatal(err)
		}
		s.final = []int64{90}
		if v, err := s.verify(t.Context()); err != nil || v.Read != 100 || v.Lost != 0 {
			t.Errorf("got %+v, %v", v, err)
		}
	})
}

// If a topic might be compacted, a record that left a hole in the offsets is unchecked. Any other missing record is
// lost.
func TestHolesExcuseOnlyPossibleCompaction(t *testing.T) {
	for mayCompact, want := range map[bool]Verification{true: {Lost: 1, Compacted: 2}, false: {Lost: 3}} {
		a, ledger := auditorOf(Config{}, 5)
		a.load.facts[0].MayCompact = mayCompact
		for seq := range uint64(5) {
			ledger.Settle(0, seq, proof.Acked)
		}
		records := stamped(0, 3)
		records[1].Offset += 2
		a.records(0, records)
		v := a.finish()
		said := (&Result{Detail: Detail{Verification: v}}).Incomplete()
		if v.Lost != want.Lost || v.Unchecked != want.Compacted || strings.Contains(said, "compacted") != mayCompact {
			t.Errorf("may compact %t: %+v, %q", mayCompact, v, said)
		}
	}
}

func TestRosterIsConsistent(t *testing.T) {
	for producers := 1; producers < 12; producers++ {
		for topics := 1; topics < 12; topics++ {
			r, writers := roster{producers: producers, topics: topics}, make([]int, topics)
			for id := range producers {
				first, n := r.topicsOf(id)
				for topic := first; topic < first+n; topic++ {
					writers[topic]++
					if got := r.writer(topic, r.seat(id)); got != id {
						t.Fatalf("%+v: producer %d writes to topic %d, but its seat belongs to %d", r, id, topic, got)
					}
				}
			}
			for topic, n := range writers {
				if n != r.writers(topic) {
					t.Fatalf("%+v: topic %d has %d writers, want %d", r, topic, n, r.writers(topic))
				}
			}
		}
	}
}
