// Package txn coordinates transactions. It gives each transactional id a producer id and an epoch, records which
// partitions a transaction writes to, decides its outcome, and has the markers written to those partitions.
//
// The package knows nothing about sockets, Raft or files. The node opens a Shard for each partition of the topic
// __transaction_state that it leads, and closes the Shard when the leadership ends. coordinator.PartitionOf maps a
// transactional id to its partition. Results are Kafka's error codes.
//
// # The life of a transaction
//
//	Empty or Complete --Join--> Ongoing --End, timeout or Init--> Prepare --all markers applied--> Complete
//
// The outcome is final once the Prepare record is committed. A new coordinator that loads such a record sends the
// markers again. Partitions recognize a repeated marker by its time; see package partition.
//
// With the old protocol, a producer keeps its epoch from one transaction to the next. With transaction version 2
// (KIP-890), each End raises the epoch, so a late request of one transaction cannot affect the next transaction.
//
// # Storage
//
// Each change appends the whole state of one transactional id as a record. The key is the id, and the value is the
// JSON form of State. The topic is compacted.
//
// # Invariants
//
//   - One mutex guards all ids of a shard. It is never held during I/O or a wait.
//   - A change takes effect in memory at once, and records enter the log in the order of the changes. No answer and no
//     marker is sent before the id's last record is committed. If an append fails, the shard stops.
//   - An answer that no new record confirms is sent only after the shard has confirmed its leadership. The exception is
//     a successful verification, whose time the partition checks itself.
//   - The times of a producer id never decrease, and each decision is later than the start of its transaction.
//   - No transaction starts before all markers of the previous transaction are applied.
//   - A transaction whose topics need several sites also waits for those sites; see Sites.
//   - Each goroutine ends before Close returns. There is one for timeouts, one for the expiry of ids, and one for each
//     transaction that is ending.
//
// Read next: initproducerid.go, addpartitions_describe.go, endtxn.go, writemarkers.go, timeouts_expiry.go, then
// shard.go.
package txn
