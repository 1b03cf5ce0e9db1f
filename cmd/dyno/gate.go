//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/cmd/internal/countergate"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

const gateLong = `Decide whether a commit may pass, in CI or before a merge. There are three checks:

  counters  Does this dyno do more work per record than the baseline? The check takes seconds. It
            replays a fixed workload three times and compares exact counts of syncs, writes, WAL
            bytes, Raft messages and allocations. An increase is a FAIL unless a waiver in
            ` + countergate.DefaultWaivers + ` allows it.
  latency   Do clients wait longer, or do nodes work more, than with --base? The check runs three nodes on
            a simulated clock, disk and network, so a busy machine cannot change its verdict. It names the
            functions that wait or work, and the changed functions that no workload ran.
  time      Is the commit slower than --base? The check runs dyno compare, whose help gives the
            time and the disk space that it needs.

Without --base, only the counters are checked. With --base, all checks run, but the time check only
if no other check has failed.
In the repository of another broker or proxy, only the time check runs, as dyno.yaml describes; see dyno init --help.

The command prints the changes, and the verdict as the last line. It also writes verdict.json, summary.md
(for a pull request) and junit.xml for each check; see dyno help results. If the environment has CI=true,
--plain-progress is the default.
Exit codes: 0 PASS, 1 FAIL, 2 INCONCLUSIVE, 3 UNMEASURABLE, 64 usage error or could not run.`

const gateExamples = `  dyno gate                                      # check the counters, in seconds
  dyno gate --base main --micro                  # also compare latency and CPU time with main, in minutes
  dyno gate --base main --check latency --all    # only the latency check, with all its figures
  dyno gate --base main --check time             # only the time check, with three brokers under load
  sudo dyno gate --base main --disk cloud        # the time check on disks with 125MB/s,3000iops,2ms
  dyno gate --write-baseline                     # accept an intended increase, then commit the file`

type gateFlags struct {
	check    string
	write    bool
	counters countergate.Config
	time     compareFlags
}

