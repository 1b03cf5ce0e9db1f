// Package simtime is the latency check of the gate. It runs the nodes of two commits on a simulated clock, with a model
// of the disk and the network, and compares the latencies that their clients see. Code takes no simulated time, so the
// check sees only waiting, and other load on the machine cannot change its verdict. Its figures are not dyno's speed.
//
//	build.go            builds the program in the directory probe into both commits, so that both run the same
//	                    scenarios
//	process.go          runs one scenario with one seed, and stops a probe that spins or hangs
//	check.go            adds seeds until each metric is decided, and names the waits of a regression
//	judge_metric.go     decides one metric
//
// Check runs the probes from goroutines that have ended when it returns. docs/gate-latency.md has the model.
package simtime
