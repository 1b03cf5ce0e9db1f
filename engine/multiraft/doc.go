// Package multiraft runs all Raft groups of one node. It owns all consensus goroutines, schedules the replicas on them,
// and combines the replicas' output into one append to the shared log and one batch of messages per peer.
//
// It does not decide which groups exist (package metadata), what their entries mean (replica.StateMachine), or how
// bytes reach a disk (package wal) or another node (package transport).
//
// The caller opens the log, calls New, and calls Open for each group in the metadata. To shut down, it calls Close and
// then closes the transport and the log. If the Failed channel is closed, the log has failed and the process must exit.
//
// # Goroutines
//
//   - W workers. A group is permanently assigned to worker (id mod W). Only that worker accesses the group's replica
//     and state machine, and only that worker writes to the group's view of the log. A worker sleeps until something
//     arrives in its mailbox, and then processes the whole mailbox in one pass. The code calls such a pass a drain.
//     Another goroutine may run a drain for an idle worker; see borrow.go. Workers poll only in an experiment
//     (Config.Poll).
//   - One ticker. It sleeps without a timer while no group needs ticks and there are no other nodes. A single-member
//     group with a leader needs no ticks. Neither does a quiet group, which is an idle group that has stopped its
//     heartbeats. One node monitor watches the other nodes on behalf of all groups.
//   - One goroutine for each snapshot that is being installed, at most one per group.
//   - For each worker, at most two goroutines that read the disk for peers that are catching up, one that waits for
//     their rate limit (readahead.go), and one that waits until old entries may be appended (backlog.go).
//
// There is no batching timer. Proposals that arrive while a worker or the disk is busy form the next batch, so batches
// grow with the load. A single record waits only on a limited disk, where the log spaces its commits by up to 16 ms, or
// by up to 250 ms while reclaiming is behind (see package iosched). A design that flushes on a timer or at N entries is
// better only if one partition has more than N concurrent writers (see results/20261128.02-batching-part).
//
// # Invariants
//
//   - A worker submits one append per iteration of its loop, regardless of the number of groups. The appends of one
//     worker complete in submission order.
//   - A response that depends on an append is sent only after the log has reported that append durable. This applies to
//     proposals, votes and acknowledgements to peers.
//   - A worker does not wait for a slow log, so an overload causes no election; see logqueue.go.
//   - Group.Read is used only for applied entries, so the entries that it returns are never replaced.
//   - A failed append is fatal: all groups stop, all waiters get an error, and nothing is retried.
//
// # Membership
//
// A group starts with Spec.Members, which the caller takes from the metadata on every Open. Membership changes are
// entries in the group's log, and Group.Members returns the resulting membership. Once the log has been truncated, the
// caller must store that membership with the state machine's state and pass it to Open as Spec.Conf.
//
// # Full disk
//
// When Log.Full reports that no further segment can be created, new and queued proposals fail with ErrDiskFull. Entries
// from peers are dropped as if the network had lost them. Package internal/diskreserve decides on the exceptions: the
// metadata group, groups with Spec.Essential or Spec.FreesSpace, and a small allowance for other groups. Without these
// exceptions a node with a full disk could not start in a cluster, and no topic could be deleted to free space.
//
// Every append is allowed to use the log's reserved space. So there is still space for entries that Raft has already
// accepted, for votes, for a new leader's first entry and for deletions. Reads keep working. If the reserved space runs
// out, the log fails. To prevent that, a worker checks Log.Full at the start of each pass over its mailbox and accepts
// at most DrainBytesMax in that pass. When the disk becomes full, the data in flight is therefore at most DrainBytesMax
// plus the log's own queue.
//
// Read next: worker.go for the worker's loop, group.go for the API, grouplog.go for reading entries, directory.go for
// the lookup on the produce path, flowcontrol.go for the send windows, and snapshotinstall.go for snapshots.
package multiraft
