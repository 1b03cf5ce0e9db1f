package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/internal/proc"
	"dyno/internal/textfile"
	"dyno/loadgen"

	"golang.org/x/sys/unix"
)

const (
	// writebackPause is the default pause before a run, if both sides share a machine that dyno cannot sync. By
	// default, Linux writes a dirty page back after 30 s, and looks for such pages every 5 s.
	writebackPause = 35 * time.Second
	// switchTimeout limits the switch command, and then the wait for the cluster to recover from it.
	switchTimeout = 10 * time.Minute
)

// syncAll writes back all file systems, because those of the brokers are not known. Tests replace it.
var syncAll = unix.Sync

// clusterRuns performs the runs of a comparison of clusters. All runs of a side use the same topics.
type clusterRuns struct {
	sequence
	req       *Clusters
	load      *anybroker.Load
	described *conclusion.Clusters
	clusters  []*anybroker.Cluster // A and B, or only A with a switch command
	switched  bool                 // whether the switch command has been started
	broken    bool                 // whether a broker was lost, so that waiting for it is futile
	sync      bool                 // whether both sides have brokers on this machine
	pause     time.Duration

	// Only a comparison of images knows the brokers' CPU seconds, and the machine of each agent.
	cpu      func(context.Context, paired.Side) float64
	machines map[string]string
}

// earlyEnd is an error that ends the comparison with a verdict.
type earlyEnd struct{ paired.End }

func (e earlyEnd) Error() string { return e.Unfit + e.Broken }

func unmeasurable(format string, args ...any) error {
	return earlyEnd{paired.End{Unfit: fmt.Sprintf(format, args...)}}
}

// letters names the two sides of a comparison of clusters.
var letters = map[paired.Side]string{paired.Base: "A", paired.Head: "B"}

func (c *clusterRuns) cluster(side paired.Side) *anybroker.Cluster {
	if side == paired.Base {
		return c.clusters[0]
	}
	return c.clusters[len(c.clusters)-1]
}

// open connects to the clusters, creates the topics and reads the settings. The caller must call close even after an
// error.
func (c *clusterRuns) open(ctx context.Context) error {
	for i, e := range []anybroker.Endpoint{c.req.A, c.req.B} {
		if len(e.Brokers) == 0 {
			continue
		}
		cluster, err := anybroker.Connect(ctx, e)
		if err != nil {
			return fmt.Errorf("cluster %s: %w (check --%s and the login in --%[3]s-config)", letters[sides[i]], err,
				strings.ToLower(letters[sides[i]]))
		}
		c.clusters = append(c.clusters, cluster)
	}
	if err := c.awaitAgents(ctx); err != nil {
		return err
	}
	for i, cluster := range c.clusters {
		cfg := c.load.Config
		if cfg.Topic == "" {
			cfg.Topic = newTopicName()
		} else if i == 1 && cluster.ID == c.clusters[0].ID { // both sides may be the same cluster
			cfg.Topic = strings.ReplaceAll(cfg.Topic, ",", "-b,") + "-b"
		}
		if err := cluster.CreateTopics(ctx, cfg); err != nil {
			return fmt.Errorf("cluster %s: %w", letters[sides[i]], err)
		}
		fmt.Fprintf(c.lab.Opt.Err, "created topic %s on cluster %s\n", cfg.Topic, letters[sides[i]])
	}
	var settings [2]anybroker.Settings
	for i, side := range sides {
		if err := c.switchTo(ctx, side); err != nil {
			return err
		}
		settings[i] = c.cluster(side).Settings(ctx)
	}
	c.described.Settings = anybroker.CompareSettings(settings[0], settings[1])
	c.planWriteback(ctx)
	return ctx.Err()
}

// awaitAgents waits for the agents, if there are any, so that a missing agent ends the comparison before it changes a
// cluster.
func (c *clusterRuns) awaitAgents(ctx context.Context) error {
	if wait := c.lab.Opt.Agents.Wait; wait != nil {
		c.lab.Progress.Clear()
		return wait(ctx)
	}
	return nil
}

