package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"

	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/metadata"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// verify checks the cluster after the random faults.
func (r *run) verify() error {
	ctx := r.timeout()
	if err := r.settle(ctx); err != nil {
		return err
	}
	if err := r.t.check(repaired, r.verifyRepaired(ctx)); err != nil {
		return err
	}
	if err := r.t.check(balanced, r.verifyRebalance(ctx)); err != nil {
		return fmt.Errorf("rebalance the cluster: %w", err)
	}
	if err := r.verifyRecords(ctx, groups...); err != nil || r.history == nil {
		return err
	}
	return r.verifyHistory(r.timeout())
}

// settle starts all members, and waits until they serve and checkSettled succeeds.
func (r *run) settle(ctx context.Context) error {
	err := r.c.serve(ctx, r.c.nodes)
	if err == nil {
		err = eventually(ctx, func() error { return r.checkSettled(ctx) })
	}
	if err := r.t.check(available, err); err != nil {
		return fmt.Errorf("the cluster did not settle: %w", err)
	}
	return nil
}

// verifyHolderKept tries to remove a node that holds replicas.
func (r *run) verifyHolderKept(ctx context.Context) error {
	return eventually(ctx, func() error {
		_, err := r.request(ctx, http.MethodPost, 1, "/cluster/remove-node?node=2")
		if err != nil && !strings.Contains(err.Error(), metadata.ErrHolds.Error()) {
			return err
		}
		r.t.expect(holderKept, err != nil, "node 2 was removed although it holds replicas")
		return nil
	})
}

// verifyRecords checks the plain topics. Every acknowledged record must be stored once and in order, all replicas must
// be identical, and each of the given groups must consume to the end of each partition.
func (r *run) verifyRecords(ctx context.Context, groups ...string) error {
	var ends kadm.ListedOffsets
	if err := eventually(ctx, func() (err error) { // a leader may just have changed
		if ends, err = r.admin.ListEndOffsets(ctx, "a", "b"); err == nil {
			err = ends.Error()
		}
		return err
	}); err != nil {
		return fmt.Errorf("list end offsets: %w", err)
	}
	for _, p := range r.parts {
		end, _ := ends.Lookup(p.topic, p.partition)
		if err := r.verifyPartition(ctx, p, end.Offset); err != nil {
			return err
		}
		if err := r.compareReplicas(ctx, p); err != nil {
			return err
		}
	}
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() { r.t.fail(r.t.check(allProcessed, r.drain(ctx, g, i, ends))) })
	}
	wg.Wait()
	return nil
}

// placement returns the leader and the replicas of a partition.
func (r *run) placement(ctx context.Context, p part) (kadm.PartitionDetail, error) {
	topics, err := r.admin.ListTopics(ctx, p.topic)
	detail := topics[p.topic].Partitions[p.partition]
	if len(detail.Replicas) == 0 {
		return detail, fmt.Errorf("%v has no replicas: %v", p, err)
	}
	return detail, nil
}

// checkSettled returns an error if a node does not know the cluster level yet, a move is in progress, or a
// replica is out of sync.
func (r *run) checkSettled(ctx context.Context) error {
	for _, n := range r.c.nodes {
		if n.isOut() {
			continue
		}
		var status engine.ClusterStatus
		text, err := r.request(ctx, http.MethodGet, n.id, "/cluster")
		if err == nil {
			err = json.Unmarshal(text, &status)
		}
		if want := r.level.Load(); err != nil || int64(status.Level) < want {
			return fmt.Errorf("node %d reports cluster level %d, want at least %d: %v", n.id, status.Level, want, err)
		}
	}
	moves, err := r.admin.ListPartitionReassignments(ctx, nil)
	if err != nil {
		return err
	}
	for _, m := range moves.Sorted() {
		return fmt.Errorf("%s-%d is still moving", m.Topic, m.Partition)
	}
	topics, err := r.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
		for _, p := range t.Partitions.Sorted() {
			if p.Err != nil || len(p.ISR) != len(p.Replicas) {
				return fmt.Errorf("%s-%d: ISR is %v, replicas are %v: %v", t.Topic, p.Partition, p.ISR, p.Replicas,
					p.Err)
			}
		}
	}
	return nil
}

