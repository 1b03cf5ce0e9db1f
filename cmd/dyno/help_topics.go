package main

import (
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const workloadTopic = `A workload is a YAML file for --workload of dyno load, compare and maxrate. Flags override the
file. dyno learn writes a workload from existing topics. OpenMessaging Benchmark workloads are accepted too.

A workload has these keys (a.b is key b in section a):

`

const exitCodesTopic = `Every command exits with 0 after a success, and with 64 after a usage error.
The code for "could not run" is 64 if the command compares commits, clusters or images, and otherwise 69.
A script can treat both codes as "no verdict". The last line on standard error gives the reason.

compare and gate:
  0    PASS
  1    FAIL
  2    INCONCLUSIVE: the measurements are too noisy
  3    UNMEASURABLE: too many runs were disturbed or invalid, or the two sides cannot be compared
  64   usage error, or could not run

bisect:
  0    one commit was found
  64   usage error, or could not run
  125  several candidates remain, or the head is not measurably worse

bisect --step, which follows git bisect run instead:
  0    good
  1    bad
  125  skip this commit
  128  usage error, or could not run

load, bench, maxrate, experiment and the other commands:
  0    success; an experiment succeeds even if it misses its targets
  1    records were lost, duplicated, reordered or corrupted, or stored data is damaged
  4    load missed a limit of --slo
  64   usage error, or an invalid configuration; also any error of init
  69   could not connect or run, or a request failed

history --add and trials --count exit with 64 if their comparison could not run, and otherwise ignore its verdict.
unpack repeats the code of the command whose log it reads. make turns every nonzero code into 2.`

const resultsTopic = `dyno load saves its result only with --out. The other measurements go to results/local in the
current directory, or to --results. dyno report lists them. NN counts the results of a day.

  DATE.NN-produce           dyno bench
  DATE.NN-compare-t         a timed comparison of two commits of dyno, with three brokers
  DATE.NN-compare-micro     a comparison with --micro
  DATE.NN-compare-broker    a comparison of commits with --workload, or of another broker's commits
  DATE.NN-compare-clusters  a comparison of two running clusters
  DATE.NN-compare-images    a comparison of two images
  DATE.NN-maxrate           dyno maxrate
  DATE.NN-NAME              dyno experiment NAME; --only adds -part, and --quick adds -quick

CI finds verdict.json, summary.md and junit.xml of the latest run in these directories:

  results/local                dyno compare, and the time check of dyno gate
  results/local/gate-latency   the latency check
  results/local/gate-counters  the counter check, unless --counters-out is given; this is a link to gate-x`

// helpTopics returns the pages of `dyno help` that describe no command.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "workload", Short: "The keys of a workload file", Long: workloadTopic + keyList(loadgen.WorkloadKeys())},
		{Use: "load-examples", Short: "More examples of dyno load, also for managed clusters",
			Long: "Examples of dyno load:\n\n" + moreLoadExamples + agentExamples + pipelineExamples},
		{Use: "results", Short: "Where the commands save their results", Long: resultsTopic},
		{Use: "exit-codes", Short: "The exit codes of all commands", Long: exitCodesTopic},
	}
}
