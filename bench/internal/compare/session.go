package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
)

// session is the part of a comparison that does not depend on what is compared. It keeps the ledger, runs the blocks in
// a paired.Environment, and publishes the result. It is not safe for concurrent use.
type session struct {
	cfg        *Comparison
	lab        *lab.Lab
	measures   benchmark.Measures
	base, head build.Commit         // in a comparison of clusters, the hashes are A and B
	toolchain  string               // the Go toolchain that builds both commits of dyno; otherwise empty
	clusters   *conclusion.Clusters // nil in a comparison of commits
}

// openLedger opens or creates the file in root that logs the finished runs of the given kind. It also makes sure that
// new data directories do not reuse the names from earlier invocations.
func (c *session) openLedger(root, kind string, config map[string]any, seed uint64) (*paired.Ledger, error) {
	text, err := json.Marshal(config)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	program, err := benchmark.FileHash(c.lab.Child[0])
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	led, err := paired.OpenLedger(root, paired.Header{
		Lane: c.measures.Name() + kind, Base: c.base.Hash, Head: c.head.Hash, Lab: program, Toolchain: c.toolchain,
		Config: text, Fingerprint: c.lab.Env.Fingerprint, Seed: seed, Began: time.Now().UTC().Truncate(time.Second),
	}, c.cfg.Force)
	if err != nil {
		return nil, err
	}
	for _, line := range led.Lines {
		if line.Run != nil {
			n, _ := strconv.Atoi(line.Run.Dir) // lab.Work.Fresh uses numbers as directory names
			c.lab.Work.Next = max(c.lab.Work.Next, n)
		}
	}
	return led, nil
}

// snapshotNotes returns a note for each side that consists of uncommitted changes.
func (c *session) snapshotNotes() (notes []string) {
	for i, commit := range []build.Commit{c.base, c.head} {
		if commit.Uncommitted() {
			notes = append(notes, fmt.Sprintf("%s has %s, so this result cannot be recorded", sides[i], commit.Short()))
		}
	}
	return notes
}

// announceSnapshots prints the notes about uncommitted changes, and adds them to the result.
func (c *session) announceSnapshots() {
	for _, note := range c.snapshotNotes() {
		fmt.Fprintln(c.lab.Opt.Err, note)
		c.lab.CautionLast(note)
	}
}

// identical writes the verdict PASS, without measuring, for two commits that cannot differ in speed.
func (c *session) identical(why string) (*conclusion.Verdict, error) {
	v := c.verdict()
	v.Verdict, v.Identical = gate.Pass, true
	v.Text = conclusion.Join("identical: nothing was timed, "+why, c.cfg.Caveat)
	v.Notes = c.snapshotNotes()
	c.lab.Progress.Clear()
	fmt.Fprintf(c.lab.Opt.Out, "\nbase %s\nhead %s\n%s: %s\n", c.base.Short(), c.head.Short(), v.Verdict, v.Text)
	return v, v.Write(filepath.Join(c.lab.Opt.Results, conclusion.VerdictFile))
}

// runBlocks measures blocks of runs until the comparison ends.
func (c *session) runBlocks(ctx context.Context, led *paired.Ledger, env paired.Environment) (paired.End, error) {
	run := &paired.Comparison{Plan: c.cfg.plan, Limits: c.cfg.Limits, Ledger: led, Environment: env,
		Judge: withTimeLeft(c.cfg.Judge, c.lab.Progress.Forecast)}
	return run.Run(ctx)
}

// progress returns a Verdict that says how far the comparison has come, but has no outcome yet.
func (c *session) progress(led *paired.Ledger) *conclusion.Verdict {
	v := c.verdict()
	v.Seed = led.Header.Seed
	v.Blocks = led.Kept()
	v.Redone = led.Redone()
	return v
}

// compareCommits starts or resumes a comparison of two commits, and publishes the verdict. The optional callback looks
// for the functions that got slower, after the last block of runs.
func (c *session) compareCommits(ctx context.Context, env paired.Environment,
	attribute func(*paired.Ledger, paired.End) (*attributionResult, error)) (_ *conclusion.Verdict, err error) {
	led, err := c.openLedger(c.lab.Opt.Results, "", c.described(), c.cfg.Seed)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, led.Close()) }()
	if led.Resumed == 0 {
		for _, path := range paired.Elsewhere(c.lab.Opt.Results, led.Header) {
			c.lab.Caution(fmt.Sprintf("ignoring ledger %s in the results directory, because another build of dyno "+
				"measured its blocks: starting from the beginning", filepath.Base(path)))
		}
	}
	if c.cfg.Begun != nil {
		v := c.verdict()
		v.Seed = led.Header.Seed
		if err = led.Announce(); err == nil {
			err = c.cfg.Begun(v)
		}
		if err != nil {
			return nil, err
		}
	}
	end, err := c.runBlocks(ctx, led, env)
	v := c.progress(led)
	if errors.Is(err, paired.ErrViolation) || errors.Is(err, paired.ErrHarness) || errors.Is(err, gate.ErrEvidence) {
		v.Text = err.Error()
		return nil, &Fault{v, fmt.Errorf("%w (the measurements are in %s; the same command will fail the same way "+
			"until that file is removed)", err, led.Path())}
	}
	if err != nil {
		rule := &c.cfg.plan.Rule
		return nil, &lab.Interrupted{What: "blocks", Kept: v.Blocks, Of: max(v.Blocks, rule.Slots(rule.Looks[0])),
			Err: err}
	}
	var found *attributionResult
	if attribute != nil {
		if found, err = attribute(led, end); err != nil {
			return nil, err
		}
	}
	return c.publish(led, end, v, found)
}
