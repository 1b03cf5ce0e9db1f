package coordinator

import "maps"

// mutant selects deliberate bugs to inject, in order to show that the whole-node simulation detects them. Only tests
// can set a mutant; see mutants_on.go.
type mutant uint32

const (
	mutEarlyCommit    mutant = 1 << iota // an offset commit is acknowledged before it is in the log
	mutUnread                            // a new coordinator does not load the log
	mutZombies                           // offset commits from members of an old generation are accepted
	mutEarlyGrant                        // a member gets a partition before its previous owner has released it
	mutLeftOut                           // the last partition is not assigned to any member
	mutAbortedOffsets                    // the offsets of an aborted transaction are committed
	mutUnstable                          // an offset fetch does not wait for open transactions
)

func (m mutant) has(x mutant) bool { return m&x != 0 }

// leaveOut injects the mutLeftOut bug: it removes the last partition from every member's target assignment.
func (g *group) leaveOut() {
	given := partitionSet{}
	for _, m := range g.consumers {
		maps.Copy(given, m.target)
	}
	for _, m := range g.consumers {
		delete(m.target, given.list()[len(given)-1])
	}
}
