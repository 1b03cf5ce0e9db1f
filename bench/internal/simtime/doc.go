// Package simtime is the latency check of the gate. It runs the nodes of two commits on a simulated clock, with a model
// of the disk and the network. It compares the latencies that their clients see, and the work that the nodes do. Code
// takes no simulated time, so other load on the machine cannot change the verdict. Its figures are not dyno's speed.
//
//	source.go           copies the program in the directory probe, and its models, into both commits, so that both
//	                    run the same workloads
//	build.go            builds that program
//	process.go          runs one workload with one seed, and stops a probe that spins or hangs
//	cache.go            keeps the outcomes of each built probe
//	changes.go          finds the functions of the broker that a commit has changed
//	blocks.go           finds the changed blocks, and names those that no workload has run
//	check.go            orders and runs the workloads, and states the verdict
//	workload.go         adds seeds until each metric of a workload is decided
//	judge_metric.go     decides one metric
//	judge_waits.go      decides whether a goroutine can newly wait for something
//	causes.go           names the causes of a regression
//	waivers.go          accepts the costs that a commit declares
//
// Check runs the probes from goroutines that have ended when it returns. docs/gate-latency.md is the user's guide.
//
// # The model
//
// Each time varies by 10 %. The report shows the lowest latency that the model allows beside each mean.
//
//   - A read or a write takes 0.1 ms, and all of them share a queue of 250 MB/s. Discarding 1 MB holds that queue for
//     1 ms. The page cache holds 32 MiB, and reads ahead in steps of 128 KiB.
//   - A sync writes the dirty pages and the journal. It then waits for a flush of 1 ms, which the waiting syncs share.
//   - A round trip takes 0.5 ms, and each machine sends and receives 125 MB/s. A lone packet passes the backlog of
//     other connections. A writer blocks when 256 KiB are unread, or more on a long link.
//   - Each node starts the workers for 8 cores, and has WAL segments of at most 4 MiB.
//   - The franz-go clients neither linger nor compress, and retry after 2 ms, so that their timers hide nothing.
//
// Both commits run the workloads of the dyno binary that the user started, or those of the base if the base is too old
// for them. A base that cannot run a scenario makes the check UNMEASURABLE. Any other workload that the base cannot
// run is only named in the verdict, and so are the waits and the classes of I/O that the base cannot report.
//
// # What is counted
//
// Frequent operations have a mean, p50, p99, maximum and rate. Rare operations have only some of these statistics.
// Statements come from Go's coverage counters, and a forced garbage collection counts as a million statements.
// Libraries count too, so the counts include the clients' share of TLS and of the standard library, except for the
// arithmetic of TLS handshakes. The I/O of each class is also counted separately, so that commits do not hide the rest.
//
// The waits of a goroutine include the waits of any goroutine that holds a lock which it takes, even if nobody wanted
// the lock at that moment. A wait is new if the head has it in six seeds, and the base in none. A request's own wait
// may also be known from another workload, unless --metric selects one workload. A wait may move to another function.
//
// # The verdict
//
// Each workload runs with 1 seed, and with 3, 6 and then 12 while a metric is undecided. The latencies of the scenarios
// have a tolerance of 5 %. It is 20 % for the outage and for limited-disk, and 50 % for the restart and for each
// maximum, because these figures vary more between seeds. All other metrics are called coarse.
//
// A workload fails in any of these cases:
//
//   - A metric is worse by more than its tolerance, and a t-test confirms the change with 99.99 % confidence. A coarse
//     metric needs 6 seeds for that, unless no latency of the workload has changed.
//   - Two seeds have five times the highest value of the base. A growth is exempt.
//   - The head crashes, returns an error, hangs for 4 simulated minutes, or spins for a CPU-minute.
//
// A metric passes if twice its tolerance is ruled out with 98 % confidence, or if both commits give identical figures.
// A coarse metric passes if its estimate is within the tolerance, or if 12 seeds cannot tell it from noise.
//
// # The real kernel
//
// The model has no socket options and no system calls, so two workloads use the real kernel. They time nothing, and
// code that only they run counts as not measured. A crash is a FAIL. After an error or a timeout, which the machine may
// have caused, the workload is left out.
//
//   - sockets runs three nodes on loopback. It fails a commit that turns on Nagle's algorithm or TCP_CORK, or that
//     fixes the size of a socket's buffer.
//   - files runs one node with the default budgets, which writes 100 MiB and reads them from its cache, the page cache
//     and the disk. It fails a commit that makes the disk read or write half as much again, needs thousands of further
//     system calls, or commits with fsync.
//
// TestLongWorkloadsCoverTheBroker requires that the workloads run 75 % of the statements of engine and wal.
package simtime
