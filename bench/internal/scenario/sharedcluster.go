package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/internal/proc"
	"dyno/loadgen"
)

// SharedCluster is a warm cluster on which several Everyday loads run. The topic of a load is deleted before the next
// load starts, and the backlog is kept.
type SharedCluster struct {
	*testbed
	base       Everyday // describes the cluster and its backlog
	filled     bool     // fillBacklog has run
	fillErr    error    // the result of fillBacklog
	topics     int      // number of calls of newTopic
	topic      string   // topic of the latest load; "" if it was deleted
	usedBefore int64    // the cluster's disk use before that topic was created, in bytes
}

const (
	backlogTopic = "backlog"
	warmupRate   = 2000 // records/s at which Kafka warms up with small requests
)

// Fixture returns a fixture that starts a SharedCluster. The backlog has the partitions and the producer of e.
func (e Everyday) Fixture(name string) *lab.Fixture {
	with := func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
		return withTestbed(ctx, b, e.Setup, func(ctx context.Context, t *testbed) error {
			c := &SharedCluster{testbed: t, base: e}
			if e.Kafka {
				if err := c.warmJVMs(ctx); err != nil {
					return err
				}
			}
			return measure(ctx, c)
		})
	}
	return &lab.Fixture{Name: name, With: with}
}

// EverydayLoad is one of the methods Paced, Saturated, KafkaTool, ColdBacklog and FanOut.
type EverydayLoad func(Everyday, context.Context, *SharedCluster) error

// Measure returns the Measure function of a lab.Cell whose fixture comes from Everyday.Fixture.
func (e Everyday) Measure(load EverydayLoad) func(context.Context, *lab.CellEnv) error {
	return func(ctx context.Context, b *lab.CellEnv) error {
		c := b.Shared.(*SharedCluster)
		c.env = b
		c.trial.Name = b.Name
		c.Setup = c.base.Setup
		err := c.deleteTopic(ctx)
		if err == nil {
			err = load(e, ctx, c)
		}
		if lost := c.cluster.Whole(); lost != nil && ctx.Err() == nil {
			return errors.Join(err, lost) // No further load can use the cluster.
		}
		return markInvalid(ctx, b, err)
	}
}

// warmJVMs writes the backlog at full speed, and then runs producers and consumers with small requests. Together, these
// loads last at least WarmupKafka.
func (c *SharedCluster) warmJVMs(ctx context.Context) error {
	begun, least := time.Now(), c.base.WarmupKafka
	if err := c.fillBacklog(ctx); err != nil {
		return err
	}
	spec := c.spec(process.LoadTopic, Client{Producers: 2}, max(least/3, least-time.Since(begun)))
	spec.Rate, spec.Shape.Consumers = warmupRate, readers
	_, err := c.start(ctx, "warm up", spec).Wait()
	return err
}

// fillBacklog writes the backlog unless it exists. On dyno, another topic then pushes the backlog out of the WAL.
func (c *SharedCluster) fillBacklog(ctx context.Context) error {
	if !c.filled {
		c.filled = true
		c.fillErr = c.base.fill(ctx, c.testbed, backlogTopic, c.base.BacklogBytes)
		if c.fillErr == nil && !c.Kafka {
			c.fillErr = c.base.fill(ctx, c.testbed, "newer", c.BudgetBytes)
		}
	}
	return c.fillErr
}

// newTopic creates the topic of a load. It writes to every partition, so that the load pays neither for the first
// elections nor for opening files.
func (c *SharedCluster) newTopic(ctx context.Context, setup Setup) (err error) {
	c.say("create the topic", "")
	if c.usedBefore, err = allocatedBytes(c.trial.Dir); err != nil {
		return err
	}
	c.topics++
	c.Setup, c.topic = setup, fmt.Sprintf("load-%d", c.topics)
	if err := c.createTopic(ctx, c.topic, -1); err != nil {
		return err
	}
	spec := c.spec(c.topic, Client{Producers: 1, RoundRobin: true}, 0)
	spec.Shape.Workload.Keys = loadgen.Keys{}
	_, err = c.trial.Preload(ctx, c.cluster, spec, 2*int64(c.Partitions), c.track("")).Wait()
	return err
}

// deleteTopic deletes the topic of the previous load, and waits until the brokers have freed its disk space.
func (c *SharedCluster) deleteTopic(ctx context.Context) error {
	if c.topic == "" {
		return nil
	}
	c.say("delete the previous topic", "")
	if _, err := c.admin.DeleteTopic(ctx, c.topic); err != nil {
		return fmt.Errorf("delete topic %s: %w", c.topic, err)
	}
	c.topic = ""
	limit := c.usedBefore + 2*int64(c.Nodes)*c.BudgetBytes // dyno keeps its WAL and its spare segments.
	for begun := time.Now(); ; {
		if err := proc.Sleep(ctx, time.Second); err != nil {
			return err
		}
		used, err := allocatedBytes(c.trial.Dir)
		if err != nil || used <= limit {
			return errors.Join(err, machine.SyncFS(c.trial.Dir))
		}
		if time.Since(begun) > time.Minute {
			c.env.Lab.Caution(fmt.Sprintf("%s: the deleted topic of the previous load still used %d MB", c.env.Name,
				(used-c.usedBefore)/1e6))
			return nil
		}
	}
}

// counters waits for the writeback, and returns the disk's counters. It adds the brokers' metrics for dyno, and the
// number of records in the load's topic for Kafka.
func (c *SharedCluster) counters(ctx context.Context) (s lab.Sample, err error) {
	if err := machine.SyncFS(c.trial.Dir); err != nil {
		return s, err
	}
	s.Written, _ = machine.DiskWritten(c.trial.Dir)
	s.Read, _ = machine.DiskRead(c.trial.Dir)
	if c.Kafka {
		s.Acked, err = c.liveBytes(ctx, c.topic)
		s.Acked /= int64(c.RecordBytes)
	} else {
		s.Brokers, err = c.cluster.Sample(ctx, c.env.Http)
	}
	if err != nil {
		return s, fmt.Errorf("%w: read the brokers' counters: %w", process.ErrInvalid, err)
	}
	return s, nil
}
