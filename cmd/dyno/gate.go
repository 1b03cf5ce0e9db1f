//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"dyno/bench"
	"dyno/bench/counters"
	"dyno/bench/gate"

	"github.com/spf13/cobra"
)

const gateLong = `Decide whether a commit may pass, in CI or before a merge. There are two checks:

  counters  in seconds: does this dyno do more for a record than the baseline says? It replays a
            fixed workload three times and compares exact counts: syncs, writes, bytes of the log,
            messages of Raft, allocations. A count that rises is a FAIL unless a waiver in
            %[1]s allows it.
  time      21 to 36 minutes, 14 GiB of disk; with --micro 3 to 8 minutes, 2 GiB: is the commit
            slower than --base? It is dyno compare: docs/compare.md says how it measures.

Without --base only the counters are checked. With it the time is checked too, once the counters pass.

It prints what changed and, as the last line, the verdict. The same is written as verdict.json,
summary.md (for a pull request) and junit.xml: by counters into --out, by time into --results.
Exit codes: 0 PASS, 1 FAIL, 2 INCONCLUSIVE, 3 UNMEASURABLE, 64 wrong usage, or it could not run.`

const gateExamples = `  dyno gate                                      # the counters, in seconds
  dyno gate --base main --micro                  # then also the CPU time against main, in minutes
  dyno gate --base main --check time             # only the time, of three brokers under load
  dyno gate --write-baseline                     # after a rise that is meant: commit the file`

const (
	baselineFile = "bench/counters/baseline.json"
	waiversFile  = "bench/counters/waivers.yaml"
)

type gateFlags struct {
	check, baseline, waivers, counters, out string
	repeats                                 int
	write, all                              bool
	time                                    compareFlags
}

// newGateCommand is `dyno gate`.
func newGateCommand() *cobra.Command {
	var f gateFlags
	cmd := &cobra.Command{
		Use:     "gate",
		Short:   "Stop a commit that does more work for a record, or that is slower than another",
		Long:    fmt.Sprintf(gateLong, waiversFile),
		Example: gateExamples,
		Args:    onlyFlags,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("base") && f.time.cfg.Base == "" {
				return usageError("--base is empty: name a commit. " +
					"Where `git merge-base` found none in a shallow clone, `git fetch --unshallow` brings the whole history")
			}
			if err := f.validate(); err != nil {
				return err
			}
			if f.check == checkAll {
				if err := gateError(f.current(cmd.Context())); err != nil {
					return err
				}
			}
			if f.check != checkTime {
				if err := gateError(f.run(cmd)); err != nil || f.check == checkCounters || f.write {
					return err
				}
				counters, err := os.ReadFile(filepath.Join(f.out, bench.VerdictFile)) // for the report of the time
				if err != nil {
					return gateError(err)
				}
				f.time.cfg.Counters = counters
			}
			return compareCommits(cmd, &f.time)
		},
	}
	p := cmd.Flags()
	p.SortFlags = false
	addCommitFlags(cmd, &f.time, "needed to check the time")
	addCheckFlag(cmd, &f.check, "what to check (default counters; with --base all)", "counters", "time", "all")
	p.StringVar(&f.baseline, "baseline", baselineFile, "file of the counters to compare with")
	p.BoolVar(&f.write, "write-baseline", false, "write what is counted into the baseline, and judge nothing")
	p.StringVar(&f.counters, "counters", "", "judge the counters in this file, such as counters.json of another run, instead of a replay")
	p.StringVar(&f.waivers, "waivers", waiversFile, "file that says which counters may rise, and until when")
	p.StringVar(&f.out, "out", filepath.FromSlash("results/local/gate-x"), "directory for the files of the counters: verdict.json, summary.md, junit.xml, counters.json")
	p.IntVar(&f.repeats, "repeats", 3, "replays to count, each in a process of its own")
	p.BoolVar(&f.all, "all", false, "show every counter, also those that did not change")
	addCompareFlags(cmd, &f.time)
	forgets(cmd, func() error { return f.forget(cmd) })
	return cmd
}

// validate fills in what is checked, and refuses what cannot be asked.
func (f *gateFlags) validate() error {
	base, head := f.time.cfg.Base != "", f.time.cfg.Head != ""
	if f.check == "" && base {
		f.check = checkAll
	}
	f.check = cmp.Or(f.check, checkCounters)
	switch {
	case f.repeats < 2:
		return usageError("--repeats %d: want 2 or more, or nothing shows that they agree", f.repeats)
	case f.check != checkCounters && !base:
		return usageError("--check %s: name the commit to compare with: --base REV", checkName(f.check))
	case f.check == checkCounters && f.time.cfg.Micro:
		return usageError("--micro is for the check of time: add --base REV, and leave out --check counters")
	case f.check == checkCounters && f.time.cfg.Config != "":
		return usageError("--config is for the check of time: counters come from a replay without settings")
	case f.time.cfg.Config != "" && f.time.cfg.Micro:
		return usageError("--config sets up brokers, and --micro starts none: leave out --micro")
	case f.check != checkTime && head:
		return usageError("the counters are those of this program, not of --head: add --check time, or leave out --head")
	}
	return checkSettings(f.time.cfg.Config)
}

// gateError gives what is no verdict its exit code.
func gateError(err error) error {
	var exit *exitError
	if err == nil || errors.As(err, &exit) {
		return err
	}
	return &exitError{exitUsage, err}
}

func (f *gateFlags) run(cmd *cobra.Command) error {
	if f.write {
		return f.writeBaseline(cmd)
	}
	in := gate.Counters{BaseName: f.baseline, HeadName: "this program"}
	if f.counters != "" {
		in.HeadName = f.counters
	}
	var err error
	if in.Base, err = readSet(f.baseline); errors.Is(err, os.ErrNotExist) { // before seconds of counting
		return fmt.Errorf("no baseline: %w: run this in the top folder of a clone of dyno, "+
			"or write one first: dyno gate --write-baseline", err)
	} else if err != nil {
		return err
	}
	if in.Head, in.Unequal, err = f.count(cmd); err != nil {
		return err
	}
	if in.Waivers, err = f.readWaivers(in.Base, in.Head); err != nil {
		return err
	}
	report := gate.JudgeCounters(in)
	moved, err := f.moved(cmd.Context(), in.Base)
	if err != nil {
		return err
	}
	report.Notes = append(report.Notes, moved...)
	return f.tell(cmd.OutOrStdout(), report, in.Head)
}

// count gives the counters to judge. It does not take the lab's lock: nothing that runs
// beside a replay changes its counts.
func (f *gateFlags) count(cmd *cobra.Command) (*counters.Set, []counters.Unequal, error) {
	if f.counters != "" {
		s, err := readSet(f.counters)
		return s, nil, err
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, nil, fmt.Errorf("find the dyno binary: %w", err)
	}
	return counters.Repeat(cmd.Context(), []string{exe, "replay"}, f.repeats)
}
