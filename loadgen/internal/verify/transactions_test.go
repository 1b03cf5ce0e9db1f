package verify_test

import (
	"bytes"
	"encoding/gob"
	"slices"
	"testing"

	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// The records 0 and 1 are committed, 2 and 3 are aborted, 4 and 5 have an unknown outcome, and 6 is committed.
func TestTransactionsAreAtomic(t *testing.T) {
	for name, c := range map[string]struct {
		read []uint64
		want string // the kind of the offence
	}{
		"unknown is absent":  {[]uint64{0, 1, 6}, ""},
		"unknown is present": {[]uint64{0, 1, 4, 5, 6}, ""},
		"lost":               {[]uint64{0, 1}, "lost"},
		"duplicated":         {[]uint64{0, 1, 1, 6}, "duplicated"},
		"reordered":          {[]uint64{1, 0, 6}, "reordered"},
		"aborted":            {[]uint64{0, 1, 3, 6}, "aborted"},
		"torn":               {[]uint64{0, 1, 4, 6}, "torn"},
	} {
		for _, live := range []bool{false, true} {
			a, ledger := auditorOf(verify.Run{Live: live, Idempotent: true}, 7)
			for seq := range uint64(7) {
				ledger.Settle(0, seq, proof.Acked)
			}
			ledger.Parts[0].Uncommitted = []proof.Span{{From: 2, To: 4, Transaction: 1, Aborted: true},
				{From: 4, To: 6, Transaction: 2}}
			a.Records(0, stamped(c.read...))
			checkOffence(t, name, a.Finish(false), c.want)
		}
	}
}

// A transaction is torn if one partition shows all of its records and another partition shows none.
func TestTornAcrossPartitions(t *testing.T) {
	sum := &verify.Result{}
	for _, read := range [][]uint64{{0}, nil} {
		a, ledger := auditorOf(verify.Run{Idempotent: true}, 1)
		ledger.Settle(0, 0, proof.Acked)
		ledger.Parts[0].Uncommitted = []proof.Span{{To: 1}}
		a.Records(0, stamped(read...))
		found := a.Finish(false)
		checkOffence(t, "one partition", found, "")
		sum.Add(found)
	}
	checkOffence(t, "both partitions", sum, "torn")
}

// checkOffence checks that a verification has found only offences of the given kind, and that they are a violation.
func checkOffence(t *testing.T, name string, found *verify.Result, kind string) {
	t.Helper()
	v := &verify.Result{}
	v.Add(found)
	v.FindTorn()
	violation := resultOf(v).Violation()
	if (violation == "") != (kind == "") || (len(v.Offences) == 0) != (kind == "") {
		t.Errorf("%s: want %q, got the violation %q: %+v", name, kind, violation, v)
	}
	for _, o := range v.Offences {
		if o.Kind != kind {
			t.Errorf("%s: want %q, got %+v", name, kind, o)
		}
	}
}

// The transactions with an unknown outcome and the harm by fault survive the way from an agent to the coordinator.
func TestPackedResultSurvivesGob(t *testing.T) {
	sum := &verify.Result{}
	for _, read := range [][]uint64{{0, 0}, nil} {
		a, ledger := auditorOf(verify.Run{Faults: 2, Blame: func(int64) (int, bool) { return 1, true }}, 1)
		ledger.Settle(0, 0, proof.Acked)
		ledger.Parts[0].Uncommitted = []proof.Span{{To: 1}}
		a.Records(0, stamped(read...))
		var wire bytes.Buffer
		var received verify.Packed
		if err := gob.NewEncoder(&wire).Encode(a.Finish(false).Pack()); err != nil {
			t.Fatal(err)
		}
		if err := gob.NewDecoder(&wire).Decode(&received); err != nil {
			t.Fatal(err)
		}
		sum.Add(received.Unpack())
	}
	sum.FindTorn()
	if sum.Torn != 1 || !slices.Equal(sum.Harms(), []fault.Harm{{}, {Duplicated: 1}}) {
		t.Errorf("got %+v, want 1 torn transaction and 1 duplicate of the second fault", sum)
	}
}
