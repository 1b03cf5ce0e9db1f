package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"dyno/bench/build"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
)

// projectRuns performs the runs of two commits of a broker other than dyno. Each run starts fresh nodes.
type projectRuns struct {
	sequence
	project   *anybroker.Project
	load      *anybroker.Load
	checkouts map[paired.Side]*anybroker.Checkout
}

// projectDiskMin is the free disk space that a comparison requires. The true need depends on the broker.
const projectDiskMin = 1 << 30

// runProject is the part of Run that compares two commits of the broker that cfg.Project describes.
func runProject(ctx context.Context, opt lab.Options, cfg *Comparison) (_ *conclusion.Verdict, err error) {
	project, load, err := anybroker.ReadProject(cfg.Project, opt.Err)
	if err != nil {
		return nil, err
	}
	cfg.Warmup, cfg.Window = cmp.Or(cfg.Warmup, project.Warmup), cmp.Or(cfg.Window, project.Window)
	if err := cfg.prepareLoad(&opt, load); err != nil {
		return nil, err
	}
	repo, base, head, err := cfg.findCommits(ctx)
	if err != nil {
		return nil, err
	}
	opt.Source = sourceOf(head)
	s := &session{cfg: cfg, measures: load, base: base, head: head}
	if s.lab, err = lab.Open(ctx, &opt, projectDiskMin, 0); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.lab.Close()) }()
	s.announceSnapshots()
	if base.Hash == head.Hash && !cfg.Anyway {
		return s.identical("base and head are the same commit")
	}
	fmt.Fprintf(opt.Err, "not counting the builds and the start of the nodes, %s\n", cfg.loadDuration(0))
	p := &projectRuns{project: project, load: load, checkouts: map[paired.Side]*anybroker.Checkout{}}
	p.sequence = sequence{lab: s.lab, measure: p.measure}
	for i, commit := range []build.Commit{base, head} {
		if err := p.build(ctx, repo, sides[i], commit); err != nil {
			return nil, err
		}
	}
	return s.compareCommits(ctx, p, nil)
}

// build builds one commit, and checks that its nodes become ready. An error of the head commit is a BadHead.
func (p *projectRuns) build(ctx context.Context, repo *build.Repo, side paired.Side, c build.Commit) error {
	p.lab.Progress.Say(string(side), "build", c.Short())
	dir, err := filepath.Abs(filepath.Join(p.lab.Work.Path, string(side)))
	if err == nil {
		p.checkouts[side], err = p.project.BuildCommit(ctx, repo, c, dir)
	}
	if err == nil {
		if err = p.withNodes(ctx, string(side), side, func(*anybroker.Nodes) error { return nil }); err == nil {
			return nil
		}
		err = fmt.Errorf("%w %s: %w", process.ErrStart, c.Short(), err)
	}
	err = fmt.Errorf("%s: %w", side, lab.BlameDisk(p.lab.Work.Path, err))
	if side == paired.Head && (errors.Is(err, build.ErrBuild) || errors.Is(err, process.ErrStart)) {
		err = &benchmark.BadHead{Err: err}
	}
	return cmp.Or(ctx.Err(), err)
}

// withNodes starts fresh nodes of one side, creates the topics, calls the callback, and removes the nodes and their
// data. If a node exits by itself, that exit is the error.
func (p *projectRuns) withNodes(ctx context.Context, name string, side paired.Side,
	use func(*anybroker.Nodes) error) error {
	p.lab.Progress.Say(name, "start", "")
	dir, err := p.lab.Work.Fresh()
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return err
	}
	nodes, err := p.project.StartNodes(ctx, p.checkouts[side], dir)
	if err == nil {
		// A proxy may store its records in a cluster that outlives the run, so the topics need new names and a
		// deletion.
		cfg := p.load.Config
		cfg.Topic = newTopicName()
		if err = nodes.Cluster.CreateTopics(nodes.Alive, cfg); err == nil {
			err = use(nodes)
		}
		if (nodes.Alive.Err() == nil || ctx.Err() != nil) && nodes.Cluster.DeleteTopics(ctx) != nil {
			p.lab.CautionOnce("the nodes did not delete their topics after some runs")
		}
	}
	exit, stopErr := nodes.Stop()
	return errors.Join(lab.BlameDisk(dir, cmp.Or(exit, err)), stopErr, p.lab.Work.Settle(dir))
}

// measure performs one run. Both commits have already started once, so a failure of the nodes only makes the run
// invalid. The decision rule counts invalid runs against their commit.
func (p *projectRuns) measure(ctx context.Context, t paired.Turn, side paired.Side) (out paired.Outcome, err error) {
	name := benchmark.RunName(t)
	err = p.withNodes(ctx, name, side, func(nodes *anybroker.Nodes) (err error) {
		out, _, err = p.load.Run(nodes.Alive, p.lab, name, seeded(nodes.Cluster.Config, t), nodes.CPU)
		return err
	})
	switch {
	case ctx.Err() != nil || errors.Is(err, process.ErrNoSpace) || errors.Is(err, process.ErrUsage):
		return out, cmp.Or(ctx.Err(), err)
	case err == nil || out.Status == paired.Failed:
		return out, nil
	}
	// The nodes' output may contain local paths, so it is printed but not stored in the result.
	p.lab.Progress.Clear()
	fmt.Fprintf(p.lab.Opt.Err, "caution: %s: %v\n", name, err)
	return paired.Outcome{Status: paired.Invalid, Problem: "a node exited or did not become ready"}, nil
}
