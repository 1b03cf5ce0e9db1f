package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

const (
	transactionTimeout = 3 * time.Second
	copierGroup        = "copiers"
)

// producer is one instance of a transactional producer.
type producer struct {
	*run
	cl   *kgo.Client
	host *host
	rng  *rand.Rand
	id   string
	old  bool // the producer uses the protocol before transaction version 2
	// unanswered is set if a request to end a transaction or to commit its offsets got no response. With the old
	// protocol, that request could still arrive during the next transaction and tear it, as in Kafka (KAFKA-17754).
	unanswered atomic.Bool
	txn        *transaction
}

// newProducer returns a producer without a client, and the options for its client. Some producers are cut off for a
// while, so that their requests arrive late.
func (r *run) newProducer(ctx context.Context, id string, rng *rand.Rand) (*producer, []kgo.Opt) {
	p := &producer{run: r, host: r.newHost(), rng: r.newRand(rng.Int()), id: id, old: rng.IntN(2) == 0}
	if rng.IntN(8) == 0 {
		r.isolate(ctx, p.host, between(rng, 0, 3*time.Second), between(rng, 0, memnet.RetransmitTimeout))
	}
	opts := []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(transactionTimeout), kgo.WithHooks(p),
		anyCodec(rng)}
	if p.old {
		opts = append(opts, kgo.MaxVersions(kversion.V3_7_0()))
	}
	return p, r.clientOptions(p.host, opts...)
}

func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(rng.Int64N(int64(high-low)))
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (p *producer) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if e.Err() != nil && (kmsg.Key(key) == kmsg.EndTxn || kmsg.Key(key) == kmsg.TxnOffsetCommit) {
		p.unanswered.Store(true)
	}
}

var errReplace = errors.New("a late request could tear the next transaction")

func (p *producer) begin() error {
	if p.old && p.unanswered.Load() {
		return errReplace
	}
	p.txn = &transaction{name: fmt.Sprintf("the transaction of %s at %s (old protocol: %t)", p.id,
		time.Now().Format("04:05.000000"), p.old)}
	return p.cl.BeginTransaction()
}

// send adds writes to the open transaction, and waits for their acknowledgements.
func (p *producer) send(ctx context.Context, writes []*write) error {
	var records []*kgo.Record
	for _, w := range writes {
		records = append(records, p.history.add(w))
	}
	results := p.cl.ProduceSync(ctx, records...)
	for _, res := range results {
		if res.Err == nil {
			p.history.locate(res.Record)
		}
	}
	return results.FirstErr()
}

// sendRandom sends one record to the ledger, and several records to random partitions.
func (p *producer) sendRandom(ctx context.Context) error {
	writes := []*write{newWrite(p.rng, ledgerParts[p.rng.IntN(len(ledgerParts))], p.txn)}
	for range p.rng.IntN(3) {
		to := writtenParts[p.rng.IntN(len(writtenParts))]
		for range 1 + p.rng.IntN(5) {
			writes = append(writes, newWrite(p.rng, to, p.txn))
		}
	}
	return p.send(ctx, writes)
}

func (p *producer) commitTransaction(ctx context.Context) error {
	p.history.decide(p.txn, unknown)
	err := p.cl.EndTransaction(ctx, kgo.TryCommit)
	if err == nil {
		p.history.decide(p.txn, committed)
		p.facts.count(&p.facts.counts.Committed)
	}
	return err
}

// commitFenced checks that the commit of a fenced producer fails.
func (p *producer) commitFenced(ctx context.Context) {
	err := p.cl.EndTransaction(ctx, kgo.TryCommit)
	p.t.expect(fencing, err != nil, "%s was committed by a fenced producer", p.txn.name)
}

