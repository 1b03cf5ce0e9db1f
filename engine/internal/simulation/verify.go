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

// verify looks at the cluster after the last fault: all that was acknowledged is there, once and
// in order, all replicas hold the same, and every group gets to the end.
func (r *run) verify() error {
	ctx := r.patience()
	if err := eventually(ctx, func() error { return r.settled(ctx) }); err != nil {
		return fmt.Errorf("the cluster does not settle: %w", err)
	}
	if err := r.evenOut(ctx); err != nil {
		return fmt.Errorf("the cluster does not become even: %w", err)
	}
	var ends kadm.ListedOffsets
	if err := eventually(ctx, func() (err error) { // a leader may just have changed
		if ends, err = r.admin.ListEndOffsets(ctx, "a", "b"); err == nil {
			err = ends.Error()
		}
		return err
	}); err != nil {
		return fmt.Errorf("ends of the partitions: %w", err)
	}
	for _, p := range r.parts {
		end, _ := ends.Lookup(p.topic, p.partition)
		if err := r.read(ctx, p, end.Offset); err != nil {
			return err
		}
		if err := r.same(ctx, p); err != nil {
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
	return nil
}

// settled says what a cluster at rest must not have: moves, replicas that are not in sync, and
// nodes that do not know its level.
func (r *run) settled(ctx context.Context) error {
	for _, n := range r.c.nodes {
		if n.isOut() {
			continue
		}
		var status engine.ClusterStatus
		text, err := r.page(ctx, http.MethodGet, n.id, "/cluster")
		if err == nil {
			err = json.Unmarshal(text, &status)
		}
		if want := r.level.Load(); err != nil || int64(status.Level) < want {
			return fmt.Errorf("node %d: the level is %d, raised to %d: %v", n.id, status.Level, want, err)
		}
	}
	moves, err := r.admin.ListPartitionReassignments(ctx, nil)
	if err != nil {
		return err
	}
	for _, m := range moves.Sorted() {
		return fmt.Errorf("%s-%d still moves", m.Topic, m.Partition)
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
				return fmt.Errorf("%s-%d: in sync %v of %v: %v", t.Topic, p.Partition, p.ISR, p.Replicas, p.Err)
			}
		}
	}
	return nil
}

// evenOut has one plan made and cuts the power of a node. The plan must end with replicas and leaders even
// within one.
func (r *run) evenOut(ctx context.Context) error {
	var plan admin.Plan
	ask := func(query string) error {
		text, err := r.page(ctx, http.MethodPost, 1, "/cluster/rebalance"+query)
		if err != nil || query == "?cancel=true" {
			return err
		}
		return json.Unmarshal(text, &plan)
	}
	for _, query := range []string{"?cancel=true", ""} { // nodes that were emptied take part
		if err := eventually(ctx, func() error { return ask(query) }); err != nil {
			return err
		}
	}
	if plan.Count > 0 {
		r.facts.fault("power cut during a plan")
		n := r.c.founders[r.chance(9).IntN(len(r.c.founders))]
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
			return fmt.Errorf("the nodes have %v replicas and %v leaders", replicas, leaders)
		}
		return r.settled(ctx)
	})
}

// read reads a partition from the start to its end, and compares it with what was acknowledged.
func (r *run) read(ctx context.Context, p part, end int64) error {
	there, err := r.records(ctx, p, end)
	if err == nil {
		r.facts.compare(p, there, math.MaxInt64)
	}
	return err
}

// records reads a partition at least up to end, and wants each record there once and in its producer's order.
func (r *run) records(ctx context.Context, p part, end int64) (map[int64]string, error) {
	cl, err := r.client(r.machine(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{p.topic: {p.partition: kgo.NewOffset().At(0)}}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	last := map[string]int{} // by producer
	there := map[int64]string{}
	for next := int64(0); next < end; {
		fetched := cl.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return nil, fmt.Errorf("read %v at %d of %d: %w", p, next, end, err)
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

// same compares the replicas of a partition. The node that names them may not know of the last move yet.
func (r *run) same(ctx context.Context, p part) error {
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
		text, err := r.page(ctx, http.MethodGet, int(n), path)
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
			r.t.violation("%v: node %d holds other bytes than node %d: %+v, %+v", p, n, first.Node, sum, first)
		}
	}
	return nil
}

// drain lets a group get to the end, and wants every acknowledged record to have been processed.
func (r *run) drain(ctx context.Context, group string, i int, ends kadm.ListedOffsets) error {
	work, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for k := range 2 {
		wg.Go(func() { r.member(work, r.machine(), group, r.chance(3000+10*i+k)) })
	}
	defer wg.Wait()
	defer stop()
	err := eventually(ctx, func() error {
		got, err := r.offsets(ctx, group) // an answer may have been lost: the coordinator knows
		if err != nil {
			return err
		}
		for _, p := range r.parts {
			end, _ := ends.Lookup(p.topic, p.partition)
			if at, _ := got.Lookup(p.topic, p.partition); at.At < end.Offset {
				return fmt.Errorf("group %s is at %d of %d of %v", group, at.At, end.Offset, p)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.facts.missed(group)
}
