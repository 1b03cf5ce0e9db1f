package verify

import "slices"

// notePassed remembers, for each fault, the last record that was read and belongs to the fault's period. It counts a
// duplicate for its fault.
func (a *Auditor) notePassed(p *partitionAudit, seat int, seq uint64, intended int64, duplicate bool) {
	n := a.run.Faults
	if n == 0 {
		return
	}
	i, known := a.run.Blame(intended)
	if !known {
		return
	}
	if duplicate {
		a.v.harm(i).Duplicated++
		return
	}
	if p.passed == nil {
		p.passed = make([]uint64, n*len(p.seen))
	}
	p.passed[seat*n+i] = max(p.passed[seat*n+i], seq)
}

// noteLost counts a lost record for the fault in whose period the next record was sent.
func (a *Auditor) noteLost(p *partitionAudit, seat int, seq uint64) {
	if p.passed == nil {
		return
	}
	n := a.run.Faults
	if i := slices.IndexFunc(p.passed[seat*n:][:n], func(last uint64) bool { return last > seq }); i >= 0 {
		a.v.harm(i).Lost++
	}
}
