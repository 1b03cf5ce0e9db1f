package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/internal/sleep"
)

// loseNodes permanently destroys at least half of the nodes while clients write and a partition moves, and then forces
// recovery on the survivors. A dry run of the recovery reports which partitions are at risk. Every other partition must
// still have all its acknowledged records.
func (r *run) loseNodes() error {
	rng := r.newRand(5)
	var left []*node
	for _, n := range r.c.nodes {
		if !n.isOut() {
			left = append(left, n)
		}
	}
	rng.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
	// Clients bootstrap from the cluster's initial members, so one of these nodes must survive.
	known := slices.IndexFunc(left, func(n *node) bool { return slices.Contains(r.c.founders, n) })
	left[0], left[known] = left[known], left[0]
	count := 1 + rng.IntN(len(left)/2)
	left, lost := left[:count], left[count:]
	surviving, err := r.prepareLoss(left)
	if err != nil {
		return err
	}

	work, stop := context.WithCancel(r.timeout())
	var writers sync.WaitGroup
	for id := range 2 {
		writers.Go(func() { r.write(work, 90+id) })
	}
	var move kadm.AlterPartitionAssignmentsReq
	p := r.parts[rng.IntN(len(r.parts))]
	delete(surviving, p)
	move.Assign(p.topic, p.partition, []int32{int32(left[0].id), int32(lost[0].id), int32(lost[len(lost)-1].id)})
	_, _ = r.admin.AlterPartitionAssignments(work, move) // the move may be rejected
	sleep.For(work, time.Duration(rng.IntN(300))*time.Millisecond)
	var ids []string
	for _, n := range lost {
		n.destroy()
		ids = append(ids, fmt.Sprint(n.id))
	}
	if rng.IntN(2) == 0 {
		for _, n := range left {
			n.cutPower()
			n.start()
		}
	}
	r.facts.fault("nodes lost")
	sleep.For(work, time.Duration(rng.IntN(15_000))*time.Millisecond)
	stop()
	writers.Wait()
	loss, err := r.forceRecovery(left[0].id, strings.Join(ids, ","))
	if err != nil {
		return err
	}
	if err := r.c.serve(r.timeout(), left); err != nil {
		return fmt.Errorf("after nodes %v were lost: %w", ids, err)
	}
	if err := r.verifyRecovery(left[0].id, loss, surviving); err != nil {
		return err
	}
	return r.t.check(historyRecovered, r.verifyRecoveredHistory(surviving))
}

// prepareLoss returns the partitions that have a replica on one of the survivors, each with an offset up to which all
// replicas have the records. It leaves a committed and an open transaction on all replicas of those partitions.
func (r *run) prepareLoss(survivors []*node) (map[part]int64, error) {
	ctx, surviving := r.timeout(), map[part]int64{}
	for _, n := range survivors {
		running := n.running()
		if running == nil {
			return nil, n.checkReady()
		}
		for _, replica := range running.Status().Replicas {
			surviving[part{replica.Topic, int32(replica.Partition)}] = int64(replica.HighWatermark)
		}
	}
	defer sleep.For(ctx, 200*time.Millisecond) // the slowest replica gets the records too
	parts := among(historyParts, surviving)
	return surviving, errors.Join(r.commitKeys(ctx, parts), r.abandonKeys(ctx, parts))
}

func among(parts []part, set map[part]int64) []part {
	return slices.DeleteFunc(slices.Clone(parts), func(p part) bool { _, ok := set[p]; return !ok })
}

// abortHanging aborts the open transactions of a partition, as an operator does if their coordinator has lost them.
func (r *run) abortHanging(ctx context.Context, p part) error {
	topics := kadm.TopicsSet{p.topic: {p.partition: {}}}
	described, err := r.admin.DescribeProducers(ctx, topics)
	state := described[p.topic].Partitions[p.partition]
	for _, producer := range state.ActiveProducers {
		if producer.CurrentTxnStartOffset >= 0 {
			_, err := r.admin.WriteTxnMarkers(ctx, kadm.TxnMarkers{ProducerID: producer.ProducerID,
				ProducerEpoch: producer.ProducerEpoch, CoordinatorEpoch: producer.CoordinatorEpoch, Topics: topics})
			return fmt.Errorf("producer %d has an open transaction in %v; abort: %v", producer.ProducerID, p, err)
		}
	}
	return errors.Join(err, state.Err)
}

