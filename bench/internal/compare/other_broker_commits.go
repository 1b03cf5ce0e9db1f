package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"dyno/bench/build"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
)

// projectRuns performs the runs of two commits under a user's workload.
type projectRuns struct {
	sequence
	project   *anybroker.Project
	load      *anybroker.Load
	checkouts map[paired.Side]*anybroker.Checkout
	running   map[paired.Side]*projectNodes
	cfg       *Comparison

	warmup, window time.Duration // from the flags or the project file; the window may be 0
	limits         paired.Limits // without the defaults
}

// projectDiskMin is the free disk space that a comparison requires. The true need depends on the broker.
const projectDiskMin = 1 << 30

// runProject is the part of Run that compares two commits of the broker that cfg.Project describes.
func runProject(ctx context.Context, opt lab.Options, cfg *Comparison) (_ *conclusion.Verdict, err error) {
	project, load, err := anybroker.ReadProject(cfg.Project, cfg.Workload, cfg.Rate, opt.Err)
	if err != nil {
		return nil, err
	}
	if cfg.Workload != "" {
		load.Facts["workload_flag"] = project.Workload
	}
	p := &projectRuns{project: project, load: load, cfg: cfg, checkouts: map[paired.Side]*anybroker.Checkout{},
		running: map[paired.Side]*projectNodes{}, warmup: cmp.Or(cfg.Warmup, project.Warmup),
		window: cmp.Or(cfg.Window, project.Window), limits: cfg.Limits}
	if err := p.prepare(&opt); err != nil {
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
	for _, note := range load.Notes {
		s.lab.CautionLast(note)
	}
	if base.Hash == head.Hash && !cfg.Anyway {
		return s.identical("base and head are the same commit")
	}
	fmt.Fprintf(opt.Err, "not counting the builds and the start of the nodes, %s\n", cfg.loadDuration(0))
	p.sequence = sequence{lab: s.lab, load: load, measure: p.measure}
	for i, commit := range []build.Commit{base, head} {
		if err := p.build(ctx, repo, sides[i], commit); err != nil {
			return nil, err
		}
	}
	defer func() {
		if err := p.stopAll(ctx); err != nil { // the verdict stands
			s.lab.Warn(err.Error())
		}
	}()
	if err := p.checkSideBySide(ctx); err != nil {
		return nil, err
	}
	return s.compareCommits(ctx, p, nil)
}

// prepare builds the decision rule from the user's options. Error: ErrUsage.
func (p *projectRuns) prepare(opt *lab.Options) error {
	c := p.cfg
	c.Warmup = 0
	c.Window = p.window
	c.Limits = p.limits
	p.load.Facts["start_warmup_s"] = p.warmup.Seconds()
	return c.prepareLoad(opt, p.load, p.warmup, 4*time.Second)
}

// build builds one commit, and checks that its nodes become ready. An error of the head commit is a BadHead.
func (p *projectRuns) build(ctx context.Context, repo *build.Repo, side paired.Side, c build.Commit) error {
	p.lab.Progress.Say(string(side), "build", c.Short())
	dir, err := filepath.Abs(filepath.Join(p.lab.Work.Path, string(side)))
	if err == nil {
		p.checkouts[side], err = p.project.BuildCommit(ctx, repo, c, dir)
	}
	if err == nil {
		if err = p.stop(ctx, side, p.start(ctx, string(side), side)); err == nil {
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

// checkSideBySide falls back on the long form if the nodes of both commits cannot run at once, for example because
// they use a fixed port. Otherwise it leaves them running for the first block.
func (p *projectRuns) checkSideBySide(ctx context.Context) error {
	if !p.cfg.Sequential() || p.start(ctx, "base", paired.Base) == nil && p.start(ctx, "head", paired.Head) == nil {
		return nil
	}
	const note = "the nodes of both commits cannot run at once, so each run starts fresh nodes, as with --long"
	err := p.stopAll(ctx)
	if ctx.Err() == nil {
		p.lab.CautionLast(note)
		p.lab.Warn(errors.Join(errors.New(note), err).Error())
	}
	p.cfg.Long = true
	p.load.Config.Duration = 0
	p.load.Config.Warmup = 0
	return cmp.Or(ctx.Err(), p.prepare(p.lab.Opt))
}

// projectNodes holds the running nodes of one commit.
type projectNodes struct {
	*anybroker.Nodes
	dir    string
	topics bool  // whether the nodes were asked to create the topics
	warm   bool  // whether the nodes have had their warm-up
	free   int64 // free disk space before the start
}

// start starts fresh nodes of one side and creates the topics, unless the nodes are running. The caller must call stop
// even after an error.
func (p *projectRuns) start(ctx context.Context, name string, side paired.Side) (err error) {
	if p.running[side] != nil {
		return nil
	}
	p.lab.Progress.Say(name, "start", "")
	n := &projectNodes{warm: !p.cfg.Sequential() || p.warmup == 0}
	if n.dir, err = p.lab.Work.Fresh(); err == nil {
		n.dir, err = filepath.Abs(n.dir)
	}
	if err == nil {
		n.free, err = machine.FreeBytes(n.dir)
	}
	if err != nil {
		return err
	}
	if err := p.lab.Disks.MountNodes(n.dir, p.project.Nodes); err != nil {
		return err
	}
	p.running[side] = n
	if n.Nodes, err = p.project.StartNodes(ctx, p.checkouts[side], n.dir); err != nil {
		return err
	}
	// A proxy may store its records in a cluster that outlives the nodes, so the topics need new names and a deletion.
	cfg := p.load.Config
	cfg.Topic, n.topics = newTopicName(), true
	return n.Cluster.CreateTopics(n.Alive, cfg)
}

// stop removes the nodes of one side and their data, and returns the given error of their use. If a node has exited by
// itself, that exit is the error instead.
func (p *projectRuns) stop(ctx context.Context, side paired.Side, err error) error {
	n := p.running[side]
	if n == nil {
		return err
	}
	delete(p.running, side)
	deletesTopics := n.topics && (n.Alive.Err() == nil || ctx.Err() != nil)
	if deletesTopics && n.Cluster.DeleteTopics(ctx) != nil {
		p.lab.CautionOnce("the nodes did not delete their topics after some runs")
	}
	exit, stopErr := n.Stop()
	return errors.Join(lab.BlameDisk(n.dir, cmp.Or(exit, err)), stopErr, p.lab.Work.Settle(n.dir))
}

func (p *projectRuns) stopAll(ctx context.Context) error {
	return errors.Join(p.stop(ctx, paired.Base, nil), p.stop(ctx, paired.Head, nil))
}

// Link stops the nodes before a block that needs fresh nodes. It also does so once they have used half of the disk.
func (p *projectRuns) Link(ctx context.Context, s paired.Slot, a paired.Assignment) (map[paired.Side]string, error) {
	free, err := machine.FreeBytes(p.lab.Work.Path)
	if err != nil {
		return nil, err
	}
	n := p.running[paired.Base]
	needsFreshNodes := s.Number > 0 && p.cfg.plan.Rule.Start(s.Number) == s.Number
	usedHalfOfDisk := n != nil && free < n.free/2
	if needsFreshNodes || usedHalfOfDisk {
		if err := p.stopAll(ctx); err != nil {
			p.lab.Warn(err.Error())
		}
	}
	return p.sequence.Link(ctx, s, a)
}

// run loads the running nodes of one side once, after their warm-up.
func (p *projectRuns) run(name string, t paired.Turn, n *projectNodes) (out paired.Outcome, err error) {
	cfg := seeded(n.Cluster.Config, t)
	if !n.warm {
		warmup := cfg
		n.warm, warmup.Duration = true, max(p.warmup, cfg.Duration)
		if out, _, err = p.load.Run(n.Alive, p.lab, name+", warm-up", warmup, n.CPU); err != nil ||
			out.Status != paired.OK {
			return out, err
		}
	}
	before := p.lab.Disks.Counters(n.dir)
	out, _, err = p.load.Run(n.Alive, p.lab, name, cfg, n.CPU)
	p.lab.Disks.Counters(n.dir).AddSince(before, out.Values)
	return out, err
}

// measure performs one run. Both commits have already started once, so a failure of the nodes only makes the run
// invalid. The decision rule counts invalid runs against their commit.
func (p *projectRuns) measure(ctx context.Context, t paired.Turn, side paired.Side) (out paired.Outcome, err error) {
	name := benchmark.RunName(t)
	if err = p.start(ctx, name, side); err == nil {
		out, err = p.run(name, t, p.running[side])
	}
	if err != nil || out.Status != paired.OK || !p.cfg.Sequential() {
		err = p.stop(ctx, side, err)
	}
	switch {
	case ctx.Err() != nil || errors.Is(err, process.ErrNoSpace) || errors.Is(err, process.ErrUsage):
		return out, cmp.Or(ctx.Err(), err)
	case err == nil || out.Status == paired.Failed:
		return out, nil
	}
	p.lab.Warn(fmt.Sprintf("%s: %v", name, err))
	return paired.Outcome{Status: paired.Invalid, Problem: "a node exited or did not become ready"}, nil
}
