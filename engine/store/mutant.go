package store

// mutant is a set of deliberate bugs, used to verify that the tests detect them. Only builds with the mutants tag can
// enable one.
type mutant uint32

const (
	mutNoRecheck       mutant = 1 << iota // reads of shared segments do not recheck that the file exists
	mutForgetUnopened                     // Collect frees segments that an unopened log may use
	mutForgetMissing                      // Collect frees segments although a log's directory is missing
	mutTrimIncomplete                     // a segment is trimmed although an index could not be read
	mutForgetFailed                       // the references of a checkpoint whose sync failed are ignored
	mutForgetClosed                       // the references of a closed log are ignored
	mutCollectInLog                       // Collect does not wait until the WAL has released a segment
	mutEarlyView                          // files are dropped from the view before the checkpoint is durable
	mutNoBound                            // only Collect(true) frees the space of deleted batches
	mutAnyCopy                            // Repair accepts any data as the copy of a batch
	mutRepairNoSync                       // Repair does not sync the data file
	mutReplaceUnmarked                    // Replace swaps the files without its markers
	mutHollowNoSync                       // Hollow frees batches before its new index is durable
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
