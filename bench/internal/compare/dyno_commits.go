package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"dyno/bench/build"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
)

// execution is a comparison of two commits of dyno in progress. It implements paired.Environment for this machine by
// linking binaries with bench/build and running them with a benchmark. It is not safe for concurrent use.
type execution struct {
	session
	benchmark benchmark.Benchmark
	programs  map[paired.Side]*benchmark.Program
	profile   *benchmark.Profiling // profiling settings for every run, or nil
	// decidingLoad is set together with profile. It holds the workload parameters of the runs that decided the verdict.
	decidingLoad map[string]float64
	null         bool // both programs were linked from the base commit
}

var _ paired.Environment = (*execution)(nil)

var sides = []paired.Side{paired.Base, paired.Head}

// mainPackage returns the smallest program that runs the benchmark at both commits.
func (c *execution) mainPackage(ctx context.Context, repo *build.Repo) string {
	const microChild = "bench/internal/microchild"
	lacks := func(commit build.Commit) bool {
		_, err := repo.File(ctx, commit, microChild+"/main.go") // the checkout reports a broken repository
		return err != nil
	}
	if !c.cfg.Micro || lacks(c.base) || lacks(c.head) {
		return "./cmd/dyno"
	}
	return "./" + microChild
}

// build builds both binaries with the default link order, and reports whether they are identical.
func (c *execution) build(ctx context.Context, repo *build.Repo) (same bool, err error) {
	builder, err := build.NewBuilder(ctx, repo, c.lab.Work.Path, cmp.Or(c.cfg.Package, c.mainPackage(ctx, repo)))
	if err != nil {
		return false, err
	}
	c.toolchain = builder.Toolchain()
	for i, commit := range []build.Commit{c.base, c.head} {
		// The paths of the two commits' binaries have the same length.
		p := &benchmark.Program{Side: sides[i], Path: filepath.Join(c.lab.Work.Path, "dyno-"+string(sides[i])+"-0")}
		c.programs[p.Side] = p
		c.lab.Progress.Say(string(p.Side), "build", commit.Short())
		if p.Tree, err = builder.Checkout(ctx, commit); err == nil {
			c.cfg.vary(p.Tree, p.Side)
			err = p.Link(ctx, p.Tree, 0)
		}
		if err != nil {
			return false,
				c.blame(p.Side, build.ErrBuild, fmt.Errorf("%s: %w", p.Side, lab.BlameDisk(c.lab.Work.Path, err)))
		}
	}
	why, err := build.Difference(c.programs[paired.Base].Path, c.programs[paired.Head].Path)
	return why == "" && err == nil, err
}

// blame wraps err in BadHead if the error concerns the head commit and errors.Is(err, kind) is true.
func (c *execution) blame(side paired.Side, kind, err error) error {
	if side == paired.Head && errors.Is(err, kind) {
		return &benchmark.BadHead{Err: err}
	}
	return err
}

// check verifies that the binary of one commit supports the benchmark.
func (c *execution) check(ctx context.Context, side paired.Side) error {
	p := c.programs[side]
	c.lab.Progress.Say(string(side), "check", "")
	dir, err := c.lab.Work.Fresh()
	if err != nil {
		return err
	}
	if err := c.benchmark.Check(ctx, p, dir); err != nil {
		return c.blame(side, process.ErrUsage,
			fmt.Errorf("%s %s: %w", side, p.Tree.Commit.Short(), lab.BlameDisk(dir, err)))
	}
	return c.lab.Work.Settle(dir)
}

// checkPastBudget drops the benchmark phase that exceeds the WAL budget if the base commit is too old to run it. The
// head commit is not checked. If only the head commit cannot run the phase, its unsuccessful runs count against it.
func (c *execution) checkPastBudget(ctx context.Context) error {
	m, ok := c.benchmark.(*benchmark.Macro)
	if !ok || !m.PastBudget {
		return nil
	}
	dir, err := c.lab.Work.Fresh()
	if err != nil {
		return err
	}
	err = lab.BlameDisk(dir, m.CheckPastBudget(ctx, c.programs[paired.Base], dir))
	switch {
	case !errors.Is(err, benchmark.ErrNoPastBudget) || errors.Is(err, process.ErrNoSpace):
	case c.cfg.Metric != "":
		err = fmt.Errorf("%w: base %w: choose a later commit or another --metric", process.ErrUsage, err)
	default:
		note := fmt.Sprintf("base %v; the verdict covers only the speed below the budget", err)
		c.lab.CautionLast(note)
		c.lab.Warn(note)
		m.PastBudget, c.cfg.belowBudget = false, true
		c.cfg.plan.Rule, err = c.cfg.rule()
	}
	return errors.Join(err, c.lab.Work.Settle(dir))
}

