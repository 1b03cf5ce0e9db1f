package compare

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/build"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/kube"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/loadgen"
)

// Clusters selects a comparison of two running clusters, of two settings of one cluster, or of two images. A zero field
// selects the default.
type Clusters struct {
	A, B anybroker.Endpoint // with Switch, B must be empty
	// Switch, if set, is a shell command that changes a setting of cluster A. The word a or b is appended to it. The
	// two settings are then compared, and setting a is restored at the end.
	Switch string
	// Images, if it names an image, makes the comparison deploy both clusters itself. It must then run in a pod of the
	// manifest that `dyno compare --kubernetes` prints, and A, B and Switch must be empty.
	Images kube.Config
	// Load describes the records, their pace and the topics. Without a rate or a closed loop, it saturates the
	// clusters. Its brokers, login and duration are ignored. The default name of the topic is random.
	Load loadgen.Config
	// Settle limits how long each cluster is loaded until it is steady. The default is 5 min. A negative value skips
	// that load. With Images, it is the length of that load after each start, and the default is 3 s.
	Settle time.Duration
	// Pause is the idle time before each run. The default is 35 s if the clusters share a machine other than this one,
	// and otherwise none. A negative value means none.
	Pause time.Duration
	// Command is stored in the result as the command that repeats the comparison. It must not contain absolute paths.
	Command string
}

// pairRuns is the paired.Environment of a comparison of clusters or images.
type pairRuns interface {
	paired.Environment
	measure(ctx context.Context, t paired.Turn, side paired.Side) (paired.Outcome, error)
	open(context.Context) error    // the caller must call close even after an error
	settle(context.Context) error  // loads both sides before the first block
	confirm(context.Context) error // called after the last block
	close(context.Context) error
}

// runClusters is the part of Run that compares two clusters. It lists their settings, creates topics, loads each
// cluster until it is steady, and then runs the blocks. It never resumes, because the clusters may have changed.
func runClusters(ctx context.Context, opt lab.Options, cfg *Comparison) (_ *conclusion.Verdict, err error) {
	runs, err := newClusterRuns(&opt, cfg)
	if err != nil || opt.CheckOnly {
		return nil, err
	}
	var env pairRuns = runs
	if runs.described.Images != nil {
		env = &imageRuns{clusterRuns: runs, plan: &cfg.plan}
	}
	s := &session{cfg: cfg, measures: runs.load, base: build.Commit{Hash: "A"}, head: build.Commit{Hash: "B"},
		clusters: runs.described}
	if s.lab, err = lab.Open(ctx, &opt, 0, 0); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.lab.Close()) }()
	for _, note := range runs.load.Notes {
		s.lab.CautionLast(note)
	}
	runs.sequence = sequence{lab: s.lab, load: runs.load, measure: env.measure}
	config := s.described()
	config["unique"] = rand.Text() // prevents resuming
	led, err := s.openLedger(opt.Results, "", config, cfg.Seed)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, led.Close()) }()
	if err = env.open(ctx); err == nil {
		s.lab.Progress.Clear()
		fmt.Fprintf(opt.Err, "%s\n%s\n", strings.Join(s.clusters.Differences(), "\n"), runs.estimate(cfg))
		err = env.settle(ctx)
	}
	var end paired.End
	if err == nil {
		end, err = s.runBlocks(ctx, led, env)
	}
	if err == nil {
		err = env.confirm(ctx)
	}
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("interrupted (%w)", ctx.Err())
	} else if early, ok := errors.AsType[earlyEnd](err); ok {
		end, err = early.End, nil
	}
	return s.publishClusters(led, end, errors.Join(err, env.close(ctx)))
}

// publishClusters writes the result. After a failure, it keeps the finished runs but leaves no latest verdict.
func (c *session) publishClusters(led *paired.Ledger, end paired.End, failure error) (*conclusion.Verdict, error) {
	if failure != nil && !slices.ContainsFunc(led.Lines, func(l paired.Line) bool { return l.Run != nil }) {
		return nil, errors.Join(failure, led.Done())
	}
	if end == (paired.End{}) {
		end.Unfit = fmt.Sprintf("the comparison was cut short after %d blocks", led.Kept())
	}
	v, err := c.publish(led, end, c.progress(led), nil)
	if err != nil || failure == nil {
		return v, errors.Join(failure, err)
	}
	return nil, errors.Join(failure,
		fmt.Errorf("the measurements are in %s", filepath.Join(c.lab.Opt.Results, v.Result)),
		ForgetVerdict(*c.lab.Opt))
}

// newClusterRuns fills in the defaults and rejects an invalid request before any cluster is contacted. Error: ErrUsage.
func newClusterRuns(opt *lab.Options, cfg *Comparison) (*clusterRuns, error) {
	req := *cfg.Clusters
	a, b := strings.Join(req.A.Brokers, ","), strings.Join(req.B.Brokers, ",")
	images := req.Images.A+req.Images.B != ""
	switch {
	case cfg.Base != "" || cfg.Head != "" || cfg.Project != "":
		return nil, fmt.Errorf(
			"%w: compare either commits or clusters: --base, --head and --project cannot be combined "+
				"with --a, --workload or another flag for clusters", process.ErrUsage)
	case images && a+b+req.Switch != "":
		return nil, fmt.Errorf("%w: compare either images or clusters: --a-image and --b-image cannot be combined "+
			"with --a, --b or --switch", process.ErrUsage)
	case images:
		if err := req.Images.Prepare(); err != nil {
			return nil, err
		}
	case a == "" || (b == "") == (req.Switch == ""):
		return nil, fmt.Errorf(
			"%w: name cluster A with --a, and either cluster B with --b or a command that changes a "+
				"setting of A with --switch", process.ErrUsage)
	case req.Switch != "":
		a, b = a+" with setting a", a+" with setting b"
	}
	load := &anybroker.Load{Lane: anybroker.LaneClusters, Config: req.Load,
		Facts: map[string]any{conclusion.ConfigCommand: req.Command}}
	described := &conclusion.Clusters{A: a, B: b}
	if images {
		described = prepareImages(&req, load)
	}
	cfg.Base = "A"
	cfg.Head = "B"
	req.Settle = cmp.Or(req.Settle, 5*time.Minute)
	if err := cfg.prepareLoad(opt, load, time.Second, 5*time.Second); err != nil {
		return nil, err
	}
	if err := anybroker.Validate(settling(load.Config, req.Settle)); err != nil && req.Settle > 0 && !images {
		return nil, fmt.Errorf("%w (in the load that --settle %v limits; --settle 0 skips that load)", err, req.Settle)
	}
	load.Config.TopicConfigs = anybroker.BoundedConfigs(&load.Config)
	described.Generators = &conclusion.Generators{}
	return &clusterRuns{req: &req, load: load, described: described}, nil
}

// estimate says how long the comparison takes.
func (c *clusterRuns) estimate(cfg *Comparison) string {
	pause := c.pause + c.load.RunTime() - cfg.Warmup - cfg.Window
	if c.described.Images == nil {
		return "once both sides are steady, " + cfg.loadDuration(pause)
	}
	perStart := 1
	if s := cfg.plan.Rule.Sequential; s != nil {
		perStart = s.PerStart
	}
	return cfg.loadDuration(pause + c.req.startTime()/time.Duration(benchmark.RunsPerBlock*perStart))
}

// newTopicName returns a name that no existing topic has.
func newTopicName() string { return "dyno-compare-" + strings.ToLower(rand.Text()[:10]) }
