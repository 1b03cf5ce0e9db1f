// Package reconcile keeps the replicas of a node in line with the metadata. It opens the replicas that the metadata
// places on the node, deletes all other replicas, and applies changed settings (reconciler.go). A round visits only
// the changed topics (changedtopics.go). A new replica can first copy its records from a backup (frombackup.go).
// Package hosting implements the replicas themselves.
//
// # Invariants
//
//   - Start returns only after each single-replica partition has replayed its log, so a node serves every record that
//     it has acknowledged.
//   - Old replicas are deleted before new ones are opened, because a new topic may have the name of a deleted topic.
//   - A failure in one topic does not affect other topics, and reconciliation is retried until it succeeds.
//   - A forced recovery never deletes a replica, even if it is damaged or partly copied, because it may be the only
//     copy.
//   - No move deletes a replica that has found a conflict with its leader (conflicts.go).
//
// The metadata says which nodes should replicate a partition. The group's own log says which nodes actually replicate
// it. That membership is stored with the partition's checkpoint and is sent with its snapshot. If the metadata held the
// actual membership, every replica would need up-to-date metadata at every moment.
//
// # Goroutines
//
// One goroutine runs the rounds. A round deletes replicas on up to removalsMax goroutines, and waits for them. Each
// copy from a backup adds one goroutine, plus one for its read in progress.
package reconcile
