package metadata

// mutant names guarantees that are switched off, to show that the simulation of whole nodes notices.
// Nothing outside tests can set one: see mutants_on.go.
type mutant uint32

const (
	mutForgetLevel mutant = 1 << iota // snapshots lack the cluster's level
	mutRemoveFull                     // a node is removed with all that it holds
	mutFirstMove                      // of the moves of one record only the first is made
	mutRestoreOpen                    // a topic that is being restored serves all clients
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
