package aging

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A visitor is a client that comes, does a little work and goes. If a visit fails, a new visitor repeats it, and the
// cluster must expire the state of the first visitor.

// admitVisitors runs the visits that are due in the current round.
func (l *Load) admitVisitors(ctx context.Context) error {
	every := l.plan.Visitors
	for _, v := range []struct {
		every int
		visit func(context.Context) error
	}{
		{every.Producers, l.visitProducer}, {every.Transactions, l.visitTransaction}, {every.Groups, l.visitGroup},
		{every.Topics, l.visitTopic}, {every.Connections, l.visitConnection},
	} {
		if v.every == 0 || l.counts.Rounds%v.every != 0 {
			continue
		}
		l.counts.Visitors++
		if err := l.retry(ctx, v.visit); err != nil {
			return err
		}
	}
	return nil
}

func (l *Load) anyVisited() *partition { return l.visited[l.rng.IntN(len(l.visited))] }

// transactionTimeout is the time after which the cluster aborts an abandoned transaction.
const transactionTimeout = 3 * time.Second

func newProducer(ctx context.Context, b broker, transactional *string) (producer, error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = transactional, int32(transactionTimeout.Milliseconds())
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return producer{}, err
	}
	return producer{resp.ProducerID, resp.ProducerEpoch, transactional}, refusal(req, resp.ErrorCode)
}

// visitProducer writes one record with a new producer id.
func (l *Load) visitProducer(ctx context.Context) error {
	from, err := newProducer(ctx, l.anyBroker(), nil)
	if err == nil {
		_, err = l.produce(ctx, []batch{l.newBatch(l.anyVisited(), from)}, nil)
	}
	return err
}

// visitTransaction writes a record and an offset in a transaction. It commits, aborts or abandons the transaction. Some
// visitors take over one transactional id from each other.
func (l *Load) visitTransaction(ctx context.Context) error {
	id := l.newName("transaction")
	if l.oneIn(4) {
		id = "resident"
	}
	coordinator, err := l.coordinator(ctx, transactionCoordinator, id)
	if err != nil {
		return err
	}
	from, err := newProducer(ctx, coordinator, &id)
	if err != nil {
		return err
	}
	p := l.anyVisited()
	add := kmsg.AddPartitionsToTxnRequest{TransactionalID: id, ProducerID: from.id, ProducerEpoch: from.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.topic.Name, Partitions: []int32{p.number}}}}
	added, err := add.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	if err := refusal(&add, added.Topics[0].Partitions[0].ErrorCode); err != nil {
		return err
	}
	if _, err := l.produce(ctx, []batch{l.newBatch(p, from)}, &id); err != nil {
		return err
	}
	if l.oneIn(2) {
		if err := l.commitInTransaction(ctx, coordinator, from); err != nil {
			return err
		}
	}
	if id != "resident" && l.oneIn(8) {
		return nil
	}
	end := kmsg.EndTxnRequest{TransactionalID: id, ProducerID: from.id, ProducerEpoch: from.epoch, Commit: l.oneIn(2)}
	ended, err := end.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	return refusal(&end, ended.ErrorCode)
}

// commitInTransaction adds an offset of a new group to a producer's transaction.
func (l *Load) commitInTransaction(ctx context.Context, coordinator broker, from producer) error {
	group, p := l.newName("group"), l.anyVisited()
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: *from.transactional, ProducerID: from.id,
		ProducerEpoch: from.epoch, Group: group}
	added, err := add.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	if err := refusal(&add, added.ErrorCode); err != nil {
		return err
	}
	if coordinator, err = l.coordinator(ctx, groupCoordinator, group); err != nil {
		return err
	}
	commit := kmsg.TxnOffsetCommitRequest{TransactionalID: *from.transactional, ProducerID: from.id,
		ProducerEpoch: from.epoch, Group: group, Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: p.topic.Name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: p.number}}}}}
	committed, err := commit.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	return refusal(&commit, committed.Topics[0].Partitions[0].ErrorCode)
}

// visitConnection connects with a new client id, and opens a fetch session. It closes the connection without ending the
// session, and in some visits while a fetch waits. Some client ids have had a quota of their own.
func (l *Load) visitConnection(ctx context.Context) error {
	id, p := l.newName("client"), l.anyVisited()
	if l.oneIn(8) {
		for _, remove := range []bool{false, true} {
			if err := l.setQuota(ctx, &id, remove); err != nil {
				return err
			}
		}
	}
	leader, err := l.leader(ctx, p)
	if err != nil {
		return err
	}
	c, err := l.dial(ctx, leader.addr, id)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // the broker may have closed the connection
	req := newFetch(p, 0, 1)
	if len(p.batches) > 0 {
		req = newFetch(p, p.batches[len(p.batches)-1].offset, 1)
	}
	req.SessionEpoch, req.IsolationLevel = 0, 1 // a new session, with read_committed
	resp, err := req.RequestWith(ctx, c)
	if err != nil || l.oneIn(2) {
		return err
	}
	req.SessionID = resp.SessionID
	req.SessionEpoch = 1
	req.MinBytes = fetchBytesMax
	req.MaxWaitMillis = 2000
	return c.send(req)
}

