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
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
