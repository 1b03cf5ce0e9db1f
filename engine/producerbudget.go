package engine

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/partition"
	"dyno/internal/problem"
)

const (
	// producerInterval is how often a node checks its budget for producers. It is also the timeout for asking a peer.
	producerInterval = time.Second
	// producersPerPoll is how many new producers a node accepts before it asks its peers about their budgets again.
	producersPerPoll = 1024
	// producerWarnPercent is the use of the budget from which the node reports a problem.
	producerWarnPercent = 90
)

// producerWatch reports a problem if the budget for producers runs out, and tells the node's replicas about the
// budgets of the other nodes. Heartbeats say which budgets are used up, so a node with room gets no request.
type producerWatch struct {
	replicas *hosting.Manager
	meta     *metastore.Store
	health   *health.View
	client   *admin.Client // nil for a single node
	log      *slog.Logger

	// These fields hold the values at the last poll.
	polled partition.ProducerStats
	usedUp []ids.NodeID
}

func (n *Node) startProducerWatch() {
	w := &producerWatch{replicas: n.replicas, meta: n.meta, health: n.health, client: n.client(), log: n.logger}
	n.onClose(lifecycle.Every(producerInterval, w.check).Close)
}

func (w *producerWatch) check(ctx context.Context) {
	const remedy = "reuse producers, or lower producer.id.expiration.ms"
	s := w.replicas.ProducerStats()
	var nearlyFull error
	if s.Percent() >= producerWarnPercent {
		nearlyFull = fmt.Errorf("the partitions remember %d producers, and the memory limit allows %d%s; %s",
			s.Producers, s.Max, w.describeRefusedTopics(), remedy)
	}
	problem.Raise(w.log, problem.LimitReached, "memory for producers", nearlyFull)
	usedUp := w.health.WithoutRoomForProducers()
	if s.Refused > w.polled.Refused {
		problem.Note(w.log, problem.LimitReached, "new producers", fmt.Errorf(
			"%d batches were refused, because a node or a partition has too many producers; %s", s.Refused, remedy))
	} else if s.Admitted-w.polled.Admitted < producersPerPoll && slices.Equal(usedUp, w.usedUp) {
		return
	}
	w.polled, w.usedUp = s, usedUp
	if w.client != nil {
		w.poll(ctx)
	}
}

// describeRefusedTopics names the first few topics that get no new producer on this node, as a clause of a message.
func (w *producerWatch) describeRefusedTopics() string {
	const namesMax = 5
	var names []string
	for id := range w.replicas.ProducerUse() {
		if t, ok := w.meta.Image().TopicByID(id); ok && !hosting.IsInternal(t.Name) {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	if len(names) > namesMax {
		names = append(names[:namesMax], "others")
	}
	return "; these topics get no new producer: " + strings.Join(names, ", ")
}

// poll asks the other nodes which topics have reached their limits, unless a node has reported that it has room. A
// node that does not answer must not block new producers.
func (w *producerWatch) poll(ctx context.Context) {
	use := map[ids.NodeID]hosting.ProducerUse{}
	for _, peer := range w.meta.OtherNodes() {
		if w.health.Of(peer).Producers == health.BudgetHasRoom {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, producerInterval)
		if sizes, err := w.client.Sizes(limited, peer); err == nil {
			if use[peer] = sizes.TopicProducerPercents; use[peer] == nil { // an older node has one limit for all topics
				use[peer] = hosting.ProducerUse{{}: sizes.ProducerPercent}
			}
		}
		cancel()
	}
	w.replicas.NoteProducerUse(use)
}
