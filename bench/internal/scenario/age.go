package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/internal/proc"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// visitPause is the time between two visits.
	visitPause = 5 * time.Second
	// ageTimeout limits how long a node may take to stop, and to start and catch up.
	ageTimeout = 5 * time.Minute
	// ageLagMax is how far a node that has caught up may be behind. A slow machine must not end the run.
	ageLagMax = 2 * time.Second
)

// ageRun is one measurement of an Age. One goroutine runs each lasting load, one goroutine takes the samples, and the
// caller's goroutine takes turns between visits and restarts.
type ageRun struct {
	Age
	env     *lab.CellEnv
	cluster *faultCluster
	history *ageHistory

	mu    sync.Mutex // guards found
	found map[string]float64
}

// Measure runs the load, and stores the time series and their growth. If a node exits or a load ends early, the
// repetition keeps the series up to that moment.
func (a Age) Measure(ctx context.Context, b *lab.CellEnv) (err error) {
	r := &ageRun{Age: a, env: b, found: b.Rep.Values}
	r.cluster = &faultCluster{env: b, kafka: a.Kafka, lagMax: ageLagMax}
	if !a.Kafka {
		if r.cluster.flags, err = process.SettingsArgs(b.Dir, a.dynoSettings()); err != nil {
			return err
		}
		containers := r.limitMemory()
		defer func() {
			for _, c := range containers {
				err = errors.Join(err, c.Close())
			}
		}()
	}
	return r.cluster.run(ctx, func(c *faultCluster) error {
		err := r.run(ctx)
		death := c.died()
		switch {
		case ctx.Err() != nil || r.history == nil || errors.Is(err, process.ErrViolation):
			return err
		case death != nil:
			b.Rep.Status, b.Rep.Problem = record.Failed, death.Error()
		case err != nil:
			b.Rep.Status, b.Rep.Problem = record.Invalid, err.Error()
		}
		return nil
	})
}

// limitMemory puts each node into a container. If that is not possible, it sets the GOMEMLIMIT that a node would choose
// in such a container.
func (r *ageRun) limitMemory() (containers []*process.Container) {
	for i := range r.cluster.wrappers {
		c, err := process.NewContainer(r.MemoryBytes)
		if err != nil {
			r.env.Lab.CautionOnce("only GOMEMLIMIT limits the nodes' memory, because this user cannot create a " +
				"memory cgroup")
			r.cluster.wrappers[i] = []string{"env", Setup{Nodes: 1, MemoryBytes: r.MemoryBytes}.memoryLimit()}
			continue
		}
		containers, r.cluster.wrappers[i] = append(containers, c), c.Command()
	}
	if len(containers) == faultNodes {
		r.env.Observe("memory", "each node ran in a cgroup of "+conclusion.ByteWord(r.MemoryBytes))
	}
	return containers
}

func (r *ageRun) run(ctx context.Context) error {
	c := r.cluster
	if err := c.await(ctx, ageTimeout, r.checkServing); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	specs := r.lastingLoads()
	r.history = newAgeHistory(c, r.Duration)
	sending := make(chan struct{}, len(specs))
	var running sync.WaitGroup
	for i, spec := range specs {
		announce := sync.OnceFunc(func() { sending <- struct{}{} })
		running.Go(func() {
			err := r.load(ctx, spec, func(p loadgen.Progress) {
				if p.Phase == "measure" {
					announce()
					r.history.noteProgress(spec.Topic, p, i == 0)
				}
			})
			if err != nil {
				fail(err)
			}
		})
	}
	r.env.Lab.Progress.Say(r.env.Name, "create the topics", "")
	for range specs {
		select {
		case <-sending:
		case <-ctx.Done():
		}
	}
	running.Go(func() {
		if err := r.history.record(ctx); err != nil {
			fail(err)
		}
	})
	if err := r.disturb(ctx); err != nil {
		fail(err)
	}
	r.env.Lab.Progress.Say(r.env.Name, "verify", "")
	running.Wait()
	r.history.store(r.env.Rep)
	return context.Cause(ctx)
}

// checkServing checks that all nodes serve, and that the coordinators of some groups and transactions answer. The first
// check creates the internal topics, which may take longer than a load waits.
func (r *ageRun) checkServing(ctx context.Context) error {
	if _, err := r.cluster.findRoles(ctx); err != nil {
		return err
	}
	const coordinators = 8
	return process.Parallel(coordinators, func(i int) error {
		id := fmt.Sprint("check-", i)
		client, err := r.cluster.client(r.cluster.brokers(), kgo.TransactionalID(id))
		if err != nil {
			return err
		}
		defer client.Close()
		if _, _, err := client.ProducerID(ctx); err != nil {
			return err
		}
		_, err = kadm.NewClient(client).FetchOffsets(ctx, id)
		return err
	})
}