// newGateCommand returns `dyno gate`.
func newGateCommand() *cobra.Command {
	var f gateFlags
	cmd := &cobra.Command{
		Use:     "gate [--base REV]",
		Short:   "Reject a commit that does more work per record, or is slower than another commit",
		Long:    gateLong,
		Example: gateExamples,
		Args:    onlyFlags,
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	p, c := cmd.Flags(), &f.counters
	p.SortFlags = false
	addCommitFlags(cmd, &f.time, "required for the latency and time checks")
	addCheckFlag(cmd, &f.check, "checks to run (default counters, or all with --base)",
		"counters", "latency", "time", "all")
	p.StringVar(&c.Baseline, "baseline", countergate.DefaultBaseline, "file with the baseline counters")
	p.BoolVar(&f.write, "write-baseline", false, "write the current counters to the baseline instead of checking them")
	p.StringVar(&c.Counters, "counters", "",
		"read the counters from this file, such as another run's counters.json, instead of replaying the workload")
	p.StringVar(&c.Waivers, "waivers", countergate.DefaultWaivers,
		"file with the allowed increases of the counters; the latency check reads the head commit's default file")
	p.StringVar(&c.Out, "out", countergate.DefaultOut,
		"output directory of the counter check: verdict.json, summary.md, junit.xml, counters.json")
	p.IntVar(&c.Repeats, "repeats", 3, "number of replays, each in its own process")
	p.BoolVar(&c.ShowAll, "all", false, "also print the counters and latencies that did not change")
	addCompareFlags(cmd, &f.time)
	removeStaleOutputFirst(cmd, func() error { return f.removeStaleOutput(cmd) })
	return cmd
}

// run runs the checks that --check selects. If a check cannot run, the error has no exit code attached, so dyno exits
// with 64.
func (f *gateFlags) run(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("plain-progress") { // people read the log of a CI job
		f.time.opt.PlainProgress, _ = strconv.ParseBool(os.Getenv("CI"))
	}
	if err := f.selectProject(cmd); err != nil {
		return err
	}
	if err := f.validate(cmd); err != nil {
		return err
	}
	f.time.opt.Queue = true // the jobs of a CI machine may overlap
	if f.check == checkAll {
		if err := f.counters.CheckProgram(cmd.Context()); err != nil {
			return err
		}
	}
	if f.counts() {
		if f.write {
			return f.counters.WriteBaseline(cmd.Context(), cmd.OutOrStdout())
		}
		err := f.counters.Check(cmd.Context(), cmd.OutOrStdout(), f.time.cfg.Base)
		if f.check == checkAll && f.simulates() && exitcode.Of(err) == gate.Fail.Exit() {
			// A new timer often raises a counter too, and only the latency check can name the timer.
			_, latencyErr := f.checkLatency(cmd)
			fmt.Fprintf(cmd.OutOrStdout(), "%s: the counter check has failed\n", gate.Fail)
			return errors.Join(err, latencyErr)
		}
		if err != nil || f.check == checkCounters {
			return err
		}
		// The report of the timing check includes the verdict of the counter check, so read that verdict first.
		if f.time.cfg.Counters, err = os.ReadFile(filepath.Join(f.counters.Out, bench.VerdictFile)); err != nil {
			return err
		}
	}
	if !f.simulates() {
		if f.check == checkAll {
			f.time.cfg.Caveat = "the latency check was left out because of --metric"
		}
		return compareCommits(cmd, &f.time)
	}
	return f.latencyThenTime(cmd)
}

// counts reports whether the counter check is selected.
func (f *gateFlags) counts() bool { return f.check != checkTime && f.check != checkLatency }

// simulates reports whether the latency check is selected. With --check all, --metric names a metric of the time check.
func (f *gateFlags) simulates() bool {
	return f.check == checkLatency || f.check == checkAll && f.time.cfg.Metric == ""
}

// checkLatency runs the latency check and prints its report.
func (f *gateFlags) checkLatency(cmd *cobra.Command) (*gate.Report, error) {
	err := cmp.Or(noZeros(cmd, "window", "warmup", "seed"), checkLimits(cmd), labOptions(cmd, &f.time.opt))
	if err != nil {
		return nil, err
	}
	r, err := bench.CheckLatency(cmd.Context(), f.time.opt, f.time.cfg)
	if r != nil {
		fmt.Fprintf(cmd.OutOrStdout(), "\n%s", r.Table(f.counters.ShowAll))
	}
	return r, err
}

// latencyThenTime runs the latency check, and then the time check if that is selected too.
func (f *gateFlags) latencyThenTime(cmd *cobra.Command) error {
	r, err := f.checkLatency(cmd)
	if err != nil {
		return compareError(err)
	}
	verdict := r.Verdict
	if verdict != gate.Fail && f.check == checkAll {
		f.time.cfg.Caveat = latencyCaveat(r)
		if err := compareCommits(cmd, &f.time); err != nil || verdict == gate.Pass {
			return err
		}
		if verdict == gate.Unmeasurable { // the head commit is not to blame for what was left out
			verdict = gate.Pass
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s: the counters and the time check passed, but %s\n", verdict, r.Text)
	}
	if verdict == gate.Pass {
		return nil
	}
	return exitcode.Errorf(verdict.Exit(), "gate: %s in the latency check", verdict)
}

// latencyCaveat says what the latency check has left open. It omits the reasons, which can contain local paths that a
// result must not store.
func latencyCaveat(r *gate.Report) string {
	if len(r.Rows) == 0 {
		return "the latency check was left out"
	}
	var open []string
	if r.Verdict == gate.Inconclusive {
		open = append(open, "the latency check was INCONCLUSIVE")
	}
	for _, row := range r.Rows {
		if row.Verdict == gate.Unmeasurable {
			open = append(open, "the latency scenario "+row.Name+" was left out")
		}
	}
	return strings.Join(open, "; ")
}

// selectProject restricts the gate to the time check in the repository of another broker, which has no counters.
func (f *gateFlags) selectProject(cmd *cobra.Command) error {
	project := &f.time.cfg.Project
	hasCounterFlags := f.write || f.counters.Counters != "" || cmd.Flags().Changed("baseline")
	if *project == "" && (f.check == checkCounters || hasCounterFlags) {
		return nil // the counter check works in any directory
	}
	if err := findProject(cmd, project); err != nil || *project == "" {
		return err
	}
	if f.check == checkCounters || f.write {
		return usageError("only dyno itself has counters: omit --project")
	}
	if f.check == checkLatency {
		return usageError("only dyno itself runs in simulated time: omit --check latency")
	}
	if !cmd.Flags().Changed("base") {
		return usageError("name the commit to compare with: --base REV")
	}
	f.check = checkTime
	return nil
}

// validate applies the default of --check, and rejects invalid combinations of flags.
func (f *gateFlags) validate(cmd *cobra.Command) error {
	base, head := f.time.cfg.Base != "", f.time.cfg.Head != ""
	if f.check == "" && bench.IsLatencyMetric(f.time.cfg.Metric) {
		f.check = checkLatency
	} else if f.check == "" && base {
		f.check = checkAll
	}
	f.check = cmp.Or(f.check, checkCounters)
	hasTimeFlags := f.time.cfg.Config != "" || f.time.cfg.Micro
	timesBrokers := f.check != checkCounters && f.check != checkLatency && !f.time.cfg.Micro
	switch {
	case cmd.Flags().Changed("base") && !base:
		return usageError("--base is empty: name a commit. " +
			"If `git merge-base` found none in a shallow clone, fetch the full history with `git fetch --unshallow`")
	case f.counters.Repeats < 2:
		return usageError("--repeats %d: want at least 2 replays, so that their counters can be compared",
			f.counters.Repeats)
	case f.check != checkCounters && !base:
		return usageError("--check %s: name the commit to compare with: --base REV", checkName(f.check))
	case f.check == checkCounters && f.time.cfg.Micro:
		return usageError("--micro applies only to the time check: add --base REV, and omit --check counters")
	case f.check == checkCounters && f.time.cfg.Config != "":
		return usageError("--config applies only to the time check: the counter replay takes no settings")
	case f.time.cfg.Config != "" && f.time.cfg.Micro:
		return usageError("--config configures brokers, but --micro starts none: omit --micro")
	case f.check == checkLatency && (hasTimeFlags || f.write):
		return usageError("the latency check takes none of --config, --micro and --write-baseline")
	case !f.time.opt.Disk.IsZero() && !timesBrokers:
		return usageError("--disk applies only to the time check with brokers: use --base REV, without --micro, " +
			"--check counters or --check latency")
	case f.counts() && head:
		return usageError("the counter check measures the running binary, not --head: add --check time, or omit --head")
	}
	return cmp.Or(f.time.opt.CheckDisk(), checkSettings(f.time.cfg.Config))
}

// removeStaleOutput removes the reports that earlier runs of the selected checks wrote. It is called before the
// validate method, so f.check may still be empty.
func (f *gateFlags) removeStaleOutput(cmd *cobra.Command) error {
	if f.write {
		return nil
	}
	checksAll := f.check == checkAll || f.check == "" && cmd.Flags().Changed("base")
	timed := checksAll || f.check == checkTime
	err := f.time.removeVerdictIf(timed)
	if checksAll || f.check == checkLatency {
		err = errors.Join(err, bench.ForgetLatencies(f.time.opt))
	}
	if !f.counts() {
		return err
	}
	return errors.Join(err, f.counters.RemoveStaleOutput())
}
