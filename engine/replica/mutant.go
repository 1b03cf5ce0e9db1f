package replica

// mutant is a bit set of deliberate bugs. Enabling such a bug tests whether the simulation in engine/enginetest or the
// performance gate detects it. Only a build with the mutants tag can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutEarlyAck        mutant = 1 << iota // WaitCommit succeeds as soon as the leader alone has stored the entry
	mutNoVote                             // the vote is not persisted
	mutIndexOnly                          // waiters stay queued after the term of their entry has ended
	mutReuseRead                          // all ReadIndex attempts use the same context
	mutEarlyLead                          // Lead is called before the term's first entry is applied
	mutSnapHigh                           // a snapshot's index is one too high
	mutLearnerVotes                       // a new learner is added as a voter
	mutQuietLag                           // a group stops its heartbeats while a member lacks entries
	mutCopiesSent                         // an entry counts as durable on a peer as soon as it is sent
	mutFewCopies                          // Proposal.Copies is ignored
	mutOneSite                            // committed entries are visible regardless of Sites.Min
	mutNoRemovalNotice                    // a removed member does not report that its removal is committed
	mutLongLease                          // a lease lasts longer than the voters' promises not to vote
	mutLeaseKept                          // a leader keeps its lease during a leadership transfer
	mutVoteInLease                        // voters vote although they promised not to
	mutKeepSuffix                         // the disk keeps entries that conflict with the leader's log

	// These deliberate bugs only waste resources. The performance gate must detect them with deterministic counters.
	mutOneByOne  // each proposal gets its own message
	mutMoreState // redundant hard state records add 3% to the bytes written per entry
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
