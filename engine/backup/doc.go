// Package backup copies the topics, consumer group offsets, ACLs and quotas of a Kafka cluster to a Place, which is a
// directory or an S3 bucket, and restores them from there into a dyno cluster.
//
// The package reaches a cluster only through the Kafka protocol. A backup never modifies the source cluster, and
// never deletes objects from a Place.
//
// The package is importable only because both the command and the simulation use it. Its names may change.
//
// # Layout of a Place
//
//	backups/<time>.json                        the manifest of a finished backup; written after its objects
//	backups/<time>.copy                        a copy of the manifest; written last
//	records/<topic>/<id>/<partition>/<name>    an object: record batches in their stored form, back to back
//
// Objects are immutable. An object's name encodes all of its metadata, including its checksum (see Object). A listing
// of names therefore describes the contents of a Place, and one backup cannot damage the objects that another backup
// relies on. A later backup reuses each object whose records are still in the cluster, and adds the new records. It
// reads each object before it reuses the object, and replaces a damaged object with the original bytes (repair.go). It
// replaces a damaged or unreadable manifest with its copy, and the other way round.
//
// An S3 request that stalls for a minute is tried once more, and an endpoint that has never answered fails after about
// 10 s.
//
// # Compaction and transactions
//
// A backup holds the batches that a consumer with read_committed sees, so its offsets may have gaps. Placeholders keep
// the offsets and timestamps of markers and aborted records (see partition.Placeholder). A manifest has format 3 if an
// object has placeholders, format 2 if there are only gaps, and otherwise format 1. A restore widens the batch after
// each gap, because a partition's batches must be consecutive, and fills a gap of more than two billion offsets with
// empty batches. backuppartition.go has the rules that keep a backup correct while compaction runs.
//
// The copy of a partition starts again if compaction has removed a copied record, and the copy has taken more than half
// of delete.retention.ms or has come from several brokers. The backup fails after four attempts.
//
// # Missing permissions
//
// Without Describe on the cluster, the warning names only the hidden topics and groups that the previous backup knew.
// Without Describe on __consumer_offsets, a backup can miss a new group whose coordinator fails over during the
// listing.
//
// # During a restore
//
// A topic with the config restore.source is not compacted, and ListOffsets returns the offset reached so far. If a tool
// copies that config to a new topic, the broker leaves it out.
//
// # Goroutines
//
// Backup, Verify and Restore start a few worker goroutines, each of which handles one partition or object at a time.
// Another goroutine reports progress. All three functions wait for their goroutines before they return.
//
// # Invariants
//
//   - Every object in a manifest was stored completely or checked before the manifest was written, and has the size
//     and SHA-256 that the manifest lists. The manifest has its own checksum.
//   - Group offsets are fetched before the partitions' end offsets, so no group offset is beyond the backed-up records.
//     A group offset is never part of an open or aborted transaction, because OffsetFetch returns no such offset.
//   - No object holds a producer's marker, or a record of an open or aborted transaction.
//   - If a backup holds a record that was deleted before the backup began, it also holds a later record of that key.
//   - A topic that is being restored is closed to clients until a majority of the replicas has acknowledged all of its
//     records (see restore.source in engine/metadata). An interrupted restore resumes from each partition's log end.
//
// Read next: backup.go, backuppartition.go and restore.go. The broker's side of a restore is in package
// engine/partition.
package backup
