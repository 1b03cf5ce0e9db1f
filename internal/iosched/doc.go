// Package iosched schedules the disk I/O of one node. It does no I/O itself: a caller asks for its turn before each
// operation. vfs.Scheduled does that for every call of a file.
//
// # Admission
//
// An operation costs its bytes, or a fixed price if it is small. All operations are charged to one token bucket, which
// fills at 97 % of the disk's limit and holds 3 ms of it. The classes differ in when they are admitted:
//
//   - Commits and metadata are admitted at once.
//   - The fair classes wait for tokens, and share them equally. They do not wait if nothing was committed for half a
//     second, because no latency needs protection then.
//   - The idle classes get tokens only if no fair class has just had to wait, whether for tokens or for a commit.
//   - Checkpoints are a fair class, but on a disk with a known limit they use only their guaranteed share until they
//     are well behind. Their syncs delay commits more than their bytes suggest.
//
// Each waiting class also has a guaranteed share of the limit, for which it needs no tokens, so an overload starves no
// class (class.go). Classes that are behind get up to half of the disk together (see Scheduler.SetBehind). Reclaiming
// and checkpoints are behind during a long erasure, or if the WAL, the dead space or the segments to merge keep
// growing. Compaction gets up to twice the limit if superseded and uncleaned records exceed the live records or
// threaten to fill the disk.
//
// Callers divide their I/O into pieces of 2 ms, or of the disk's latency (see Scheduler.Piece). That bounds the work
// that a commit finds in front of it. Reads into the page cache run ahead by at most eight pieces (see
// Scheduler.WaitLoad).
//
// While a commit is overdue, only the guaranteed shares are admitted. On a disk with a known limit, other work also
// waits for the end of a commit whose transfer takes longer than its latency, and pauses after a commit that has found
// a queue in front of it.
//
// If commits take most of a known limit, idle work stops. The WAL then spaces its commits, as it does while a fair
// class has to wait (see Scheduler.Spacing), because each commit also writes a partial page or sector. A commit
// waits for up to 16 ms, or up to 250 ms while the class Reclaim is behind. The WAL also limits its frames (see
// Scheduler.FrameBytes). With these limits, up to seven overloaded partitions fill the WAL's queue with only 200 ms of
// work. More partitions, or a leader with a faster disk, can fill the queue with half a segment.
//
// # Learning the limit
//
// A disk shows its limit only by delaying requests. The scheduler times commits and idle work, and judges each window
// of 100 ms. The type state in limit.go shows the transitions.
//
//   - Searching: if work has waited for tokens and nothing has stalled, the rate rises. If two windows in a row have
//     stalls while the bucket is in use, the rate is cut to what the disk has delivered in those windows. So few
//     windows are an imprecise measure, so the limit is known only after a second cut at a similar rate, or after a
//     long stall.
//   - Holding: the rate stays at the limit. That time grows from 0.3 s to 20 s while the probes keep ending at the same
//     rate, so a real limit is rarely exceeded and a false alarm is soon forgotten.
//   - Probing: the rate rises in growing steps while work other than sorting and zeros waits. If that work reads, the
//     price of reads falls instead, because some disks limit reads and writes separately. If a higher rate yields only
//     the limit, that counts as a stall too.
//   - Doubting: a single cut below the limit counts as a hiccup. It lowers the rate, but not the limit.
//
// A limit expires 90 s after the last cut, or after 2 s if commits exceed it and leave the disk idle for much of the
// time.
//
// A stated limit is the starting point and the ceiling of this process. A value that is too high is cut like any other
// rate, and a value that is three times too low is ignored once the disk has disproved it.
//
// # Other users of the disk
//
// Another program can stall the disk however little the node does, and every such stall would lower the limit further.
// Pauses of the machine have the same effect. The scheduler suspects such a cause in three cases:
//
//   - For two seconds, it holds work back at a twelfth of the disk's best rate.
//   - For two seconds, stalls last at a third of that rate or of 32 MB/s.
//   - For ten seconds, 15 % of the windows have stalls and a fair class waits, while commits without a backlog
//     take more than half of the limit. This case needs no best rate, which a restarted node does not know.
//
// The scheduler then makes a trial (neighbor.go): the fair classes get guaranteed shares of twice the delivered rate,
// and pieces and frames are larger. The trial continues for up to 20 s while the disk delivers half as much again, and
// not at the cost of the commits. If a trial fails within two seconds, the limit is real, and the next trial waits for
// 20 s to 5 minutes. A trial that runs out of work has not failed: a catch-up often has to wait for the other node.
//
// # Evidence
//
// Each rule has a test that fails without it. ARCHITECTURE.md, "What can delay a record", has the figures of the main
// rules. A new rule must improve a figure of the simulation (see CONTRIBUTING.md) or of a real disk by a tenth.
//
// All methods are safe for concurrent use. A nil Scheduler admits everything at once.
package iosched