// verifyRebalance starts one rebalance plan and cuts the power of a node while the plan runs. Afterwards the nodes'
// replica counts must differ by at most one, and so must their leader counts.
func (r *run) verifyRebalance(ctx context.Context) error {
	var plan admin.Plan
	ask := func(query string) error {
		text, err := r.request(ctx, http.MethodPost, 1, "/cluster/rebalance"+query)
		if err != nil || query == "?cancel=true" {
			return err
		}
		return json.Unmarshal(text, &plan)
	}
	for _, query := range []string{"?cancel=true", ""} { // cancel first, so that all nodes accept replicas
		if err := eventually(ctx, func() error { return ask(query) }); err != nil {
			return err
		}
	}
	if plan.Count > 0 {
		r.facts.fault("power cut during a plan")
		n := r.c.founders[r.newRand(9).IntN(len(r.c.founders))]
		n.cutPower()
		if err := r.c.serve(ctx, r.c.nodes); err != nil {
			return err
		}
	}
	return eventually(ctx, func() error {
		if err := ask("?dry=true"); err != nil {
			return err
		}
		var replicas, leaders []int
		for _, n := range plan.Nodes {
			replicas, leaders = append(replicas, n.Before.Replicas), append(leaders, n.Before.Leaders)
		}
		if slices.Max(replicas) > slices.Min(replicas)+1 || slices.Max(leaders) > slices.Min(leaders)+1 {
			return fmt.Errorf("nodes are unbalanced: replica counts %v, leader counts %v", replicas, leaders)
		}
		return r.checkSettled(ctx)
	})
}

// verifyPartition reads a partition from offset 0 to the given end offset, and compares the result with the
// acknowledged records.
func (r *run) verifyPartition(ctx context.Context, p part, end int64) error {
	there, err := r.readRecords(ctx, p, end)
	if err == nil {
		r.facts.compare(p, there, math.MaxInt64)
	}
	return err
}

// readRecords reads a partition at least up to the given end offset, and returns the values by offset. It checks that
// the offsets have no gaps, and that each producer's records appear once and in order.
func (r *run) readRecords(ctx context.Context, p part, end int64) (map[int64]string, error) {
	cl, err := r.newClient(r.newHost(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{p.topic: {p.partition: kgo.NewOffset().At(0)}}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	last := map[string]int{} // the last record number of each producer
	there := map[int64]string{}
	for next := int64(0); next < end; {
		fetched := cl.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return nil, fmt.Errorf("read of partition %v failed at offset %d (end offset %d): %w", p, next, end, err)
		}
		fetched.EachRecord(func(rec *kgo.Record) {
			r.t.expect(ordered, rec.Offset == next, "%v: offset %d follows %d", p, rec.Offset, next-1)
			next = rec.Offset + 1
			there[rec.Offset] = string(rec.Value)
			id, rest, _ := strings.Cut(string(rec.Value), "/")
			number := -1
			_, _ = fmt.Sscanf(rest, "%d", &number)
			if was, ok := last[id]; ok {
				r.t.expect(ordered, number > was, "%v: record %d of producer %s follows record %d", p, number, id, was)
			}
			last[id] = number
			r.facts.count(&r.facts.counts.Read)
		})
	}
	return there, nil
}

// compareReplicas checks that the replicas of a partition are identical. It retries after an error, because the node
// that lists the replicas may not know of the last move yet.
func (r *run) compareReplicas(ctx context.Context, p part) error {
	return eventually(ctx, func() error { return r.checksums(ctx, p) })
}

func (r *run) checksums(ctx context.Context, p part) error {
	placed, err := r.placement(ctx, p)
	if err != nil {
		return err
	}
	var first engine.Checksum
	for i, n := range placed.Replicas {
		path := fmt.Sprintf("/checksum?topic=%s&partition=%d", p.topic, p.partition)
		if i > 0 {
			path += fmt.Sprintf("&from=%d&to=%d", first.From, first.To)
		}
		var sum engine.Checksum
		text, err := r.request(ctx, http.MethodGet, int(n), path)
		if err == nil {
			err = json.Unmarshal(text, &sum)
		}
		if err != nil {
			return fmt.Errorf("checksum of %v on node %d: %w", p, n, err)
		}
		if i == 0 {
			first = sum
			continue
		}
		r.t.expect(identical, sum.CRC32C == first.CRC32C && sum.Bytes == first.Bytes,
			"%v: the replicas on nodes %d and %d differ: %+v, %+v", p, n, first.Node, sum, first)
	}
	return nil
}

// drain runs a consumer group until the group has committed the end offsets. It then checks that the group processed
// every acknowledged record.
func (r *run) drain(ctx context.Context, group string, i int, ends kadm.ListedOffsets) error {
	work, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for k := range 2 {
		wg.Go(func() { r.runMember(work, r.newHost(), group, r.newRand(3000+10*i+k)) })
	}
	defer wg.Wait()
	defer stop()
	err := eventually(ctx, func() error {
		got, err := r.offsets(ctx, group) // ask the coordinator, because a commit response may have been lost
		if err != nil {
			return err
		}
		for _, p := range r.parts {
			end, _ := ends.Lookup(p.topic, p.partition)
			if at, _ := got.Lookup(p.topic, p.partition); at.At < end.Offset {
				return fmt.Errorf("group %s has committed only up to offset %d, want %d on %v", group, at.At,
					end.Offset, p)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.facts.checkProcessed(group)
}
