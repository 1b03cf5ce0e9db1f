package replica

import "dyno/wal"

// mutantSaveAgain writes redundant copies of the hard state record (56 bytes each) until they add up to 3% of an
// entry's size.
func (r *Replica) mutantSaveAgain(bytes int, out *Output) {
	for left := bytes * 3 / 100; left > 0 && r.saved.Term != 0; left -= 56 {
		out.Records = append(out.Records, wal.Record{
			Stream: uint64(r.cfg.Group), Kind: wal.KindState, Term: r.saved.Term, Vote: r.saved.Vote,
			Index: r.saved.Commit,
		})
	}
}
