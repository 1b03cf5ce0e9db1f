package partition

import (
	"errors"
	"fmt"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// request is a batch or a marker of producer 7, with its expected result and the last stable offset afterwards.
type request struct {
	data       []byte
	verifiedMS int64
	want       error
	stable     ids.Offset
}

func inTransaction(epoch int16, seq int32) []byte {
	return keyedBatch(7, epoch, seq, keyed{"k", "v", 1})
}

func marker(epoch int16, decidedMS int64) []byte {
	return Marker{Producer: 7, Epoch: epoch, DecidedMS: decidedMS}.Batch()
}

// errRepeated is the result that fakeLog gives to a request that succeeds without being stored.
var errRepeated = replica.ErrParked

func transactionCases() map[string][]request {
	return map[string][]request{
		"only the first batch needs verification": {
			{inTransaction(0, 0), 0, ErrUnverified, 0},
			{inTransaction(0, 0), 10, nil, 0},
			{inTransaction(0, 1), 0, nil, 0},
			{marker(0, 11), 0, nil, 3},
			{inTransaction(0, 1), 0, errRepeated, 3},
			{inTransaction(0, 2), 0, ErrUnverified, 3},
		},
		"the marker arrives between verification and append": {
			{marker(0, 11), 0, nil, 1},
			{inTransaction(0, 0), 10, ErrUnverified, 1},
			{inTransaction(0, 0), 11, nil, 1},
			{inTransaction(0, 1), 10, ErrUnverified, 1},
		},
		"a late marker does not end the next transaction": {
			{inTransaction(0, 0), 10, nil, 0},
			{marker(0, 11), 0, nil, 2},
			{inTransaction(0, 1), 12, nil, 2},
			{marker(0, 11), 0, errRepeated, 2},
			{marker(0, 13), 0, nil, 4},
		},
		"a marker fences the older epoch": {
			{inTransaction(0, 0), 10, nil, 0},
			{marker(1, 11), 0, nil, 2},
			{inTransaction(0, 0), 12, ErrProducerFenced, 2},
			{inTransaction(1, 1), 12, ErrOutOfOrderSequence, 2},
			{inTransaction(1, 0), 12, nil, 2},
			{marker(0, 13), 0, ErrProducerFenced, 2},
		},
		"nothing else joins an open transaction": {
			{inTransaction(0, 0), 10, nil, 0},
			{idem(7, 0, 1, 1).encode(), 0, ErrTransactionState, 0},
			{inTransaction(1, 0), 12, ErrTransactionState, 0},
		},
		"an operator's abort does not hide the coordinator's marker": {
			{inTransaction(0, 0), 10, nil, 0},
			{Marker{Producer: 7, CoordinatorEpoch: -1, DecidedMS: 1000}.Batch(), 0, nil, 2},
			{inTransaction(0, 1), 10, nil, 2},
			{marker(0, 11), 0, nil, 4},
		},
	}
}

// runTransactionCases returns the first unexpected result. If restart is true, each request goes to a partition that
// was restored from the previous partition's state.
func runTransactionCases(t testing.TB, restart bool) error {
	for name, list := range transactionCases() {
		l := newFakeLog(t, Config{})
		l.lead()
		for i, r := range list {
			if restart {
				old := l
				l = newFakeLog(t, Config{State: old.p.State()})
				for _, e := range old.entries {
					l.apply(e)
				}
				l.term = old.term
				l.lead()
			}
			_, err := l.submit(r.data, r.verifiedMS)
			if !errors.Is(err, r.want) || l.p.Offsets().LastStable != r.stable {
				return fmt.Errorf("%s, request %d: %w with %+v", name, i, err, l.p.Offsets())
			}
		}
	}
	return nil
}

func TestTransactions(t *testing.T) {
	if err := errors.Join(runTransactionCases(t, false), runTransactionCases(t, true)); err != nil {
		t.Fatal(err)
	}
}

func (l *fakeLog) mustSubmit(data []byte, verifiedMS int64) {
	l.t.Helper()
	if _, err := l.submit(data, verifiedMS); err != nil {
		l.t.Fatal(err)
	}
}

// A batch that arrives while its transaction's marker is in flight must not open a new transaction after that marker.
func TestBatchAfterPendingMarker(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.mustSubmit(inTransaction(0, 0), 10)
	ending := &Append{}
	ending.Data = marker(0, 11)
	ending.Bind()
	if err := l.stamp(ending); err != nil {
		t.Fatal(err)
	}
	if _, err := l.submit(inTransaction(0, 1), 10); !errors.Is(err, ErrUnverified) || l.p.Offsets().LastStable != 2 {
		t.Errorf("%v with %+v", err, l.p.Offsets())
	}
}

// Neither the limit on producers, nor their expiry, nor retention makes a partition forget an open transaction.
func TestOpenTransactionIsKept(t *testing.T) {
	l := newFakeLog(t, Config{ProducersMax: 1, ProducerExpiryMS: 100})
	l.lead()
	l.mustSubmit(inTransaction(0, 0), 10)
	l.put(idem(8, 0, 0, 1))
	l.put(idem(9, 0, 0, 1))
	if err := errors.Join(l.command(ClockCommand(1000)), l.command(ClockCommand(2000)),
		l.command(LogStartCommand(2))); err != nil {
		t.Fatal(err)
	}
	if list, o := l.p.Producers(), l.p.Offsets(); len(list) != 1 || list[0].OpenSince != 0 || o.LastStable != 2 {
		t.Fatalf("producers %+v with %+v", list, o)
	}
	l.mustSubmit(inTransaction(0, 1), 0)
	l.mustSubmit(marker(0, 11), 0)
	res, err := l.p.Read(ReadArgs{Offset: 2, MaxBytes: 1 << 20, Committed: true})
	if err != nil || len(res.Aborted) != 1 || res.Aborted[0] != (Aborted{7, 0, 4}) || res.LastStable != 5 {
		t.Errorf("%+v with %+v: %v", res.Aborted, res.Offsets, err)
	}
}

// With several sites, a transaction is open until readers can see its marker.
func TestMarkerMustBeVisible(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.mustSubmit(inTransaction(0, 0), 10)
	l.p.Show(2)
	l.mustSubmit(marker(0, 11), 0)
	hidden := l.p.Offsets()
	if l.p.Show(3); hidden.LastStable != 0 || hidden.HighWatermark != 1 || l.p.Offsets().LastStable != 2 {
		t.Errorf("%+v, and then %+v", hidden, l.p.Offsets())
	}
}

// A leader answers for the records that it has inherited, and a follower for all records that it has applied.
func TestShowsAllBefore(t *testing.T) {
	l := newFakeLog(t, Config{})
	l.lead()
	l.p.Show(l.p.Applied())
	for _, step := range []struct {
		name string
		do   func()
		want bool
	}{
		{"a leader hides its own record", func() { l.mustSubmit(inTransaction(0, 0), 10) }, true},
		{"the leader becomes a follower", l.p.Follow, false},
		{"the follower leads again", l.lead, false},
		{"the leader shows the record", func() { l.p.Show(l.p.Applied()) }, true},
		{"a follower hides nothing", l.p.Follow, true},
	} {
		step.do()
		if got := l.p.ShowsAllBefore(); got != step.want {
			t.Errorf("%s: got %v", step.name, got)
		}
	}
}

// The state stays small however many transactions are aborted, and a partition without transactions keeps the format
// that older versions read.
func TestStateSize(t *testing.T) {
	l := newFakeLog(t, Config{AbortedPerList: 100})
	l.lead()
	if l.put(idem(8, 0, 0, 1)); l.p.State()[0] != stateVersion || !l.p.Plain() {
		t.Error("a plain partition has the extended state")
	}
	const aborts = 5000
	for i := range int32(aborts) {
		l.mustSubmit(inTransaction(0, i), int64(i+1))
		l.mustSubmit(marker(0, int64(i+2)), 0)
		if list := l.p.AbortedList(); list != nil {
			l.mustSubmit(list, 0)
		}
	}
	if list, err := l.p.abortedIn(0, l.p.Offsets().HighWatermark); len(list) != aborts || len(l.p.State()) > 1500 {
		t.Errorf("%d aborted transactions are listed, and the state has %d bytes: %v", len(list), len(l.p.State()), err)
	}
}