// setQuota sets or removes a quota that no client reaches. A nil client id stands for the default quota.
func (l *Load) setQuota(ctx context.Context, clientID *string, remove bool) error {
	req := kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: clientID}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: 1 << 30, Remove: remove}},
	}}}
	return l.retry(ctx, func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, l.anyBroker())
		if err != nil {
			return err
		}
		return refusal(&req, resp.Entries[0].ErrorCode)
	})
}

// sessionTimeout is the time after which the cluster removes an abandoned member of a classic group.
const sessionTimeout = 10 * time.Second

// member is a visitor that has joined a group.
type member struct {
	coordinator broker
	group, id   string
	generation  int32 // or the member's epoch
	leave       func(context.Context) error
}

// visitGroup joins a group with either protocol and commits an offset. The member then leaves or is abandoned, and some
// members delete their group. Some visitors take over one group from each other.
func (l *Load) visitGroup(ctx context.Context) (err error) {
	m, p := &member{group: l.newName("group")}, l.anyVisited()
	if len(l.guests) > 1 && l.oneIn(2) {
		p = l.guests[0].partitions[0]
	}
	join, resident := m.joinClassic, l.oneIn(4)
	if l.oneIn(2) {
		join = m.joinConsumer
	}
	if resident {
		m.group, join = "resident", m.joinConsumer // this protocol does not wait for abandoned members
	}
	if m.coordinator, err = l.coordinator(ctx, groupCoordinator, m.group); err != nil {
		return err
	}
	if err := join(ctx, p.topic.Name); err != nil {
		return err
	}
	if err := m.commit(ctx, p); err != nil || l.oneIn(4) {
		return err
	}
	if err := m.leave(ctx); err != nil || resident || l.oneIn(2) {
		return err
	}
	req := kmsg.DeleteGroupsRequest{Groups: []string{m.group}}
	resp, err := req.RequestWith(ctx, m.coordinator)
	if err != nil {
		return err
	}
	return refusal(&req, resp.Groups[0].ErrorCode, kerr.GroupIDNotFound)
}

func (m *member) joinClassic(ctx context.Context, topic string) error {
	timeout := int32(sessionTimeout.Milliseconds())
	join := kmsg.JoinGroupRequest{Group: m.group, SessionTimeoutMillis: timeout, RebalanceTimeoutMillis: timeout,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{
			{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{topic}}).AppendTo(nil)}}}
	for range 2 { // the first response only assigns the member's id
		joined, err := join.RequestWith(ctx, m.coordinator)
		if err != nil {
			return err
		}
		if err := refusal(&join, joined.ErrorCode, kerr.MemberIDRequired); err != nil {
			return err
		}
		join.MemberID = joined.MemberID
		m.id = joined.MemberID
		m.generation = joined.Generation
	}
	m.leave = func(ctx context.Context) error {
		req := kmsg.LeaveGroupRequest{Group: m.group, MemberID: m.id}
		resp, err := req.RequestWith(ctx, m.coordinator)
		if err != nil {
			return err
		}
		return refusal(&req, resp.ErrorCode)
	}
	sync := kmsg.SyncGroupRequest{Group: m.group, Generation: m.generation, MemberID: m.id,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: m.id, MemberAssignment: new(kmsg.ConsumerMemberAssignment).AppendTo(nil)}}}
	synced, err := sync.RequestWith(ctx, m.coordinator)
	if err != nil {
		return err
	}
	return refusal(&sync, synced.ErrorCode)
}

func (m *member) joinConsumer(ctx context.Context, topic string) error {
	m.id = m.coordinator.load.newName("member")
	req := kmsg.ConsumerGroupHeartbeatRequest{Group: m.group, MemberID: m.id, SubscribedTopicNames: []string{topic},
		RebalanceTimeoutMillis: int32(sessionTimeout.Milliseconds()),
		Topics:                 []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	heartbeat := func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, m.coordinator)
		if err != nil {
			return err
		}
		m.generation = resp.MemberEpoch
		return refusal(&req, resp.ErrorCode)
	}
	m.leave = func(ctx context.Context) error {
		req = kmsg.ConsumerGroupHeartbeatRequest{Group: m.group, MemberID: m.id, MemberEpoch: -1,
			RebalanceTimeoutMillis: -1}
		return heartbeat(ctx)
	}
	return heartbeat(ctx)
}

func (m *member) commit(ctx context.Context, p *partition) error {
	req := kmsg.OffsetCommitRequest{Group: m.group, Generation: m.generation, MemberID: m.id,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: p.topic.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.number}}}}}
	resp, err := req.RequestWith(ctx, m.coordinator)
	if err != nil {
		return err
	}
	return refusal(&req, resp.Topics[0].Partitions[0].ErrorCode)
}
