package loadgen

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
)

const (
	// downAfter is how long a broker may take to accept a connection before it counts as down.
	downAfter = 2 * time.Second
	// failoverPoll is the pause between two looks at the leaders of a broker that is down.
	failoverPoll = 200 * time.Millisecond
)

// awaitFailover notes the brokers that are down at the start. If such a broker still leads replicated partitions, it
// waits for their new leaders. After a timeout, connecting the producers reports the broker.
func (s *session) awaitFailover(ctx context.Context) error {
	if !s.cfg.measuresBrokers() {
		return nil
	}
	t := s.topics
	addresses := slices.Concat(s.cfg.Brokers, slices.Collect(maps.Values(t.Brokers)))
	down := client.Unreachable(ctx, slices.Compact(slices.Sorted(slices.Values(addresses))), downAfter)
	isDown := func(broker int32) bool { return slices.Contains(down, t.Brokers[broker]) }
	canFailOver := func(topic client.Topic) bool {
		return topic.Replicas > 1 && slices.ContainsFunc(topic.Leaders, isDown) &&
			slices.ContainsFunc(topic.Holders, func(broker int32) bool { return !isDown(broker) })
	}
	// Kafka notices a dead broker after 9 s.
	waiting, cancel := context.WithTimeout(ctx, s.cfg.ConnectTimeout+s.adminTimeout())
	defer cancel()
	for slices.ContainsFunc(t.List, canFailOver) && sleep.For(waiting, failoverPoll) {
		s.announce("failover")
		if t.Await(waiting, false) == nil {
			s.layout, s.lead = t.Layout, t.Leaders
		}
	}
	for _, address := range down {
		s.notes = append(s.notes, fmt.Sprintf("the broker at %s was unreachable at the start", address))
	}
	var holders []int32
	for i := range t.List {
		holders = append(holders, t.List[i].Holders...)
	}
	for _, broker := range distinct(holders) {
		if _, live := t.Brokers[broker]; !live {
			s.notes = append(s.notes, fmt.Sprintf("broker %d has replicas of the topics, but was down at the start",
				broker))
		}
	}
	return ctx.Err()
}
