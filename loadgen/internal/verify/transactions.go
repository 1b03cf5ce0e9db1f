package verify

import (
	"cmp"
	"maps"
	"slices"

	"dyno/loadgen/internal/proof"
)

// transactionID identifies a transaction within a run.
type transactionID struct {
	Producer uint32
	Number   uint64
}

// visibility counts the records of a transaction with an unknown outcome that were read, and that were missing.
type visibility struct{ Present, Absent int64 }

// noteUndecided adds to the counts of a transaction with an unknown outcome.
func (v *Result) noteUndecided(id transactionID, more visibility) {
	if v.undecided == nil {
		v.undecided = map[transactionID]visibility{}
	}
	sum := v.undecided[id]
	v.undecided[id] = visibility{sum.Present + more.Present, sum.Absent + more.Absent}
}

// checkUncommitted finds the records that were read although their transactions are not known to be committed. The
// last argument names their partition and producer.
func (v *Result) checkUncommitted(ledger *proof.Partition, seen *proof.Sightings, o Offence) {
	for _, span := range ledger.Uncommitted {
		for o.Seq = span.From; o.Seq < span.To; o.Seq++ {
			switch {
			case !seen.Has(o.Seq):
			case span.Aborted:
				v.found(&v.Aborted, "aborted", o)
			default:
				v.noteUndecided(transactionID{o.Producer, span.Transaction}, visibility{Present: 1})
			}
		}
	}
}

// FindTorn counts the transactions that are only partly visible. A transaction spans partitions, so v must hold the
// findings of all partitions. FindTorn then forgets the transactions, so that it counts each of them only once.
func (v *Result) FindTorn() {
	for _, id := range slices.SortedFunc(maps.Keys(v.undecided), func(a, b transactionID) int {
		return cmp.Or(cmp.Compare(a.Producer, b.Producer), cmp.Compare(a.Number, b.Number))
	}) {
		if n := v.undecided[id]; n.Present > 0 && n.Absent > 0 {
			v.found(&v.Torn, "torn", Offence{Partition: -1, Offset: -1, Producer: id.Producer, Seq: id.Number})
		}
	}
	v.undecided = nil
}
