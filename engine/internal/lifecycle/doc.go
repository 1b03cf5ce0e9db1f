// Package lifecycle holds the run state that all parts of a node share. State says whether the node is starting,
// serving, draining or failed. Loop owns the goroutine of a control loop. The package depends on none of the parts.
//
// # Invariants
//
//   - A failure is permanent, and the first error is the one that is kept.
//   - Loop.Close returns only after the loop's goroutine has ended.
//   - Signal.Notify never blocks, and the receiver wakes at least once after each notification.
package lifecycle
