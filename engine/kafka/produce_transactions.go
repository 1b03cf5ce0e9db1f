package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/partition"
	"dyno/internal/access"
)

// The first batch of a transaction in a partition is verified with the coordinator (KIP-890); see verifyTransaction. A
// transactional batch needs the request's transactional id and the right to write to it.

// Transactions locates the coordinators of transactions. It is safe for concurrent use.
type Transactions interface {
	// Unavailable returns the reason why the cluster does not support transactions, or nil.
	Unavailable() error
	// Coordinator, Shard and Shards are like the methods of Groups, for transactional ids.
	Coordinator(ctx context.Context, id string, maxWait time.Duration) (Broker, error)
	Shard(id string) (*txn.Shard, error)
	Shards() ([]*txn.Shard, error)
	// Resolve returns the id and the partition count of a topic. The count is 0 if the topic does not exist.
	Resolve(topic string) (id ids.TopicID, partitions int)
	// Join sends a request to its coordinator, which may be on another node. It retries until ctx is done.
	Join(ctx context.Context, j txn.Join) (startMS int64, code txn.Code)
	// Abort aborts a producer's open transaction in one partition that this node leads, without its coordinator.
	Abort(ctx context.Context, topic string, p ids.Partition, producer txn.Producer) error
}

// transactionalPartition is a Partition that supports transactions.
type transactionalPartition interface {
	InTransaction(id ids.ProducerID, epoch int16) bool
	Producers() []partition.ProducerState
}

var (
	errNoTransactions    = errors.New("this broker has no transaction coordinator")
	errTransactionDenied = errors.New("no ACL allows this operation on the transactional id")
)

// noTransactions returns the reason why this broker cannot serve transactions, or nil.
func (s *Server) noTransactions() error {
	if s.cfg.Transactions == nil {
		return errNoTransactions
	}
	return s.cfg.Transactions.Unavailable()
}

// transactionShard returns the shard on this node that coordinates a transactional id, or an error code. It checks the
// permission that the current request needs on the id.
func (c *conn) transactionShard(id string) (*txn.Shard, txn.Code) {
	switch {
	case !c.wr.grant.allows(access.TransactionalID, id):
		return nil, txn.Code(codeTransactionDenied)
	case id == "" || !utf8.ValidString(id): // nodes exchange the id as JSON
		return nil, txn.Code(codeInvalidRequest)
	case c.srv.noTransactions() != nil:
		return nil, txn.Code(codeUnsupportedVersion)
	}
	s, err := c.srv.cfg.Transactions.Shard(id)
	return s, txn.Code(coordinator.CodeOf(err))
}

// failTransaction counts the code of a coordinator and returns it for a response. If knowsFenced is false, the
// request's version is older than the code PRODUCER_FENCED.
func (c *conn) failTransaction(e txn.Code, knowsFenced bool) int16 {
	if e == txn.Fenced && !knowsFenced {
		return c.fail(codeInvalidProdEpoch)
	}
	return c.fail(code(e))
}

// verifyTimeout bounds the wait for the coordinator before a transactional batch is refused with a retriable error.
const verifyTimeout = 5 * time.Second

// These versions of Produce change how a transactional batch is handled. Source: KIP-890.
const (
	produceAbortable = 11 // the client understands TRANSACTION_ABORTABLE
	produceJoins     = 12 // a batch adds its partition to the transaction
)

// admitTransaction checks that the client may use the request's transactional id, and then verifies the batches.
func (p *produce) admitTransaction(id string, g *grant) {
	if p.txn = g.allows(access.TransactionalID, id); p.txn && p.c.srv.noTransactions() == nil {
		p.verifyTransaction(id, new(*g))
	}
}

// checkTransactional returns the reason why a transactional batch is refused, or nil.
func (p *produce) checkTransactional(d *producePart) error {
	if err := p.c.srv.noTransactions(); err != nil {
		return fmt.Errorf("%w: %w", partition.ErrTransactionState, err)
	}
	if !p.txn {
		d.part = nil // The partition is not told, or this client could block the producer id of another client.
		return errTransactionDenied
	}
	return d.Err
}

