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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// verify checks the cluster after the last fault. Every acknowledged record must be stored once and in order, all
// replicas must be identical, and every group must consume to the end of each partition.
func (r *run) verify() error {
	ctx := r.timeout()
	if err := eventually(ctx, func() error { return r.checkSettled(ctx) }); err != nil {
		return fmt.Errorf("the cluster did not settle: %w", err)
	}
	if err := r.verifyRepaired(ctx); err != nil {
		return err
	}
	if err := r.verifyRebalance(ctx); err != nil {
		return fmt.Errorf("rebalance the cluster: %w", err)
	}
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
		wg.Go(func() {
			if err := r.drain(ctx, g, i, ends); err != nil {
				r.t.violation("%v", err)
			}
		})
	}
	wg.Wait()
	if r.history == nil {
		return nil
	}
	return r.verifyHistory(r.timeout())
}

// checkSettled returns an error if a node does not know the cluster's feature level yet, a move is in progress, or a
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
			return fmt.Errorf("node %d reports feature level %d, want at least %d: %v", n.id, status.Level, want, err)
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
			if rec.Offset != next {
				r.t.violation("%v: offset %d follows %d", p, rec.Offset, next-1)
			}
			next = rec.Offset + 1
			there[rec.Offset] = string(rec.Value)
			id, rest, _ := strings.Cut(string(rec.Value), "/")
			number := -1
			_, _ = fmt.Sscanf(rest, "%d", &number)
			if was, ok := last[id]; ok && number <= was {
				r.t.violation("%v: record %d of producer %s follows its record %d", p, number, id, was)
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
	topics, err := r.admin.ListTopics(ctx, p.topic)
	if err != nil {
		return err
	}
	var first engine.Checksum
	for i, n := range topics[p.topic].Partitions[p.partition].Replicas {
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
		}
		if sum.CRC32C != first.CRC32C || sum.Bytes != first.Bytes {
			r.t.violation("%v: the replicas on nodes %d and %d differ: %+v, %+v", p, n, first.Node, sum, first)
		}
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
