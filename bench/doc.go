// Package bench is the public interface of the benchmark lab, used by cmd/dyno and other programs. Each exported name
// is an alias or a wrapper for a name in a subpackage, which has the implementation and the details. Measuring requires
// Linux. On other systems the package consists only of results.go, which reads and renders existing results.
//
// # Code map
//
// A comparison runs two commits, base and head, in blocks of four runs. Its steps are implemented in these places:
//
//	building both commits identically    build
//	the order of the runs                gate/random_order.go
//	running and logging the blocks       paired
//	the workload of one run              internal/benchmark/compare_brokers_phases.go
//	the workload of --micro              micro (one broker instead of three)
//	the workload of --experiment         internal/benchmark/compare_scenario.go
//	the time left                        internal/compare/time_left.go
//	the thresholds of all timed forms    internal/anybroker/thresholds.go
//	PASS or FAIL, by default             gate/verdict_timing_default.go
//	PASS or FAIL, --long and --micro     gate/verdict_timing_long.go
//	the result files                     internal/compare/write_result.go, internal/conclusion/comparison_files.go
//	the functions that caused a FAIL     internal/compare/profiled_runs.go, attribute
//	the commit that caused a FAIL        bisect
//
// In the micro benchmark, each commit supplies its own benchmark code. The other benchmarks measure both commits with
// the code of the dyno binary that the user started. Each run checks which executable its processes really ran, so a
// mix-up of base and head is reported as an error.
//
// Other topics:
//
//	comparing running clusters     internal/compare/clusters.go; topics and settings are in internal/anybroker
//	comparing images               internal/compare/images.go; their pods are in internal/kube
//	commits of another broker      internal/compare/other_broker_commits.go; dyno.yaml is read in internal/anybroker
//	exact counters                 counters/replay; their verdict is in gate/verdict_counters.go
//	simulated latency and work     internal/simtime
//	faults that test the gate      internal/compare/mutants.go, dyno/internal/slowdown, and dyno/internal/mutant
//	history of main, gate trials   internal/history
//	experiments                    internal/experiments, one file each
//	the scoreboard                 internal/scoreboard, which runs parts of experiments
//	the order of repetitions       internal/lab/repetition_order.go
//	the produce suite              internal/benchmark/produce_suite.go
//	steady-state storage sizes     internal/lab/storage.go
//	the maximum rate search        internal/ratesearch runs the trials that its subpackage maxrate chooses
//	reports                        internal/report; charts are in draw, CPU profiles in flame
//	processes and clusters         internal/process
//	the floor                      internal/floor
//	the disks of --disk            internal/limiteddisk; internal/lab/broker_disks.go mounts them for brokers
//	slow and broken links          internal/limitednet; internal/scenario/faults.go lists the faults that use them
//	the machine description        internal/machine
//	allowed imports of peers       /check/lint/imports_test.go
//	pull request benchmarks        /.github/workflows/perf.yml
//	checks for every change        /.ci/run
//
// The packages are layered. /check/lint/imports_test.go has their order.
//
// # Lengths of comparisons
//
// With --long, dyno's commits need 11 blocks, or 17 if the first 11 are noisy. The microbenchmarks need 12 to 20.
// Clusters and the commits of another broker need 12, 24 or 48 blocks, and clusters need 16 to confirm a regression.
//
// Before clusters are measured, the load of each must be level for half of --settle, within limits of 15 and 60 s. The
// control compares the two runs of A in each block. With --long, nine more blocks at random positions run A against A.
// With --blocks, there is one such block for every five blocks, and at least three.
//
// Images use the rule for the commits of another broker, for up to 12 minutes, but for at least four starts if the
// verdict is unclear.
//
// # Profiles after a FAIL
//
// After a FAIL in latency or throughput, half of the profiled runs take fgprof's wall-clock profile and Go's block and
// mutex profiles instead of a CPU profile. fgprof samples 99 times per second, and less often on a busy machine.
//
// # Measurement design
//
// A fixed-rate load generator shares the CPUs with the brokers, and runs at a higher priority than they do
// (PriorityNice in internal/process). Otherwise the generator falls behind its schedule, which invalidates the run.
// Many runs were invalid at normal priority (see the result 20261127.17-latency-throughput), and none at the higher
// priority (20261127.18-latency-throughput-part). A generator on a dedicated machine does not need the higher priority.
//
// The sustained experiment measures the disk's raw rate by overwriting a file with direct I/O, with a sync after every
// 4 MiB, which is the WAL's largest frame without a backlog. With one sync at the end, the rate can be twice as high
// (disk_unsynced_rate), and a result without that field uses the unsynced rate. Like the WAL, the measurement writes
// from huge pages. fio needs GLIBC_TUNABLES=glibc.malloc.hugetlb=1 and --iomem_align=4194304 to match it.
//
// Client settings are tried for 4 s each, and Kafka gets three rounds of these trials after a warm-up of 30 s. An
// everyday write load warms up for a sixth of its duration and for at least 3 s, and Kafka's ProducerPerformance warms
// up three times as long. thousand-partitions, low-memory and the set base have their own clusters. A target on
// overload is not decided if the brokers do not export one of its counters.
//
// The disk experiment turns the scrub off in beside, cold and commits, unless the scrub is the measured work. The scrub
// then runs without its rate cap, and is measured from 12 s after a restart. A consumer, the scrub, a catch-up and a
// move count with the bytes of their progress. Compaction counts with all disk traffic that is not the producers'.
//
// In the faults experiment, the broker gets 1 s of the 2 s for which the producer waits for a frozen node. After a
// timeout, the producer does not connect to that broker for 1 s; see internal/lab/request_timeout.go.
//
// In the maximum rate search, consumers have fallen behind if the median end-to-end latency exceeds the median response
// time by more than 5 % of the trial's length. If the search cannot raise a retention.bytes that a trial would exceed,
// it verifies that trial during its load.
//
// A repetition of make claims warms up for 0.5 s, and compares the replicas at its end. It is invalid if the brokers'
// counts of polls, proposals and syncs do not fit the configuration.
//
// The acks experiment simulates a power cut by running three nodes in one process. Each node has an in-memory disk that
// keeps all synced data and a seeded random part of the unsynced data. kill -9 cannot simulate a power cut, because it
// leaves the page cache intact.
//
// All goroutines and processes that a comparison or an experiment starts have exited by the time the call returns.
package bench
