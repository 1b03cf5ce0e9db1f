package leadership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/sleep"
)

const (
	drainPoll = 20 * time.Millisecond
	// safeToStopTimeout bounds the wait for other replicas to catch up, so that a dead replica cannot block a shutdown.
	safeToStopTimeout = 10 * time.Second
	// lingerIdle is how long clients must be quiet before a draining node stops waiting for them. It should exceed the
	// time between two records of a partition, so that each producer gets an error that makes it refresh its metadata.
	// Without an error, a franz-go client may take 5 s to refresh.
	lingerIdle = 500 * time.Millisecond
	lingerMax  = time.Second
)

// drainer holds the state of one graceful shutdown.
type drainer struct {
	*Config
	clients func() kafka.Stats
}

// Drain prepares a node with peers to stop without interrupting its clients. It takes these steps:
//
//  1. It marks the node as draining, so that the node receives no leadership.
//  2. It waits until the node's partitions have a majority in sync without the node.
//  3. It transfers every leadership that another replica can take.
//  4. It keeps answering for a moment, so that clients can ask for the new leaders.
//  5. It fences the node.
//
// Drain returns an error if ctx ends before step 3 is complete. The clients callback returns the counters of the Kafka
// server.
func Drain(ctx context.Context, cfg *Config, clients func() kafka.Stats) error {
	d := drainer{cfg, clients}
	start, led := time.Now(), d.Raft.Health().Leaders
	d.setPhase("fence", led) // from here on the node does not register again
	if err := fenceSelf(ctx, cfg, true, d.Meta.Change); err != nil {
		d.Log.Warn("could not mark the node as draining; draining anyway", "err", err)
	}
	d.waitUntilSafeToStop(ctx)
	for {
		left, err := transferAll(ctx, cfg)
		if err != nil {
			return err
		}
		d.setPhase("transfer", left)
		if left == 0 {
			break
		}
		if !sleep.For(ctx, drainPoll) {
			return fmt.Errorf("%w: %d leaderships could not be transferred", replica.ErrTimeout, left)
		}
	}
	d.linger(ctx)
	d.setPhase("leave", 0)
	if err := fenceSelf(ctx, cfg, false, d.Meta.Change); err != nil {
		d.Log.Info("could not fence this node; the controller will fence it", "err", err)
	}
	d.Log.Info("drained: all leaderships are transferred", "groups", led, "for",
		time.Since(start).Round(time.Millisecond))
	return nil
}

// setPhase reports the progress of a graceful shutdown to /readyz and to the event listener.
func (d drainer) setPhase(phase string, left int) {
	e := events.DrainPhase{Phase: phase, Left: left}
	d.Life.SetDrainPhase(e)
	d.Events.Event(e)
}

// waitUntilSafeToStop waits until no partition depends on this node for its majority.
func (d drainer) waitUntilSafeToStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, safeToStopTimeout)
	defer cancel()
	for first := true; ; first = false {
		left := countDependent(d.Meta.Image(), d.Meta.Node, d.Health.Of)
		if left == 0 {
			return
		}
		d.setPhase("wait", left)
		if first {
			d.Log.Info("delaying the stop: other replicas are not in sync yet", "partitions", left)
		}
		if !sleep.For(ctx, drainPoll) {
			d.Log.Error("stopping although other replicas are not in sync: writes will wait until they are",
				"partitions", left)
			return
		}
	}
}

// countDependent returns the number of partitions that would lose their in-sync majority if this node (self) stopped.
// It ignores partitions with one or two replicas, which need every replica anyway. It returns 0 if another node is
// stopping, because the whole cluster may be stopping.
func countDependent(img *metadata.Image, self ids.NodeID, of func(ids.NodeID) health.State) (count int) {
	if slices.ContainsFunc(img.Brokers(), func(b *metadata.Broker) bool {
		s := of(b.Node)
		stopping := s.Stopping || s.Draining && !s.DiskFull
		return stopping && !s.Fenced && b.Node != self
	}) {
		return 0
	}
	for p := range replicatedOn(img, self) {
		voters := len(p.Replicas)
		if p.Base != nil { // the replicas that a reassignment adds do not vote yet
			voters = len(p.Base)
		}
		running, dependable := 1, 0 // only the first count includes this node
		for _, node := range p.ISR {
			if s := of(node); node != self && !s.Down() {
				running++
				if s.Dependable() {
					dependable++
				}
			}
		}
		if majority := ids.Majority(voters); voters > majority && running >= majority && dependable < majority {
			count++
		}
	}
	return count
}

// linger gives clients time to ask this node for the new leaders. It returns when no client has sent Produce or
// Metadata for lingerIdle, or after lingerMax, or at once if no client is connected. The node must not be fenced
// earlier: if librdkafka 2.16 learns of a new leader and a missing broker at the same time, it may send nothing to the
// partition for a second.
func (d drainer) linger(ctx context.Context) {
	requests := func() int64 {
		s := d.clients()
		return s.Requests["Produce"] + s.Requests["Metadata"]
	}
	if d.clients().Connections == 0 {
		return
	}
	d.setPhase("linger", 0)
	ctx, cancel := context.WithTimeout(ctx, lingerMax)
	defer cancel()
	last, lastAt := requests(), time.Now()
	for time.Since(lastAt) < lingerIdle && sleep.For(ctx, drainPoll) {
		if now := requests(); now != last {
			last, lastAt = now, time.Now()
		}
	}
}
