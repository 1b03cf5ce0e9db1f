package leadership

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// DamageHandler takes a replica out of service after a fetch has found that its files are damaged. It does
// so only if the other replicas that have the records still form a majority.
type DamageHandler struct {
	// Transferring lists the damaged replicas that have started to transfer their leadership. Only the goroutine that
	// calls Loop.Round may use the field.
	Transferring []*hosting.Replica
	cfg          *Config
}

// check transfers the leadership away from damaged leaders. After the transfer it stops the damaged replica, because
// the replica would otherwise become the leader again.
func (d *DamageHandler) check(led []ledReplica) {
	d.Transferring = slices.DeleteFunc(d.Transferring, func(r *hosting.Replica) bool {
		if r.Group.Status().State == replica.Leader {
			return !r.Leadership.Transferring() // the transfer has failed, and is retried below
		}
		if !r.Removed() {
			stopDamaged(r)
		}
		return true
	})
	d.stopFollowers()
	for _, r := range led {
		if r.Damage() == nil {
			continue
		}
		var targets []ids.ReplicaID
		for _, m := range r.view.Members {
			if m.ID != r.Group.Replica() && r.view.mayLead(m.ID) {
				targets = append(targets, m.ID)
			}
		}
		if len(targets) < ids.Majority(len(r.Nodes())) {
			// The group needs this replica for its majority, so do not stop the replica after a leadership transfer.
			d.Transferring = slices.DeleteFunc(d.Transferring, func(t *hosting.Replica) bool { return t == r.Replica })
		} else if r.Leadership.BeginTransfer() {
			_ = r.Group.Transfer(targets[0]) // fails only if another replica leads by now
			d.Transferring = append(d.Transferring, r.Replica)
		}
	}
}

// stopFollowers stops the damaged follower replicas. Otherwise leaders would still send consumers to these replicas.
func (d *DamageHandler) stopFollowers() {
	img, self := d.cfg.Meta.Image(), d.cfg.Meta.Node
	for _, r := range d.cfg.Replicas.Unreadable() {
		p := r.Placement(img)
		if leader, _ := r.Leader(); p == nil || leader == self || leader == 0 {
			continue
		}
		if metastore.CountUp(img, p.ISR, self) >= ids.Majority(len(p.Replicas)) {
			d.cfg.Log.Error("a replica cannot be read: it stops, and the other replicas continue",
				"topic", r.Name, "partition", r.Number, "err", r.Damage())
			stopDamaged(r)
		}
	}
}

func stopDamaged(r *hosting.Replica) {
	r.Group.Stop(fmt.Errorf("%w: fetch failed: %w", replica.ErrDamaged, r.Damage()))
}
