// Package datadir owns a node's data directory: its layout, its format version, and meta.json, which records the
// identity of the node. The package does not read the WAL, the partition files or the metadata snapshot.
//
// The caller formats a directory once, opens it at each start, and changes meta.json only through Dir.Update.
//
// # Invariants
//
//   - meta.json is written last when a directory is formatted, so an interrupted Format can be repeated.
//   - meta.json is replaced atomically, and Dir.Meta returns a change only after the change is durable.
//   - meta.json names the oldest format version that can express its content. An older dyno therefore refuses exactly
//     the directories that it would misread.
//   - A new WAL never replaces the WAL of a node that has run, even if meta.json is missing or old.
//   - The node id, the cluster id and the use of leases never change.
package datadir
