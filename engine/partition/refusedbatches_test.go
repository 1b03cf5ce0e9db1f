package partition

import (
	"errors"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// send is a batch that a test producer sends, with its expected result.
type send struct {
	s    shape
	want error
}

// sendAll stamps and commits each batch in turn, and calls Refused for rejected batches as the Kafka layer does.
func (l *fakeLog) sendAll(nowMS int64, all []send) {
	l.t.Helper()
	for i, x := range all {
		a := newAppend(l.t, x.s.encode())
		err := l.p.Stamp(l.term, nowMS, &a.Proposal)
		if !errors.Is(err, x.want) || err == nil && x.want != nil {
			l.t.Fatalf("step %d: %v, want %v", i, err, x.want)
		}
		if err != nil {
			l.p.Refused(a.Data, err)
			continue
		}
		l.stamped = append(l.stamped, &a.Proposal)
		l.commit(1)
	}
}

// TestFirstSequence checks that no batch overtakes sequence 0 in a partition that never held a record. Once the
// partition has held a record, even a deleted one, any sequence is allowed.
func TestFirstSequence(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.sendAll(1, []send{
		{idem(7, 0, 2, 1), ErrOutOfOrderSequence}, // its first batch was lost before reaching the partition
		{idem(8, 0, 0, 1), nil},                   // another producer writes in between
		{idem(7, 0, 4, 1), ErrOutOfOrderSequence}, // was in flight after the refused batch
		{idem(7, 0, 0, 2), nil},
		{idem(7, 0, 2, 1), nil},
		{idem(7, 0, 3, 2), nil},
	})
	if err := l.command(LogStartCommand(6)); err != nil {
		t.Fatal(err)
	}
	l.sendAll(1, []send{{idem(9, 0, 77, 1), nil}, {idem(10, 3, 5, 1), nil}})
}

// A producer continues its sequence in a recreated topic. It gets only retriable errors, and keeps its order.
func TestContinuedSequence(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.sendAll(1, []send{
		{idem(7, 0, 6, 1), replica.ErrOverloaded}, // sequence 5 was refused before the partition existed
		{idem(7, 0, 7, 1), replica.ErrOverloaded},
		{idem(7, 0, 5, 1), replica.ErrOverloaded},
		{idem(7, 0, 6, 1), replica.ErrOverloaded},
		{idem(7, 0, 5, 1), nil},
		{idem(7, 0, 6, 1), nil},
		{idem(7, 0, 7, 1), nil},
	})
}

// TestRefusedFirst refuses a producer's first batch, for various reasons, in a non-empty partition. No later batch may
// be accepted until the first is resent, whole or in parts.
func TestRefusedFirst(t *testing.T) {
	for why, later := range map[error]error{
		ErrBatchTooLarge:      ErrOutOfOrderSequence,
		ErrCorruptBatch:       ErrOutOfOrderSequence,
		replica.ErrNotLeader:  ErrOutOfOrderSequence,
		replica.ErrOverloaded: replica.ErrOverloaded,
		replica.ErrDiskFull:   replica.ErrDiskFull,
		ErrNotEnoughReplicas:  ErrNotEnoughReplicas,
	} {
		l := newFakeLog(t, Config{})
		l.lead()
		l.put(plain(1))
		l.p.Refused(idem(7, 0, 5, 2).encode(), why)
		if kept := l.p.refused.m[7].err != nil; kept != (later == why) {
			t.Errorf("%v is kept: %v", why, kept)
		}
		l.sendAll(1, []send{
			{idem(7, 0, 7, 1), later},
			{idem(7, 0, 8, 1), later},
			{idem(8, 0, 3, 1), nil}, // another producer
			{plain(2), nil},
			{idem(7, 0, 5, 1), nil}, // the first half
			{idem(7, 0, 7, 1), ErrOutOfOrderSequence},
			{idem(7, 0, 6, 1), nil}, // the second half
			{idem(7, 0, 7, 1), nil},
			{idem(7, 0, 8, 1), nil},
		})
		if n := l.p.refused.n.Load(); n != 0 {
			t.Errorf("%v: %d refusals remain although all batches were written", why, n)
		}
	}
}

// TestRefusedKnown checks that the later batches of a producer with state get the error of the refused batch, if that
// error is retriable.
func TestRefusedKnown(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.put(idem(7, 0, 0, 3))
	l.p.Refused(idem(7, 0, 3, 1).encode(), replica.ErrDiskFull)
	l.sendAll(1, []send{{idem(7, 0, 4, 1), replica.ErrDiskFull}, {idem(7, 0, 3, 1), nil}, {idem(7, 0, 4, 1), nil},
		{idem(7, 0, 9, 1), ErrOutOfOrderSequence}})
}

// TestRefusedRolledBack has a leader roll back a new producer's stamped batch and regain leadership before the next
// batch, which was already in flight, arrives.
func TestRefusedRolledBack(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.put(plain(1))
	first := newAppend(t, idem(7, 0, 0, 2).encode())
	if err := l.stamp(first); err != nil {
		t.Fatal(err)
	}
	l.p.Follow()
	l.stamped = nil
	l.p.Refused(first.Data, replica.ErrNotLeader)
	l.lead()
	l.sendAll(1, []send{{idem(7, 0, 2, 1), ErrOutOfOrderSequence}, {idem(7, 0, 0, 2), nil}, {idem(7, 0, 2, 1), nil}})
}

// TestRefusedForgotten checks every way to clear a refusal other than resending the batch.
func TestRefusedForgotten(t *testing.T) {
	for name, end := range map[string]func(l *fakeLog, late *[]send) (nowMS int64){
		"time":         func(*fakeLog, *[]send) int64 { return 5 + refusedHoldMS },
		"a newer life": func(_ *fakeLog, late *[]send) int64 { *late = []send{{idem(7, 1, 0, 1), nil}}; return 5 },
		"led by others": func(l *fakeLog, late *[]send) int64 {
			l.p.Follow()
			b := idem(7, 0, 3, 2).encode()
			stamp(b, l.p.Offsets().LogEnd, 1)
			l.apply(replica.Entry{Term: l.term, Data: b})
			l.lead()
			*late = []send{{idem(7, 0, 5, 1), nil}}
			return 5
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newFakeLog(t, Config{})
			l.lead()
			l.put(plain(1))
			l.p.Refused(idem(7, 0, 3, 1).encode(), ErrBatchTooLarge)
			l.sendAll(5, []send{{idem(7, 0, 5, 1), ErrOutOfOrderSequence}})
			l.sendAll(4+refusedHoldMS, []send{{idem(7, 0, 5, 1), ErrOutOfOrderSequence}})
			late := []send{{idem(7, 0, 5, 1), nil}}
			now := end(l, &late)
			l.sendAll(now, late)
			if n := l.p.refused.n.Load(); n != 0 || l.p.refused.m != nil {
				t.Errorf("%d are left", n)
			}
		})
	}
}

func TestRefusedMax(t *testing.T) {
	l := newFakeLog(t, Config{})
	forgot := 0
	for i := range 2 * refusedMax {
		if l.p.Refused(idem(ids.ProducerID(i), 0, 0, 1).encode(), replica.ErrDiskFull) {
			forgot++
		}
	}
	for _, b := range [][]byte{nil, make([]byte, 60), make([]byte, 100), plain(1).encode()} {
		// inputs without a producer
		l.p.Refused(b, ErrCorruptBatch)
	}
	if n := len(l.p.refused.m); n != refusedMax || forgot != refusedMax {
		t.Errorf("%d refusals are tracked, %d were evicted", n, forgot)
	}
}
