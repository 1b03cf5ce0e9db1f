// Package metadata is the state machine of the cluster's metadata log, which Raft group 1 replicates. It holds the
// topics, the replicas of their partitions, the brokers, the configs and the id counters.
//
// It does not place replicas (engine/placement does), open or remove them (package engine does, notified by
// Config.OnChange), or elect leaders. It uses no clock and no random numbers: the proposer puts ids and times into the
// records, and everything else follows from earlier records. It knows no Kafka error codes; package engine maps its
// sentinel errors to them.
//
// The caller, in this order:
//
//  1. creates a State with New, calls Restore if a snapshot exists, and hands the State to the group manager as the
//     state machine of ids.MetadataGroup;
//  2. prepares a change with Prepare, proposes Pending.Proposal to the group and waits with Pending.Wait;
//  3. retries after an unknown outcome (lost leadership, timeout) with the same record and RequestID, so that the
//     record is applied only once;
//  4. reads through State.Image, which returns an immutable view that any goroutine may keep.
//
// Records are JSON, because they are rare and `dyno wal dump` can print them unchanged. The decoder rejects unknown
// fields, because replicas would diverge if one of them dropped a field.
//
// # Validation
//
// The static rules for a record (names, counts, addresses) are part of the record version, and are checked whenever a
// record is decoded. Config keys and values are checked against this build's key tables by Prepare and by the leader's
// Stamp. Conditions that depend on the cluster's state, such as whether a topic exists, are checked by Apply,
// identically on every replica. The proposer receives the result as the error of Pending.Wait. Apply therefore follows
// only a few rules, all part of the record version, and the key tables can grow from build to build without replicas
// diverging.
//
// # Invariants
//
//   - Two States that applied the same entries have byte-identical snapshots. This also holds if one State replayed the
//     whole log and the other restored a snapshot and replayed the rest.
//   - Group and replica ids increase and are never reused. Apply allocates the ids of new partitions in partition
//     order, then in replica order.
//   - An entry that cannot be decoded (unknown type, newer version, garbage) stops the group; it is never skipped. A
//     record enters the log only if every node of the cluster can read it; see level.go.
//   - A request is applied only once as long as its id is among the last RememberedMax. A later retry is treated as a
//     new request and validated against the current state.
//
// Read next: records.go (the record types), apply.go (their effects), image.go, and then the transcripts in testdata
// for complete examples.
package metadata
