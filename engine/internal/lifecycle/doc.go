// Package lifecycle holds what all parts of a node share about its life: whether the node is starting, serving,
// draining or failed (State), and the goroutines of its control loops (Loop). It knows none of the parts.
//
// # Invariants
//
//   - A failure is permanent, and the first error is the one that is kept.
//   - Loop.Close returns only after the loop's goroutine has ended.
//   - Signal.Notify never blocks, and a notification is never lost: the receiver wakes at least once after it.
package lifecycle
