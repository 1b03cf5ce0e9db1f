package store

// mutant is a set of deliberate bugs, used to verify that the tests detect them. Only builds with the mutants tag can
// enable one.
type mutant uint32

const (
	mutNoRecheck      mutant = 1 << iota // a reader does not check that its file still exists after a shared read
	mutForgetUnopened                    // segments are freed although a log was not opened
	mutForgetMissing                     // segments are freed although the directory of a log is missing
	mutTrimIncomplete                    // a segment is trimmed although an index could not be read
	mutForgetFailed                      // the references of a checkpoint whose sync failed are ignored
	mutForgetClosed                      // the references of a closed log are ignored
	mutCollectInLog                      // Collect does not wait until the WAL has released a segment
	mutEarlyView                         // a view loses its files before the checkpoint that drops them is durable
	mutNoBound                           // deleted batches are freed only by a thorough Collect
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
