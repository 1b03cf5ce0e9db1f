// Package micro is a microbenchmark of a broker that runs in a single process. It has four parts: decoding batches,
// appending records to the log, producing, and fetching. The last two use a single-node cluster over a socket. A run
// consists of many rounds of about 10 ms, and each round does a little of every part. Before each round the process
// waits for a signal from its parent, so that the parent can interleave the rounds of two processes.
//
// The package does not compare or judge results. Two commits are compared by running each commit's own version of this
// package. The benchmark code is therefore part of what is measured, and is kept minimal: record counts are fixed,
// requests are encoded beforehand, and the client only counts.
//
// The results are the CPU-seconds of the whole process per million records, and the corresponding rates. Garbage
// collection is charged to the part during which it happens to run. Each result is a trimmed mean that drops the
// highest and the lowest 10 % of the rounds, because interruptions on a shared machine hit only a few rounds. A cost
// that affects fewer than 10 % of the rounds is therefore not detected. The counter gate covers allocations, writes and
// syncs.
//
// Goroutines: each round starts one goroutine per appender and waits for them.
//
// Read next: work.go, node.go.
package micro
