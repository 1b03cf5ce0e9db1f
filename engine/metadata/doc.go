// Package metadata is the state machine of the cluster's metadata log, which Raft group 1 replicates. It holds the
// topics, the replicas of their partitions, the brokers, the configs, the users, ACLs and quotas, and the id counters.
//
// The package does not place replicas; package placement does that. It does not open or remove replicas; package engine
// does that when Config.OnChange notifies it. It does not elect leaders either. It uses no clock and no random numbers:
// the proposer puts ids and times into the records, and everything else is derived from earlier records. It knows no
// Kafka error codes, so package engine maps the sentinel errors to these codes.
//
// The caller takes these steps, in order:
//
//  1. Create a State with New, and call Restore if a snapshot exists. Hand the State to the group manager as the state
//     machine of ids.MetadataGroup.
//  2. Prepare a change with Prepare, propose Pending.Proposal to the group, and wait with Pending.Wait.
//  3. If the outcome is unknown (lost leadership, timeout), retry with the same record and RequestID, so that the
//     record is applied only once.
//  4. Read the state through State.Image, which returns an immutable view that any goroutine may keep.
//
// Records are JSON, because they are rare and `dyno wal dump` can print them unchanged. The decoder rejects unknown
// fields, because replicas would diverge if one of them dropped a field.
//
// # Validation
//
// The static rules for a record (names, counts, addresses) are part of the record version, and are checked whenever a
// record is decoded. Config keys and values are checked against this build's key tables by Prepare and by the leader's
// Stamp. Conditions that depend on the cluster's state, such as whether a topic exists, are checked by Apply,
// identically on every replica. The proposer receives the result as the error of Pending.Wait. Apply thus follows only
// a few rules, and all of them are part of the record version. The key tables can therefore grow from build to build
// without making replicas diverge.
//
// # Invariants
//
//   - Two States that applied the same entries have byte-identical snapshots. This also holds if one State replayed the
//     whole log and the other restored a snapshot and replayed the rest.
//   - Group and replica ids increase and are never reused. Apply allocates the ids of new partitions in partition
//     order, then in replica order.
//   - An entry that cannot be decoded (unknown type, newer version, garbage) stops the group; it is never skipped. A
//     record enters the log only if every node of the cluster can read it; see featurelevel.go.
//   - A retried request is not applied again while its id is among the last RememberedMax request ids. A later retry is
//     treated as a new request and validated against the current state.
//
// Read next: records.go (the record types), apply.go (their effects), image.go, and then the transcripts in testdata
// for complete examples.
package metadata