// end commits or aborts the open transaction. After a failed commit it tries to recover, as an application would.
func (p *producer) end(ctx context.Context, commit bool) error {
	if commit {
		err := p.commitTransaction(ctx)
		if err == nil {
			return nil
		}
		p.t.note("commit %s: %v", p.txn.name, err)
	}
	p.facts.count(&p.facts.counts.Aborted)
	return p.cl.EndTransaction(ctx, kgo.TryAbort)
}

// transact runs a series of transactional producers until ctx is done. Each producer ends in one of three ways: it
// fails, it crashes and leaves its transaction to the timeout, or it becomes a zombie while its successor starts.
func (r *run) transact(ctx context.Context, slot int) {
	var zombies sync.WaitGroup
	defer zombies.Wait()
	fenced := make(chan bool, 1) // tells the previous producer whether its successor has taken over the id
	defer func() { fenced <- false }()
	for rng, number := r.newRand(4000+slot), 0; ctx.Err() == nil; sleep.For(ctx, 50*time.Millisecond) {
		p, opts := r.newProducer(ctx, fmt.Sprintf("writer-%d-%d", slot, number), rng)
		var err error
		if p.cl, err = kgo.NewClient(opts...); err != nil {
			r.t.violation("producer %s: %v", p.id, err)
			return
		}
		_, _, err = p.cl.ProducerID(ctx)
		fenced <- err == nil
		fenced = make(chan bool, 1)
		if err == nil {
			err = p.runTransactions(ctx)
		}
		switch {
		case err != nil:
			r.t.note("producer %s: %v", p.id, err)
		case rng.IntN(8) > 0 && ctx.Err() == nil:
			r.facts.fault("zombie producer")
			result := fenced
			zombies.Go(func() { p.runZombie(ctx, result) })
			continue
		default:
			r.facts.fault("abandoned transaction")
			p.host.Kill()
			number++ // no successor aborts the transaction
		}
		p.cl.Close()
	}
}

// runTransactions runs a random number of transactions. Unless it fails, it leaves the last transaction open.
func (p *producer) runTransactions(ctx context.Context) error {
	for left := p.rng.IntN(40); ; left-- {
		if err := p.begin(); err != nil {
			return err
		}
		err := p.sendRandom(ctx)
		for err == nil && p.rng.IntN(3) == 0 {
			sleep.For(ctx, between(p.rng, 0, 100*time.Millisecond))
			err = p.sendRandom(ctx)
		}
		mayArriveLate := err != nil && p.old // a failed batch could arrive in the next transaction
		if left == 0 || ctx.Err() != nil || mayArriveLate {
			return err
		}
		switch fate := p.rng.IntN(200); {
		case err != nil:
		case fate == 0: // the commit races with the timeout
			sleep.For(ctx, between(p.rng, transactionTimeout, transactionTimeout+time.Second))
		case fate < 3:
			err = p.sendToDeletedTopic(ctx)
		case fate < 6:
			p.interruptCoordinator(ctx)
		}
		if err := p.end(ctx, err == nil && p.rng.IntN(4) > 0); err != nil {
			return err
		}
		sleep.For(ctx, between(p.rng, 0, 100*time.Millisecond))
	}
}

// interruptCoordinator cuts the power of the producer's coordinator within the next milliseconds, while the coordinator
// decides the transaction or writes its markers. Random faults rarely hit that moment.
func (p *producer) interruptCoordinator(ctx context.Context) {
	found := p.admin.FindTxnCoordinators(ctx, p.id)[p.id]
	if found.Err != nil || found.NodeID < 1 {
		return
	}
	n, after := p.c.nodes[found.NodeID-1], between(p.rng, 0, 3*time.Millisecond)
	p.later(ctx, after, func() { p.facts.fault("power cut of a coordinator"); n.cutPower() })
	p.later(ctx, after+between(p.rng, time.Millisecond, time.Second), n.start)
}

