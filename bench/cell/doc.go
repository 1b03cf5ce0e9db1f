// Package cell contains the code of the child processes that take measurements. A cell is one configuration of an
// experiment: a fixed amount of work on one log in a fresh directory. The package also defines the protocol that the
// parent process uses to start children, synchronize their start and receive their results.
//
// Package bench chooses the configurations, repeats the measurements and judges the results. Package cell depends only
// on dyno's wal and load generator, so that the module bench/peers can measure other logs and clusters with the same
// code.
//
// The parent writes one Request line to the child's stdin. The child prepares its files, sends "ready" and waits for
// "go". It then does the work, verifies the data by closing, reopening and reading the files, and sends "result" or
// "error". If stdin is closed, the child assumes that the parent has exited and cancels the work.
//
// Invariants: only the time between "go" and the last durable write is measured, so preparation and verification are
// excluded. A result is reported only after every record has been read back exactly once and unchanged.
//
// Goroutines: Serve starts a goroutine that reads the parent's commands. Each appender and each group committer also
// runs in its own goroutine. Every function waits for the goroutines that it starts, except that a log's group
// committers run until the log is closed.
//
// Read next: protocol.go, raw.go (plain write-and-sync loops, which serve as the baseline), appenders.go (the workload
// for all logs), load.go (the workload for clusters).
package cell