// verifyTransaction asks the coordinator about each batch that would open the transaction in its partition. It sets the
// batch's VerifiedMS or Err. It runs on the connection's reader goroutine, so that no later batch of the producer can
// overtake a batch that is being verified.
func (p *produce) verifyTransaction(id string, g *grant) {
	var denied error
	var waiting []*producePart
	j := txn.Join{ID: id, Add: p.version >= produceJoins, ForBatch: true}
	for i := range p.parts {
		d := &p.parts[i]
		if d.first > 0 {
			denied = p.c.checkTopic(g, p.version >= 13, d.topic, d.id)
		}
		if denied != nil {
			continue
		}
		switch producer, opens := p.opensTransaction(d); {
		case !opens:
		case len(waiting) > 0 && producer != j.Producer:
			d.Err = fmt.Errorf("%w: the request has batches of several producers", partition.ErrInvalidBatch)
		default:
			j.Producer = producer
			j.Topics = p.addTopic(j.Topics, d)
			waiting = append(waiting, d)
		}
	}
	if len(waiting) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(p.c.ctx, verifyTimeout)
	defer cancel()
	startMS, e := p.c.srv.cfg.Transactions.Join(ctx, j)
	for _, d := range waiting {
		d.VerifiedMS, d.Err = startMS, verificationError(e, p.version >= produceAbortable)
	}
}

// opensTransaction reports whether d is a transactional batch for a partition that this node leads, and its producer
// has no open transaction there. If the answer changes before the append, the partition asks for a retry.
func (p *produce) opensTransaction(d *producePart) (producer txn.Producer, opens bool) {
	if len(d.Data) < partition.HeadBytes || d.Data[posMagic] != 2 || d.Data[posAttributes+1]&attrTxn == 0 {
		return producer, false
	}
	in := partition.Header(d.Data)
	part, err := p.c.srv.findPartition(p.version, d)
	tracked, ok := part.(transactionalPartition)
	if err != nil || !ok || checkLeader(part, p.c.srv.self, -1) != codeNone {
		return producer, false
	}
	refused := part.Settings().Restoring || refusesProducers(part) || p.c.srv.cfg.Backend.DiskFull()
	if refused { // a refused batch must not need a marker
		return producer, false
	}
	d.part = part
	return producerOf(int64(in.ProducerID), in.ProducerEpoch), !tracked.InTransaction(in.ProducerID, in.ProducerEpoch)
}

// topicPartition is a Partition that knows its topic.
type topicPartition interface {
	TopicOf() (name string, id ids.TopicID)
}

// isInternal reports whether only coordinators write to a topic.
func isInternal(topic string) bool { return topic == coordinator.Topic || topic == txn.Topic }

// refusesProducers reports whether a partition belongs to an internal topic, and therefore refuses every batch.
func refusesProducers(p Partition) bool {
	part, ok := p.(topicPartition)
	if !ok {
		return false
	}
	name, _ := part.TopicOf()
	return isInternal(name)
}

// addTopic adds the partition of d to a list. The topic's id comes from the replica that gets the batch, so that the
// marker goes to the same topic even if the name is reused.
func (p *produce) addTopic(list []txn.Partitions, d *producePart) []txn.Partitions {
	name, id := string(d.topic), d.id
	if part, ok := d.part.(topicPartition); ok {
		name, id = part.TopicOf()
	}
	if len(list) == 0 || list[len(list)-1].ID != id {
		list = append(list, txn.Partitions{Topic: name, ID: id})
	}
	last := &list[len(list)-1]
	last.Numbers = append(last.Numbers, d.index)
	return list
}

var (
	errAbortable  = errors.New("the partition is not part of an open transaction; abort the transaction")
	errProducerID = errors.New("the producer id does not belong to the transactional id")
)

// verificationError turns the coordinator's answer into the error for a batch. Source: Kafka's
// AddPartitionsToTxnManager and ReplicaManager.handleProduceAppend.
func verificationError(e txn.Code, abortable bool) error {
	switch {
	case e == txn.OK:
		return nil
	case e == txn.Fenced:
		return fmt.Errorf("%w: the coordinator has a newer epoch", partition.ErrProducerFenced)
	case e == txn.InvalidMapping:
		return errProducerID
	case e == txn.InvalidState && abortable:
		return errAbortable
	case e == txn.InvalidState:
		return fmt.Errorf("%w: the partition was not added to the transaction", partition.ErrTransactionState)
	}
	return fmt.Errorf("%w: the coordinator is not available (code %d)", partition.ErrUnverified, e)
}
