// Package process starts, monitors and stops the child processes of a measurement. A Job is one measurement that a
// child performs on request. A Cluster is a set of broker processes, which can be stopped together or one at a time. A
// Family is a user's shell command and all processes that the command started.
//
// Calls that address several children use one goroutine for each child and wait for them.
//
// The package must not depend on engine, because bench/peers imports it and uses another version of Raft.
package process
