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
// Check runs the probes from goroutines that have ended when it returns. docs/gate-latency.md has the model.
package simtime
