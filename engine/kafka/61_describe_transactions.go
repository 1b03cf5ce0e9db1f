package kafka

import (
	"cmp"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/txn"
	"dyno/internal/access"
)

// DescribeProducers (61): version 0. DescribeTransactions (65): version 0. ListTransactions (66): versions 0-2.
//
// Behaviour follows KafkaApis and TransactionStateManager of Kafka 4.1 (KIP-664). ListTransactions lists the ids that
// this node coordinates. Any replica answers DescribeProducers.
var (
	shapeDescribeProducers    = []field{array("Topics", topicAndPartitions...)}
	shapeDescribeTransactions = []field{list("TransactionalIDs", kindString)}
	shapeListTransactions     = []field{
		list("StateFilters", kindString), list("ProducerIDFilters", kindI64),
		i64("DurationFilterMillis").from(1), nullText("TransactionalIDPattern").from(2),
	}
)

func handleDescribeProducers(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeProducersRequest)
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	asked := newSeen()
	for _, t := range req.Topics {
		rt := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		allowed := c.wr.grant.allows(access.Topic, t.Topic)
		for _, p := range t.Partitions {
			if !asked.first(t.Topic, p) {
				continue
			}
			rp := kmsg.DescribeProducersResponseTopicPartition{Partition: p}
			part, e := c.leaderPartition(t.Topic, p, -1)
			tracked, ok := part.(transactionalPartition)
			switch {
			case !validTopicName(t.Topic):
				e = codeInvalidTopic
			case !allowed:
				e = codeTopicDenied
			case ok:
				rp.ActiveProducers, e = activeProducers(tracked), codeNone
			}
			rp.ErrorCode = c.fail(e)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func activeProducers(part transactionalPartition) (list []kmsg.DescribeProducersResponseTopicPartitionActiveProducer) {
	for _, p := range part.Producers() {
		list = append(list, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
			ProducerID: int64(p.ID), ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence,
			LastTimestamp: p.LastTimestampMS, CoordinatorEpoch: p.CoordinatorEpoch,
			CurrentTxnStartOffset: int64(p.OpenSince),
		})
	}
	return list
}

func handleDescribeTransactions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	ctx, cancel := c.deadline(-1)
	defer cancel()
	asked := newSeen()
	for _, id := range req.TransactionalIDs {
		if !asked.first(id, 0) {
			continue
		}
		one := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id}
		s, e := c.transactionShard(id)
		var state txn.State
		if e == txn.OK {
			state, e = s.Describe(ctx, id)
		}
		one.ErrorCode = c.fail(code(e))
		if e == txn.OK {
			one.State = string(state.Phase)
			one.TimeoutMillis = state.TimeoutMS
			one.StartTimestamp = state.StartMS
			one.ProducerID = int64(state.Producer.ID)
			one.ProducerEpoch = state.Producer.Epoch
			one.Topics = c.visibleTopics(state.Topics)
		}
		resp.TransactionStates = append(resp.TransactionStates, one)
	}
	return resp
}

func (c *conn) visibleTopics(topics []txn.Partitions) (list []kmsg.DescribeTransactionsResponseTransactionStateTopic) {
	for _, t := range topics {
		if c.wr.grant.shows(access.Topic, t.Topic) {
			rt := kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: t.Topic}
			for _, n := range t.Numbers {
				rt.Partitions = append(rt.Partitions, int32(n))
			}
			list = append(list, rt)
		}
	}
	return list
}

var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

func handleListTransactions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ListTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	resp.UnknownStateFilters = slices.DeleteFunc(slices.Clone(req.StateFilters), func(state string) bool {
		return slices.Contains(transactionStates, state)
	})
	pattern, err := regexp.Compile(cmp.Or(*cmp.Or(req.TransactionalIDPattern, new("")), "(?s).*"))
	all, e := c.allTransactions()
	if err != nil {
		e = txn.Code(codeInvalidRegex)
	}
	resp.ErrorCode = c.fail(code(e))
	if e != txn.OK {
		return resp
	}
	pattern.Longest()
	slices.Sort(req.StateFilters)
	slices.Sort(req.ProducerIDFilters)
	nowMS := c.srv.cfg.NowMS()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		s := all[id]
		oldEnough := req.Version < 1 || req.DurationFilterMillis < 0 || nowMS-s.StartMS > req.DurationFilterMillis
		selected := passes(req.StateFilters, string(s.Phase)) && passes(req.ProducerIDFilters, int64(s.Producer.ID)) &&
			oldEnough
		if selected && pattern.FindString(id) == id && c.wr.grant.shows(access.TransactionalID, id) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: id, ProducerID: int64(s.Producer.ID), TransactionState: string(s.Phase),
			})
		}
	}
	return resp
}

// passes reports whether a sorted filter is empty or lists the value.
func passes[T cmp.Ordered](filter []T, value T) bool {
	_, found := slices.BinarySearch(filter, value)
	return found || len(filter) == 0
}

// allTransactions returns the state of each transactional id that this node coordinates.
func (c *conn) allTransactions() (map[string]txn.State, txn.Code) {
	if c.srv.cfg.Transactions == nil {
		return nil, txn.OK
	}
	shards, err := c.srv.cfg.Transactions.Shards()
	all := map[string]txn.State{}
	for _, s := range shards {
		list, e := s.List(false)
		if e != txn.OK {
			return nil, txn.Loading
		}
		maps.Copy(all, list)
	}
	if err != nil {
		return nil, txn.Loading
	}
	return all, txn.OK
}
