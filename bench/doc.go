// Package bench is the lab's door: what cmd/dyno and other programs use of it. Each name is
// that of a package below, which has the work and its explanation. It measures on Linux;
// elsewhere there is results.go alone, which reads and draws what was measured.
//
// # Where is what
//
// Compare two commits, in the order in which it happens:
//
//	build both alike                     build
//	the order of the runs                gate/order.go
//	blocks in that order, their ledger   paired
//	what one run does                    internal/benchmark/macro.go (three brokers), micro (one)
//	its phase past the WAL budget        internal/benchmark/pastbudget.go
//	the verdict                          gate/decidetimes.go
//	its files                            internal/compare/result.go, internal/conclusion/verdict.go
//	the functions behind a FAIL          internal/compare/attribute.go, attribute
//	the commit behind it                 bisect
//
// For micro each commit brings its own driver; else the program that is called measures
// both. A run tells by the file of its processes which program really ran, so swapped labels
// are an error.
//
// All else:
//
//	exact counters             counters/replay; their verdict: gate/decidecounters.go
//	faults for testing a gate  internal/compare/mutants.go, and the mutants_* of the packages
//	main over time, trials     internal/history
//	an experiment              internal/experiments, a file each, with a list
//	the order of its runs      internal/lab/execution.go
//	the suite produce          internal/benchmark/suite.go
//	sizes for a steady state   internal/lab/storage.go
//	a search for a rate        internal/ratesearch makes the trials, maxrate below it decides
//	the report                 internal/report; charts: draw; CPU profiles: flame
//	processes and clusters     internal/process
//	the machine                internal/machine
//	what a peer may import     bench/peers in the table of /imports_test.go
//	what a pull request runs   /.github/workflows/perf.yml; what every change must pass: /.ci/run
//
// Packages below internal are layers: each uses those that stand before it in machine,
// process, conclusion, report, lab, benchmark, scenario, ratesearch, experiments, compare, history.
//
// # Why it measures as it does
//
// A load generator that keeps a schedule has precedence over the brokers that it shares the
// processors with (internal/process, PriorityNice). Otherwise it comes late, and its runs say
// nothing: many in 20261127.17-latency-throughput, none with precedence in
// 20261127.18-latency-throughput-part. On a machine of its own it needs none.
//
// The power cut of the experiment acks runs three nodes in one process, each on a disk in
// memory that keeps what was synced and a seeded part of the rest. kill -9 takes nothing from
// the page cache, so it cannot stand for a power cut.
//
// What a comparison or an experiment starts ends within the call that started it, goroutines
// and processes alike.
package bench
