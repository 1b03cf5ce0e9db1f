package leadership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/replica"
	"dyno/internal/sleep"
)

// A partition's first replica is its preferred leader. Any other leader transfers the leadership once the preferred
// replica is in sync and its node is fit, so the leaders spread out again after a node was down.

const (
	// preferredAfterRounds is how many rounds of the leadership loop pass before a leader yields to the preferred
	// replica.
	preferredAfterRounds = 5
	// preferredMax limits the leadership transfers per round, because each transfer causes an election.
	// A node that leads many partitions may instead transfer one in preferredShare of them. Each round visits all
	// partitions, so the number of rounds must not grow with the number of partitions.
	preferredMax   = 50
	preferredShare = 10
	electPoll      = 20 * time.Millisecond
)

func transferToPreferred(cfg *Config, led []ledReplica) {
	img, budget := cfg.Meta.Image(), max(preferredMax, len(led)/preferredShare)
	for _, r := range led {
		p := r.Placement(img)
		settled := p != nil && p.Target == nil && r.Leadership.Rounds() >= preferredAfterRounds
		if !settled || budget == 0 {
			continue
		}
		first := p.Replicas[0]
		if first.Node == cfg.Meta.Node || !cfg.Health.Of(first.Node).Fit() || !slices.Contains(r.InSync(), first.Node) {
			continue
		}
		if isReady(r.Group, r.view, first.ID) && r.Leadership.BeginTransfer() {
			_ = r.Group.Transfer(first.ID) // fails only if another replica leads by now
			budget--
		}
	}
}

// Elector performs a preferred leader election on an operator's request. It is safe for concurrent use.
type Elector struct {
	Life     *lifecycle.State
	Meta     *metastore.Store
	Health   *health.View
	Replicas *hosting.Manager
	Client   *admin.Client // nil for a single node
}

var electionErrors = []metastore.ErrorKind{
	{Err: kafka.ErrElectionNotNeeded, Kind: admin.NotNeeded},
	{Err: kafka.ErrPreferredNotAvailable, Kind: admin.NotAvailable},
	{Err: kafka.ErrUnknownTopic, Kind: admin.Unknown},
}

// ElectLeader returns when the preferred replica leads the partition. If this node has a replica, the replica asks its
// leader for the transfer. Otherwise the request is forwarded to the leader's node.
func (e *Elector) ElectLeader(ctx context.Context, topic string, p ids.Partition) error {
	img := e.Meta.Image()
	t, ok := img.Topic(topic)
	if !ok {
		return kafka.ErrUnknownTopic
	}
	if p < 0 || int(p) >= len(t.Partitions) {
		return kafka.ErrUnknownPartition
	}
	first := t.Partitions[p].Replicas[0]
	if s := e.Health.Of(first.Node); !s.MayLead() {
		return fmt.Errorf("%w: node %d is down or stopping", kafka.ErrPreferredNotAvailable, first.Node)
	} else if s.Unfit() {
		return fmt.Errorf("%w: node %d is slow or cut off", kafka.ErrPreferredNotAvailable, first.Node)
	}
	if in := t.Partitions[p].ISR; len(in) > 0 && !slices.Contains(in, first.Node) {
		return fmt.Errorf("%w: node %d is not in sync", kafka.ErrPreferredNotAvailable, first.Node)
	}
	r := e.Replicas.Directory.ByID(t.ID, p)
	if r == nil {
		return e.forward(ctx, t.ID, p)
	}
	if leader, _ := r.Leader(); leader == first.Node {
		return kafka.ErrElectionNotNeeded
	}
	for {
		// ErrNotLeader means that an election is in progress.
		if err := r.Group.RequestTransfer(first.ID); err != nil && !errors.Is(err, replica.ErrNotLeader) {
			return err
		}
		if !sleep.For(ctx, electPoll) {
			return fmt.Errorf("%w: node %d does not lead %s-%d yet", replica.ErrTimeout, first.Node, topic, p)
		}
		if leader, _ := r.Leader(); leader == first.Node {
			return nil
		}
	}
}

// forward waits until the partition's leader is known, and sends the request to the leader's node.
func (e *Elector) forward(ctx context.Context, topic ids.TopicID, p ids.Partition) error {
	for e.Client != nil {
		t, ok := e.Meta.Image().TopicByID(topic)
		if !ok {
			return kafka.ErrUnknownTopic
		}
		if leader := t.Partitions[p].Leader; leader != 0 && leader != e.Meta.Node {
			err := e.Client.Elect(ctx, leader, admin.Elect{Topic: t.Name, Partition: p})
			return metastore.DecodeError(err, electionErrors...)
		}
		if !sleep.For(ctx, electPoll) {
			return replica.ErrTimeout
		}
	}
	return &replica.NotLeaderError{}
}

// ServeElect handles a request for a preferred leader election that another node has forwarded.
func (e *Elector) ServeElect(ctx context.Context, req admin.Elect) error {
	if !e.Life.Serving() {
		return e.Meta.StartingError()
	}
	return e.Meta.EncodeError(e.ElectLeader(ctx, req.Topic, req.Partition), electionErrors...)
}
