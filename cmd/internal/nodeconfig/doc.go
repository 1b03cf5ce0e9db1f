// Package nodeconfig reads and writes node.yaml, the configuration file of a node, and converts it to an engine.Config.
// It does not open a node, and it does not apply defaults: an omitted key becomes the zero value, for which the engine
// uses its default.
//
// The keys of node.yaml are defined only by the struct tags of File. The `doc` tags supply the descriptions in `dyno
// serve --help` and in docs/node.md.
//
// # Invariants
//
//   - Read returns the same File that Write stored, even if a string looks like a number or a YAML keyword.
//   - Write replaces the file atomically, because a truncated file would prevent the node from restarting.
//   - Every error about a configuration has the code exitcode.Usage. Read reports the line and column of a mistake.
//
// The package starts no goroutines.
package nodeconfig