// load runs one load to its end, and adds up its counts. Error: process.ErrViolation.
func (r *ageRun) load(ctx context.Context, spec lab.LoadSpec, progress func(loadgen.Progress)) error {
	spec.Brokers, spec.Seed = r.cluster.brokers(), r.env.Seed
	res, err := lab.GenerateLoad(ctx, r.env.Lab, spec, progress)
	if err != nil {
		return fmt.Errorf("load on %s: %w", spec.Topic, err)
	}
	r.count(&res, spec.Live)
	if res.Violation != "" {
		return fmt.Errorf("%w: topic %s: %s", process.ErrViolation, spec.Topic, res.Violation)
	}
	return nil
}

// count counts the records of the compacted topic separately, because only the last record of each key is read back.
func (r *ageRun) count(res *cell.LoadResult, allRead bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	report := &res.Report
	if allRead {
		r.found["acked"] += float64(report.Acked)
	} else {
		r.found["compacted_acked"] += float64(report.Acked)
	}
	r.found["errors"] += float64(report.Failed + report.Unknown)
	for name, n := range map[string]*int64{
		"lost": report.Lost, "duplicated": report.Duplicated, "reordered": report.Reordered,
		"corrupted": report.Corrupted, conclusion.ValueUnchecked: report.Unchecked,
	} {
		if n != nil {
			r.found[name] += float64(*n)
		}
	}
}

// restartOf returns the node and the signal of the nth restart. A restart frees the memory that a node has leaked, so
// the first node keeps running. Each four restarts stop and kill each other node once.
func restartOf(n int) (node int, signal syscall.Signal) {
	return 1 + n%2, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGTERM}[n%4]
}

// disturb runs the visits and the restarts, which are spread evenly over the run. At the end it kills the first node,
// which must start again with the whole history of the run.
func (r *ageRun) disturb(ctx context.Context) error {
	begun, period := time.Now(), r.Duration/time.Duration(r.Restarts)
	restarts, visits := 0, 0
	for time.Since(begun) < r.Duration {
		var err error
		if restarts < r.Restarts && time.Since(begun) >= period*time.Duration(restarts)+period/2 {
			node, signal := restartOf(restarts)
			err = r.restart(ctx, node, signal)
			restarts++
		} else {
			err = r.runVisit(ctx, visits)
			visits++
		}
		if err == nil {
			err = errors.Join(proc.Sleep(ctx, min(visitPause, r.Duration-time.Since(begun))), r.cluster.died())
		}
		if err != nil {
			return err
		}
	}
	if restarts < r.Restarts {
		r.env.Lab.Caution(fmt.Sprintf("%s: the visits and the restarts were so slow that only %d of %d restarts fit "+
			"into the run", r.env.Name, restarts, r.Restarts))
	}
	select {
	case <-r.history.complete:
		return r.restart(ctx, 0, syscall.SIGKILL)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *ageRun) runVisit(ctx context.Context, n int) error {
	spec, temporary := r.visit(n)
	if err := r.load(ctx, spec, nil); err != nil || !temporary {
		return err
	}
	return r.cluster.await(ctx, ageTimeout, func(ctx context.Context) error {
		_, err := kadm.NewClient(r.cluster.admin).DeleteTopic(ctx, spec.Topic)
		if errors.Is(err, kerr.UnknownTopicOrPartition) { // an attempt that timed out has deleted the topic
			return nil
		}
		return err
	})
}

// restart ends a node, starts it again, and waits until it has caught up with the busy topic.
func (r *ageRun) restart(ctx context.Context, node int, signal syscall.Signal) error {
	c := r.cluster
	r.env.Lab.Progress.Say(r.env.Name, "restart", fmt.Sprintf("node %d is %v", node+1, signal))
	r.history.noteStop(node)
	if _, err := c.nodes[node].End(signal, ageTimeout); err != nil {
		return err
	}
	begun := time.Now()
	if err := c.start(node); err != nil {
		return err
	}
	r.history.noteStart(node, c.nodes[node].Cmd.Process.Pid)
	caughtUp := func(ctx context.Context) error { return c.checkCaughtUp(ctx, busyTopic) }
	if err := c.await(ctx, ageTimeout, caughtUp); err != nil {
		return fmt.Errorf("wait until node %d has caught up: %w", node+1, err)
	}
	r.history.notePeak(node)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found["restarts"]++
	r.found["slowest_recovery"] = max(r.found["slowest_recovery"], float64(time.Since(begun)))
	return nil
}