// sendToDeletedTopic adds a new topic to the open transaction, and then deletes the topic.
func (p *producer) sendToDeletedTopic(ctx context.Context) error {
	name := fmt.Sprintf("doomed-%d", p.rng.Uint32())
	if _, err := p.admin.CreateTopic(ctx, 1, 3, nil, name); err != nil {
		return err
	}
	err := p.cl.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr()
	p.facts.fault("topic deleted in a transaction")
	_, _ = p.admin.DeleteTopic(ctx, name) // a leftover topic does no harm
	return err
}

// runZombie continues the open transaction while a successor takes over the transactional id. Once the successor has
// the id, the zombie tries to commit that transaction and a new transaction. No record of either may become visible.
func (p *producer) runZombie(ctx context.Context, fenced <-chan bool) {
	defer p.cl.Close()
	sleep.For(ctx, between(p.rng, 50*time.Millisecond, 60*time.Millisecond)) // the successor starts now
	for range p.rng.IntN(3) {
		_ = p.sendRandom(ctx) // errors are expected
	}
	if !<-fenced {
		return
	}
	for range p.rng.IntN(2) {
		_ = p.sendRandom(ctx)
	}
	p.commitFenced(ctx)
	if p.cl.EndTransaction(ctx, kgo.TryAbort) == nil && p.begin() == nil && p.sendRandom(ctx) == nil {
		_ = p.cl.EndTransaction(ctx, kgo.TryCommit)
	}
}

// churnCopiers runs a series of group members until ctx is done. They copy the ledger exactly once, by committing their
// offsets in the transactions that hold the copies.
func (r *run) churnCopiers(ctx context.Context, slot int) {
	for rng := r.newRand(5000 + slot); ctx.Err() == nil; sleep.For(ctx, between(rng, 0, time.Second)) {
		p, opts := r.newProducer(ctx, fmt.Sprint("copier-", slot), rng)
		s, err := kgo.NewGroupTransactSession(append(opts,
			kgo.ConsumerGroup(copierGroup), kgo.ConsumeTopics(ledgerTopic), protocol(groups[r.cfg.Seed%2]),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.FetchMaxWait(500*time.Millisecond), kgo.SessionTimeout(sessionTimeout),
			kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(8*time.Second))...)
		if err != nil {
			r.t.violation("producer %s: %v", p.id, err)
			return
		}
		p.cl = s.Client()
		life, cancel := context.WithTimeout(ctx, between(rng, 5*time.Second, 30*time.Second))
		for err == nil {
			err = p.copyOnce(life, s)
		}
		cancel()
		r.t.note("producer %s: %v", p.id, err)
		if rng.IntN(4) == 0 {
			p.host.Kill() // crash without leaving the group
		}
		s.Close()
	}
}

// copyOnce copies some records in one transaction. After an error the outcome is unknown, so the session must end.
func (p *producer) copyOnce(ctx context.Context, s *kgo.GroupTransactSession) error {
	sleep.For(ctx, between(p.rng, 0, 100*time.Millisecond))
	records := s.PollRecords(ctx, 1+p.rng.IntN(20)).Records()
	if err := ctx.Err(); err != nil || len(records) == 0 {
		return err
	}
	if err := p.begin(); err != nil {
		return err
	}
	var writes []*write
	for _, rec := range records {
		writes = append(writes, &write{position: position{part: copyPart}, txn: p.txn, source: p.history.read(rec)})
	}
	if err := p.send(ctx, writes); err != nil {
		return err
	}
	commit := p.rng.IntN(5) > 0
	if commit {
		p.history.decide(p.txn, unknown)
	}
	if p.rng.IntN(30) == 0 { // interrupt End, possibly after it has committed the offsets
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, between(p.rng, 0, 10*time.Millisecond))
		defer cancel()
	}
	done, err := s.End(ctx, kgo.TransactionEndTry(commit))
	if done {
		p.history.decide(p.txn, committed)
		p.facts.count(&p.facts.counts.Copied)
	} else if err == nil {
		p.history.decide(p.txn, hidden)
	}
	return err
}
