// Package record stores measurement results. It defines the schema of run.json, the layout of a result directory, the
// description of the machine, and the fingerprint that determines whether two results are comparable.
//
// It does not run, judge or plot measurements; package bench does.
//
// To write a result:
//
//  1. Call Create to create the directory. Its number is reserved atomically, so two writers never get the same number.
//  2. Call Capture and Probe to describe the machine before the first measurement.
//  3. Add files with Dir.Create. Each file can be created only once.
//  4. Call Dir.Seal, which validates the Run and writes run.json last. A directory without run.json is not a result,
//     and Dir.Abandon removes it.
//
// Invariants: a sealed directory is never changed, except that report.html may be regenerated from the other files.
// Every measured value has a declared unit. No file contains an absolute path, or a host name other than the addresses
// of clusters that the user compares. Readers reject unknown fields and other schema versions.
//
// Read next: schema.go for the schema, and bench/internal/machine/environment.go for the description of the machine.
package record
