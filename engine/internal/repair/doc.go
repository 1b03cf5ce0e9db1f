// Package repair finds damaged data on a node's disk and replaces it with copies from other replicas.
//
// Reads, the offloader, the scrub (scrub.go) and the recovery of the WAL report damage. Each group with reported damage
// has one job (repairer.go), which is retried until nothing is left to repair:
//
//	damage                             repair                                          meanwhile the replica
//	a batch in the partition's files   the batch is overwritten (entries.go)           runs
//	an entry in the WAL                a copy is appended (entries.go)                 runs, unless it is starting
//	an index, or a missing file        the files are rebuilt (rebuild.go)              runs, unless it is starting
//	the metadata's log or snapshot     entries or a snapshot are fetched (metadata.go) runs, unless it is starting
//
// A rebuild ends with a restart of the replica. The scrub reads the entries that exist at the start of its pass, and
// bypasses the page cache. It reads the WAL and unsorted segments in the order of their files. A pass that resumes
// after a restart reads the WAL replica by replica.
//
// An obsolete entry of which no good copy exists is removed from the log instead (obsolete.go), and is not listed as
// lost. A disk that refuses to read the only copy of an entry gets a minute to recover. A replica cannot start if every
// replica has lost an entry's header, its part of the index, the index's last checkpoint, or a marker or compacted
// piece in the WAL.
//
// The node saves the WAL's catalog every 5 s and when it stops. The WAL is lost if a record header after the catalog's
// position is damaged, if the end of the WAL or its file FORMAT is damaged or missing, or if the WAL and both copies of
// the catalog are damaged; see "Damage" in package wal.
//
// A copy comes from any node that has a replica, whether that replica leads, follows or is closed (servecopies.go,
// fetchcopies.go). Repair therefore needs no leader, and replicas that are all damaged in different places repair each
// other. Raft guarantees that two entries with the same index and term are identical. The method follows
// "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018).
//
// # Invariants
//
//   - A replica that starts with damaged entries in the WAL stays closed, so it neither votes nor acknowledges. It
//     opens when each such entry is restored, is proved never to have been committed, or is known to be committed and
//     to have no good copy anywhere.
//   - A damaged entry is dropped only with proof that it was never committed and never will be (answers.disprove).
//   - A copy is checked against everything that the node still knows about the damaged entry.
//   - Old files are deleted only after their replacement is complete and durable.
//   - A move that adds no replica deletes none before the leader's replica is read and repaired (checkup.go).
//   - Damage is called lost only after every other replica has answered.
//
// # Goroutines
//
// A Repairer owns three goroutines. One carries out the jobs, in turns of bounded size. One runs the scrub. One saves
// the WAL's catalog and the scrub's position, and looks for deleted files.
package repair
