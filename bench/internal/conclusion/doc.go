// Package conclusion interprets the measurements of a run and formats them for people. An arm is one configuration of a
// run together with its repetitions.
//
//	experiment_targets.go   evaluates an experiment's targets and verdict, and the ratios between its arms
//	scaling.go              fits the Universal Scalability Law to throughput by number of producers
//	summary.go              summarizes a benchmark suite for the top of its report
//	summary_comparison.go   summarizes comparisons and experiments
//	steady_state.go         checks whether a suite reached the steady state
//	previous_run.go         compares a run with the previous run
//	quantities.go           defines the units, table columns, display names and descriptions of the quantities
//	table.go                prints the measurements as text tables
//	format.go               formats sizes, targets and factors
//	comparison_files.go  defines and writes the verdict of a comparison of two commits
//	names.go                defines the names of arms, parameters, values and files in results
package conclusion
