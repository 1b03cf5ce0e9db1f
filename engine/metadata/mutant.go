package metadata

// mutant is a set of deliberate bugs, used to verify that the whole-node simulation detects them. Only tests can enable
// such a bug; see mutants_on.go.
type mutant uint32

const (
	mutForgetLevel mutant = 1 << iota // snapshots lack the cluster feature level
	mutRemoveFull                     // a node is removed although it holds replicas
	mutFirstMove                      // only the first move of a Reassign record is applied
	mutRestoreOpen                    // a topic that is being restored serves all clients
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
