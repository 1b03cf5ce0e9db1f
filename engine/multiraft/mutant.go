package multiraft

// mutant is a bit set of deliberate bugs. Enabling such a bug tests whether the simulation in engine/enginetest or the
// performance gate detects it. Only a build with the mutants tag can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutEarlyPromote mutant = 1 << iota // a learner is promoted before it has caught up

	// This deliberate bug only adds latency. The performance gate's benchmark must detect it.
	mutLinger // the worker sleeps to collect more proposals into a batch
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