// planWriteback decides how to keep the writeback of one run out of the next run, if both sides share a machine.
func (c *clusterRuns) planWriteback(ctx context.Context) {
	other := c.cluster(paired.Head).Machines(ctx)
	shared := slices.DeleteFunc(c.cluster(paired.Base).Machines(ctx), func(m string) bool {
		return !slices.Contains(other, m)
	})
	c.sync, c.pause = slices.Contains(shared, anybroker.ThisMachine), max(c.req.Pause, 0)
	if c.sync {
		neighbour := "the load generator"
		if c.load.Agents > 0 {
			neighbour = "the coordinator and any local agents"
		}
		c.lab.CautionLast("A and B share this machine with " + neighbour + ", so dyno synced the disks before each run")
	} else if len(shared) > 0 && c.req.Pause == 0 {
		c.pause = writebackPause
		fmt.Fprintf(c.lab.Opt.Err,
			"A and B share a machine, so each run waits %v for writeback; --pause changes that\n",
			c.pause)
	}
}

// confirm has nothing to add, because each run has checked its cluster.
func (c *clusterRuns) confirm(context.Context) error { return nil }

// close restores the setting and deletes the topics, even if ctx has ended. A topic that cannot be deleted is only a
// warning, so that the verdict on a failed cluster is not lost.
func (c *clusterRuns) close(ctx context.Context) (err error) {
	if ctx.Err() != nil {
		c.lab.Progress.Clear()
		fmt.Fprintln(c.lab.Opt.Err,
			"cleaning up; another Ctrl-C would leave the topics and any switched setting behind")
	}
	if c.switched {
		ctx := context.WithoutCancel(ctx)
		if err = c.runSwitch(ctx, paired.Base); err != nil {
			err = fmt.Errorf("setting a was not restored: %w", err)
		} else if !c.broken { // the command may have restarted brokers; if they stay down, the deletion reports it
			_ = c.clusters[0].AwaitWhole(ctx, switchTimeout)
		}
	}
	for i, cluster := range c.clusters {
		c.lab.Progress.Say(letters[sides[i]], "delete topics", "")
		if err := cluster.DeleteTopics(ctx); err != nil {
			note := fmt.Sprintf("cluster %s: %v", letters[sides[i]], err)
			c.lab.CautionLast(note)
			c.lab.Warn(note)
		}
		cluster.Close()
	}
	return err
}

// switchTo runs the switch command, if there is one, and waits until the cluster has recovered.
func (c *clusterRuns) switchTo(ctx context.Context, side paired.Side) error {
	if c.req.Switch == "" {
		return nil
	}
	c.switched = true
	if err := c.runSwitch(ctx, side); err != nil {
		return err
	}
	c.lab.Progress.Say(letters[side], "wait for all brokers", "")
	if err := c.clusters[0].AwaitWhole(ctx, switchTimeout); err != nil {
		c.broken = ctx.Err() == nil
		return unmeasurable("the cluster did not recover from the switch to %s: %v", letters[side], err)
	}
	return nil
}

func (c *clusterRuns) runSwitch(ctx context.Context, side paired.Side) error {
	c.lab.Progress.Say(letters[side], "switch", "")
	ctx, cancel := context.WithTimeoutCause(ctx, switchTimeout, fmt.Errorf("it took longer than %v", switchTimeout))
	defer cancel()
	cfg, word := &c.clusters[0].Config, strings.ToLower(letters[side])
	log, err := filepath.Abs(filepath.Join(c.lab.Work.Path, "switch.log"))
	if err == nil {
		// The command may restart brokers, which must outlive it.
		err = process.Shell{Script: strings.TrimSpace(c.req.Switch) + ` "$@"`, Args: []string{word}, Log: log,
			Detach: true, Env: append(os.Environ(), "DYNO_BROKERS="+strings.Join(cfg.Brokers, ","),
				"DYNO_TOPICS="+strings.Join(cfg.TopicNames(), " "))}.Run(ctx)
	}
	if err != nil {
		return fmt.Errorf("the switch command failed for %s: %w", word, err)
	}
	return nil
}

// settling returns the load that brings a cluster to its steady state. It also measures the generator's capacity.
func settling(cfg loadgen.Config, limit time.Duration) loadgen.Config {
	cfg.UntilSteady = true
	cfg.Duration = limit
	cfg.Warmup = 0
	cfg.ProbeDuration = 0
	cfg.Verify = cfg.VerifyLive // reading a compacted topic back after minutes of load would take minutes more
	return cfg
}