// verifyRecoveredHistory checks the transactional and compacted partitions that have kept a replica.
func (r *run) verifyRecoveredHistory(surviving map[part]int64) error {
	ctx, parts := r.timeout(), among(historyParts, surviving)
	if len(among(stateParts, surviving)) < len(stateParts) {
		r.facts.fault("transaction state lost")
		for _, p := range parts {
			if err := eventually(ctx, func() error { return r.abortHanging(ctx, p) }); err != nil {
				return err
			}
		}
	}
	if err := r.readAll(ctx, parts); err != nil {
		return err
	}
	if err := r.commitKeys(ctx, parts); err != nil {
		return fmt.Errorf("commit a transaction after the recovery: %w", err)
	}
	return r.verifyViews(ctx, parts)
}

// destroy cuts the node's power and prevents it from starting again.
func (n *node) destroy() {
	n.mu.Lock()
	n.out = true
	n.mu.Unlock()
	n.cutPower()
}

// write produces records one at a time, until a produce fails or ctx is done.
func (r *run) write(ctx context.Context, id int) {
	rng := r.newRand(1000 + id)
	// An idempotent producer would wait forever for the response of a destroyed node.
	cl, err := r.newClient(r.newHost(), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
	if err != nil {
		r.t.violation("producer %d: %v", id, err)
		return
	}
	defer cl.Close()
	for number := 0; ; number++ {
		p := r.parts[rng.IntN(len(r.parts))]
		rec, err := cl.ProduceSync(ctx,
			&kgo.Record{Topic: p.topic, Partition: p.partition, Value: fmt.Appendf(nil, "%d/%d/", id, number)}).First()
		if err != nil {
			return
		}
		r.facts.ack(position{p, rec.Offset}, string(rec.Value))
	}
}

// forceRecovery asks a node to recover without the lost nodes, first as a dry run and then for real, retrying each
// request until it succeeds. It returns the possible data loss that the dry run reported.
func (r *run) forceRecovery(node int, lost string) (loss admin.Loss, err error) {
	ctx := r.timeout()
	for _, query := range []string{"dry=true&", ""} {
		err = eventually(ctx, func() error {
			once, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			page, err := r.request(once, http.MethodPost, node, "/cluster/recover?"+query+"lost="+lost)
			if err == nil && query != "" {
				err = json.Unmarshal(page, &loss)
			} else if err != nil && strings.Contains(err.Error(), "the cluster has no node") && query == "" {
				err = nil // an earlier attempt succeeded, but its response was lost
			}
			return err
		})
		if err != nil {
			return loss, fmt.Errorf("recover without nodes %s: %w", lost, err)
		}
	}
	r.t.note("recovered without nodes %s: %+v", lost, loss)
	return loss, nil
}

// verifyRecovery checks that every partition accepts writes. Unless the dry run reported a partition as at risk, the
// partition must also have all its acknowledged records. In any case it must have those that a survivor had stored.
func (r *run) verifyRecovery(node int, loss admin.Loss, surviving map[part]int64) error {
	ctx, one := r.timeout(), "1"
	oneSite := []kadm.AlterConfig{{Name: "min.insync.sites", Value: &one}}
	if _, err := r.admin.AlterTopicConfigs(ctx, oneSite, "a", "b"); err != nil {
		return err
	}
	err := eventually(ctx, func() error { // let all surviving nodes accept replicas again
		_, err := r.request(ctx, http.MethodPost, node, "/cluster/rebalance?cancel=true")
		return err
	})
	if err != nil {
		return err
	}
	cl, err := r.newClient(r.newHost())
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, p := range r.parts {
		rec, err := cl.ProduceSync(ctx,
			&kgo.Record{Topic: p.topic, Partition: p.partition, Value: []byte("99/0/")}).First()
		if err != nil {
			return fmt.Errorf("produce to %v after the recovery: %w", p, err)
		}
		name, safe := fmt.Sprintf("%s-%d", p.topic, p.partition), int64(math.MaxInt64)
		if slices.Contains(slices.Concat(loss.Gone.First, loss.Behind.First), name) {
			safe = surviving[p]
		}
		there, err := r.readRecords(ctx, p, min(safe, rec.Offset+1))
		if err != nil {
			return err
		}
		r.facts.compare(p, there, safe)
	}
	return nil
}
