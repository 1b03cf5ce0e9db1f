package scenario

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// WithUpgrade returns a fault during which the running nodes are restarted with another binary, one at a time. If the
// fault is a catch-up, the other nodes are restarted while the victim catches up. The fault fails unless every
// partition then accepts records, and keeps its leader.
func (f Fault) WithUpgrade(ctx context.Context, dyno string) Fault {
	set, victimRuns := f.set, f.NeedsNetwork && f.CatchUp == nil || f.NeedsDisks
	linkIsBroken := f.NeedsNetwork && f.Probed
	f.Length, f.Probed = 10*time.Second, false
	f.set = func(r *faultRun, on bool) error {
		if err := set(r, on); err != nil || on != (f.CatchUp == nil) {
			return err
		}
		r.B.Dyno = []string{dyno}
		order := []int{r.third, r.controller}
		if victimRuns || f.CatchUp != nil {
			order = append(order, r.victim)
		}
		for _, node := range order {
			if err := errors.Join(proc.Sleep(ctx, 10*time.Second), r.restart(node)); err != nil {
				return err
			}
		}
		if f.CatchUp != nil { // leaderships return when the catch-up ends
			r.times.ended = proc.Monotonic()
			return nil
		}
		if victimRuns {
			if err := r.awaitVictim(ctx); err != nil {
				return err
			}
		}
		if linkIsBroken { // The victim is healthy, so it must get its leaderships back when it has caught up.
			if _, err := r.awaitPreferredLeaders(ctx); err != nil {
				return err
			}
		}
		return r.checkSteady(ctx)
	}
	return f
}

func (r *faultRun) restart(node int) error {
	p := r.cluster.nodes[node]
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.Exited:
	case <-time.After(time.Minute):
		return fmt.Errorf("%s does not stop; %s", p.Name, p.LastWords())
	}
	if p.Err != nil {
		return fmt.Errorf("%s stopped with %w; %s", p.Name, p.Err, p.LastWords())
	}
	return r.cluster.start(node)
}

// awaitVictim waits until the restarted victim serves. On a slow disk, its start alone takes most of AdaptTime, and the
// cluster cannot adapt to a node that does not run yet.
func (r *faultRun) awaitVictim(ctx context.Context) error {
	return r.cluster.await(ctx, RecoveryTimeout, func(ctx context.Context) error {
		_, err := r.cluster.metadata(ctx, r.victim)
		return err
	})
}

// checkSteady gives the cluster the time to adapt, and then watches it.
func (r *faultRun) checkSteady(ctx context.Context) error {
	var seen [2][FaultPartitions]leadership
	for i, wait := range []time.Duration{AdaptTime, 15 * time.Second} {
		if err := proc.Sleep(ctx, wait); err != nil {
			return err
		}
		if _, err := r.Away(ctx, r.partitions(), proc.Monotonic()); err != nil {
			return err
		}
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &r.Spec.Topic}}
		resp, err := req.RequestWith(ctx, r.cluster.admin.SeedBrokers()[r.third])
		if err != nil {
			return err
		}
		for _, p := range resp.Topics[0].Partitions {
			seen[i][p.Partition] = leadership{p.Leader, p.LeaderEpoch}
		}
	}
	if seen[0] != seen[1] {
		return fmt.Errorf("the leaders and their epochs changed from %v to %v", seen[0], seen[1])
	}
	return r.prober.probe(ctx, r.cluster.address(r.third, 0))
}