// settle loads each side until it is steady, or until the time limit.
func (c *clusterRuns) settle(ctx context.Context) error {
	if c.req.Settle < 0 {
		return nil
	}
	c.lab.Progress.Total = len(sides)
	for i, side := range sides {
		c.lab.Progress.Done = i
		cluster := c.cluster(side)
		out, r, err := c.run(ctx, letters[side]+" until steady", side, settling(cluster.Config, c.req.Settle))
		if err != nil {
			return err
		}
		if r == nil || r.SteadyReached == nil {
			return unmeasurable("cluster %s could not be loaded: %s", letters[side], out.Problem)
		}
		if r.Saturated == loadgen.BottleneckGenerator {
			c.lab.CautionLast(fmt.Sprintf("the load generator limited cluster %s, which can hide a difference: %s",
				letters[side], r.Detail.Why))
		}
		c.described.Settled = append(c.described.Settled, conclusion.Settled{Steady: *r.SteadyReached,
			Seconds: r.Detail.Window.Seconds()})
	}
	return nil
}

func (c *clusterRuns) measure(ctx context.Context, t paired.Turn, side paired.Side) (paired.Outcome, error) {
	name := (&conclusion.Verdict{Clusters: c.described}).Named(benchmark.RunName(t))
	out, _, err := c.run(ctx, name, side, seeded(c.cluster(side).Config, t))
	return out, err
}

// run prepares one side and loads it once. The switch command runs even if the setting does not change, so that it
// disturbs all runs equally.
func (c *clusterRuns) run(ctx context.Context, name string, side paired.Side,
	cfg loadgen.Config) (out paired.Outcome, r *loadgen.Result, err error) {
	if err := c.switchTo(ctx, side); err != nil {
		return out, nil, err
	}
	if c.sync && !c.load.Sequential || c.pause > 0 {
		c.lab.Progress.Say(name, "wait for writeback", "")
	}
	if c.sync {
		syncAll()
	}
	if err := proc.Sleep(ctx, c.pause); err != nil {
		return out, nil, err
	}
	letter, cluster := letters[side], c.cluster(side)
	var asking time.Duration // a stall may fall into the checks around the run
	check := func() error {
		defer func(began time.Time) { asking = max(asking, time.Since(began)) }(time.Now())
		return cluster.Lost(ctx)
	}
	lost := check()
	if lost == nil {
		if out, r, err = c.generate(ctx, name, side, cfg); err != nil {
			return out, r, err
		}
		lost = check()
		out.LongestMS = max(out.LongestMS, float64(asking.Milliseconds()))
	}
	switch {
	case out.Status == paired.Failed && side == paired.Head:
		err = earlyEnd{paired.End{Broken: out.Problem}}
	case out.Status == paired.Failed:
		err = unmeasurable("cluster A broke a promise, so it cannot be the reference: %s", out.Problem)
	case lost != nil:
		c.broken = ctx.Err() == nil
		err = unmeasurable("cluster %s lost a broker: %v", letter, lost)
	case r != nil && r.Throttled > 0:
		err = unmeasurable(
			"cluster %s throttled the load for %v, so the runs would measure its quota: lower the rate, "+
				"or raise the quota", letter, r.Throttled.Round(time.Millisecond))
	}
	return out, r, cmp.Or(ctx.Err(), err)
}

// generate sends the load of one run, and adds what the generators did to the result.
func (c *clusterRuns) generate(ctx context.Context, name string, side paired.Side,
	cfg loadgen.Config) (out paired.Outcome, r *loadgen.Result, err error) {
	var cpu func() float64
	if c.cpu != nil {
		cpu = func() float64 { return c.cpu(ctx, side) }
	}
	if out, r, err = c.load.Run(ctx, c.lab, name, cfg, cpu); errors.Is(err, loadgen.ErrAgent) {
		return out, r, unmeasurable("%s", textfile.PrintableLine(err.Error()))
	} else if r == nil {
		return out, r, err
	}
	g := c.described.Generators
	g.Runs++
	if r.Saturated == loadgen.BottleneckGenerator {
		g.Limited++
	}
	if fleet := r.Detail.Fleet; fleet != nil {
		for _, a := range fleet.Agents {
			g.Add(conclusion.Generator{Name: a.Name, Machine: c.machines[a.Name], CPUSeconds: a.ClientCPUS})
		}
	}
	return out, r, err
}
