package multiraft

// mutant is a set of deliberate bugs. They are used to prove that the simulation in engine/enginetest or the
// performance gate detects such bugs. Only a build with the mutants tag can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutEarlyPromote mutant = 1 << iota // a learner is promoted before it has caught up

	// This mutant only adds latency. The performance gate's benchmark must detect it.
	mutLinger // the worker sleeps to collect more proposals into a batch
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
