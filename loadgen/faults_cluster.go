package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/replicas"
)

// This file connects the faults with what the cluster's metadata says.

// ReplicaStep describes the leaders and the in-sync replicas from a time on; see Detail.Replicas.
type ReplicaStep = replicas.Step

// FaultEnvironment returns the variables DYNO_LEADER, DYNO_LEADER_ADDRESS and DYNO_CONTROLLER as NAME=VALUE, given the
// context of a Fault's Run. The leader is the broker that leads most of the load's partitions. The function fails if
// the command uses a variable whose value is not known.
func FaultEnvironment(ctx context.Context, command string) ([]string, error) {
	return fault.RolesOf(ctx).Environment(command)
}

// faultedLoad implements fault.Load.
type faultedLoad struct{ *session }

func (s faultedLoad) Elapsed() time.Duration { return time.Duration(s.clk.now() - s.start) }

// effectWait is how long a command may take to affect a replica after it has returned, as a graceful stop does.
const effectWait = 30 * time.Second

func (s faultedLoad) AwaitSync(ctx context.Context, previous time.Duration) bool {
	tracker, since := s.events.replicas, s.clk.now()
	for sleep.For(ctx, watchEveryMin/2) {
		hasHadEffect := tracker.WasUnsafeSince(s.start + int64(previous))
		if (hasHadEffect || s.clk.now()-since > int64(effectWait)) && tracker.SafeSince(since) {
			return true
		}
	}
	return false
}

func (s faultedLoad) Schedule(command int, at time.Duration) {
	times := slices.Clone(*s.faultTimes.Load())
	times[command] = s.start + int64(at)
	s.faultTimes.Store(&times)
	_ = s.crew.tell(context.Background(), faultsStep{times}) // the run reports a lost agent
}

func (s faultedLoad) Roles(ctx context.Context) fault.Roles {
	if s.topics == nil {
		return nil
	}
	id, unknown := s.topics.Controller(ctx)
	controller := fault.Role{Name: "DYNO_CONTROLLER", Value: strconv.Itoa(int(id)), Unknown: unknown}
	id, found := s.events.replicas.BusiestLeader()
	unknown = nil
	if !found {
		unknown = errors.New("no partition has a leader")
	}
	return fault.Roles{controller, {Name: "DYNO_LEADER", Value: strconv.Itoa(int(id)), Unknown: unknown},
		{Name: "DYNO_LEADER_ADDRESS", Value: s.events.address(id), Unknown: unknown}}
}

// faultsStep replaces the times of the faults.
type faultsStep struct{ Times fault.Times }

func (f faultsStep) apply(_ context.Context, l *load) (any, error) {
	l.faultTimes.Store(&f.Times)
	return nil, nil
}

// partitionsOf lists the partitions of the topics by their indexes. It fails if a topic lacks some of them.
func partitionsOf(layout *client.Layout, states []client.State) ([]replicas.Partition, error) {
	list := make([]replicas.Partition, 0, layout.Len())
	for t, state := range states {
		from, to := layout.Range(t)
		if len(state.Leaders) < int(to-from) {
			return nil, fmt.Errorf("topic %s: %w", layout.Names[t],
				cmp.Or(state.Refusal(), errors.New("it has lost partitions")))
		}
		for p := range to - from {
			list = append(list, replicas.Partition{Leader: state.Leaders[p], Epoch: state.Epochs[p],
				Replicas: state.Copies[p], InSync: state.InSync[p]})
		}
	}
	return list, nil
}

// followReplicas gives the tracker the partitions of a round.
func (s *session) followReplicas() {
	if s.topics == nil {
		return
	}
	var minInSync []int
	for t, topic := range s.topics.List {
		least := 1
		if s.cfg.Acks == AcksAll {
			least = cmp.Or(s.facts[t].MinInSync, topic.Replicas/2+1) // a guess if the configs cannot be read
		}
		minInSync = append(minInSync, slices.Repeat([]int{min(least, topic.Replicas)}, len(topic.Leaders))...)
	}
	partitions, _ := partitionsOf(s.layout, s.topics.States()) // the layout comes from these states
	s.events.replicas.Follow(max(s.start, s.clk.now()), partitions, minInSync)
}

// sendingEnded returns when the load stopped sending, or 0 if it was sending until the end of an interval. If the load
// has no fixed end, the result is the start of the first interval in which it had stopped.
func (s *session) sendingEnded(iv *interval) int64 {
	switch end := s.end.Load(); {
	case s.running(iv):
		s.idleSince = 0
	case s.idleSince > 0:
	case end > 0 && end <= iv.EndNs:
		s.idleSince = end
	default:
		s.idleSince = iv.StartNs
	}
	return s.idleSince
}

// keepReplicas keeps the history of the replicas, before an undo command or the end of the load changes them.
func (s *session) keepReplicas() {
	if s.events != nil && s.topics != nil {
		s.replicasAtEnd.CompareAndSwap(nil, new(s.events.replicas.History()))
	}
}

// finishFaults stops the commands, and runs the undo commands.
func (s *session) finishFaults() []FaultResult {
	s.keepReplicas()
	return s.faults.Finish()
}

// fillInSync stores the time until all replicas were in sync after each fault, or the reason why it is not known.
func (s *session) fillInSync(results []FaultResult) {
	history, times := s.replicasAtEnd.Load(), *s.faultTimes.Load()
	for i, at := range times {
		r := &results[i]
		if !r.Ran || history == nil {
			continue
		}
		next := int64(never)
		if later := slices.IndexFunc(times, func(t int64) bool { return t > at }); later >= 0 {
			next = times[later]
		}
		safe, ended := history.SafeAgain(at, next)
		switch confirmed := history.Confirmed >= min(at+int64(r.Took), next); {
		case !ended:
			r.NotInSync = "some replicas were not in sync when the load ended"
		case !confirmed && s.events.refusal != nil:
			r.NotInSync = fmt.Sprint("the cluster did not describe the topics: ", s.events.refusal)
		case !confirmed:
			r.NotInSync = "the load ended before every broker had answered again"
		default:
			r.InSync = new(time.Duration(safe - at))
		}
	}
}

// replicaSteps returns the steps of Detail.Replicas, or nil if nothing has changed.
func (s *session) replicaSteps() []ReplicaStep {
	steps := s.events.replicas.History().Steps
	if len(steps) < 2 && len(s.cfg.Faults) == 0 {
		return nil
	}
	for i := range steps {
		steps[i].At = max(0, steps[i].At-s.start)
	}
	return steps
}

// clientDelay names the setting that has kept the clients waiting for a time after writes were possible again.
func (c *Config) clientDelay(extra time.Duration) string {
	backoff := cmp.Or(c.RetryEvery, c.Client.RetryBackoffMax, javaBackoffMax)
	if extra <= 2*backoff+watchEveryMin { // The client can pause twice for one failure.
		return fmt.Sprintf("retry.backoff.max.ms=%d", backoff.Milliseconds())
	}
	return fmt.Sprintf("request.timeout.ms=%d", c.requestTimeout().Milliseconds())
}