// Probe runs the base commit once to choose the workload parameters. Profiled runs skip this step, and use the
// parameters of the runs that decided the verdict.
func (c *execution) Probe(ctx context.Context, seed uint64) (map[string]float64, error) {
	if c.profile != nil {
		return c.decidingLoad, nil
	}
	dir, err := c.lab.Work.Fresh()
	if err != nil {
		return nil, err
	}
	load, err := c.benchmark.Probe(ctx, c.programs[paired.Base], dir, seed)
	if err != nil {
		return nil, lab.BlameDisk(dir, err)
	}
	return load, c.lab.Work.Settle(dir)
}

// Link links both binaries for a block of runs in parallel, since each link uses only one CPU. It does not overwrite
// the binaries of the previous block.
func (c *execution) Link(ctx context.Context, slot paired.Slot, t paired.Assignment) (map[paired.Side]string, error) {
	c.lab.Progress.Say(slot.String(), "link", "")
	linked := []benchmark.Program{*c.programs[paired.Base], *c.programs[paired.Head]}
	if err := process.Parallel(len(sides), func(i int) error {
		p := &linked[i]
		tree := p.Tree
		p.Path = otherPath(p.Path)
		if t.Null {
			tree = c.programs[paired.Base].Tree
		}
		return p.Link(ctx, tree, t.Layouts[p.Side])
	}); err != nil {
		return nil, lab.BlameDisk(c.lab.Work.Path, err)
	}
	c.programs[paired.Base] = &linked[0]
	c.programs[paired.Head] = &linked[1]
	c.null = t.Null
	return c.hashes(), nil
}

// hashes returns the hashes of the current binaries.
func (c *execution) hashes() map[paired.Side]string {
	return map[paired.Side]string{paired.Base: c.programs[paired.Base].Hash, paired.Head: c.programs[paired.Head].Hash}
}

// Ahead does not link in the background. The writes of a linker make a starting node slow down the preparation of its
// WAL, which takes longer than the link, and disturbs the runs.
func (c *execution) Ahead(context.Context, paired.Slot, paired.Assignment) {}

// otherPath returns the path for a commit's next binary. Two paths alternate, because the next binary is linked while
// the current binary runs.
func otherPath(path string) string {
	name, last := path[:len(path)-1], path[len(path)-1]
	return name + string('0'+'1'-rune(last))
}

// Rest syncs the file system, so that write-back of the linked binaries does not disturb the runs.
func (c *execution) Rest(context.Context, paired.Slot) error {
	return machine.SyncFS(c.lab.Work.Path)
}

// Run performs the given runs in groups. The size of a group is the number of runs that the benchmark keeps active at
// once.
func (c *execution) Run(ctx context.Context, turns []paired.Turn) iter.Seq2[paired.Outcome, error] {
	return func(yield func(paired.Outcome, error) bool) {
		for some := range slices.Chunk(turns, c.benchmark.Concurrent()) {
			outs, err := c.run(ctx, some)
			if err != nil {
				yield(paired.Outcome{}, err)
				return
			}
			for _, out := range outs {
				if !yield(out, nil) {
					return
				}
			}
		}
	}
}

// run performs one group of concurrent runs, each in its own temporary directory.
func (c *execution) run(ctx context.Context, turns []paired.Turn) ([]paired.Outcome, error) {
	r, first := c.lab.Progress, turns[0]
	r.Done = benchmark.RunsPerBlock*first.Done + first.Place - 1
	r.Total = benchmark.RunsPerBlock * first.Of
	r.Say(benchmark.RunName(first), "wait for quiet", "")
	// If the machine stays busy, the run proceeds and the interference is treated as noise.
	if _, err := machine.WaitQuiet(ctx, c.lab.Opt.Quiet.Between()); err != nil {
		return nil, err
	}
	if err := lab.RequireFree(c.lab.Work.Path, c.cfg.diskNeed()); err != nil {
		return nil, err
	}
	runs := make([]benchmark.Run, len(turns))
	for i, t := range turns {
		dir, err := c.lab.Work.Fresh()
		if err != nil {
			return nil, err
		}
		runs[i] = benchmark.Run{Program: c.programs[t.Side], Dir: dir, Turn: t, Profile: c.profile}
	}
	outs, err := c.benchmark.Run(ctx, runs, c.programOf)
	if err != nil {
		return nil, lab.BlameDisk(c.lab.Work.Path, err)
	}
	for i := range outs {
		outs[i].Dir = filepath.Base(runs[i].Dir)
		if err := c.lab.Work.Settle(runs[i].Dir); err != nil {
			return nil, err
		}
	}
	return outs, nil
}

func (c *execution) Look() paired.Reading { return paired.Look() }

// programOf returns the hash of the executable that a process runs. It identifies the executable by its inode, not by
// its name.
func (c *execution) programOf(pid int) (string, error) {
	running, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return "", fmt.Errorf("could not identify the executable of process %d: %w", pid, err)
	}
	for _, p := range c.programs {
		if info, err := os.Stat(p.Path); err == nil && os.SameFile(info, running) {
			return p.Hash, nil
		}
	}
	return "neither", nil
}
