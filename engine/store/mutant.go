package store

// mutant names guarantees that are switched off, to show that the tests detect it. Only builds with the tag mutants can
// set one.
type mutant uint32

const (
	mutNoRecheck      mutant = 1 << iota // a reader trusts a shared segment although its file was dropped meanwhile
	mutForgetUnopened                    // segments are freed although a log was not opened
	mutForgetMissing                     // segments are freed although the directory of a log is missing
	mutTrimIncomplete                    // a segment is trimmed although an index could not be read
	mutForgetFailed                      // the references of a checkpoint whose sync failed do not count
	mutForgetClosed                      // the references of a closed log do not count
	mutCollectInLog                      // Collect does not wait until a segment has left the WAL
	mutEarlyView                         // a view loses its files before the checkpoint that drops them is durable
	mutNoBound                           // dead space is freed only by a thorough Collect
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
