package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

const (
	// transactionSlack is how much longer than Config.CommitEvery a transaction may be open before a broker aborts it.
	transactionSlack = 20 * time.Second
	// reconnectPause is the pause between two attempts to replace a failed transactional client.
	reconnectPause = 100 * time.Millisecond
)

// transactionOutcome is how a transaction ended, as far as its producer knows.
type transactionOutcome int

const (
	committed transactionOutcome = iota
	aborted                      // the producer never asked for a commit
	undecided                    // the producer asked for a commit, and got an error or no response
)

// transactor is the Sender of a transactional producer. A record begins a transaction if none is open, and a timer ends
// the transaction. The sender waits while a transaction ends.
//
// After any error, the transactor replaces its client. The new client has the same transactional id, so the broker
// fences the old client and completes its transaction. A late record can therefore not join the next transaction.
type transactor struct {
	p      *producer
	rng    *rand.Rand      // decides which transactions are aborted
	ctx    context.Context // its end stops all waiting for the cluster
	cancel context.CancelFunc

	mu      sleep.Mutex // guards the fields down to pending, and is held while a transaction ends
	cl      *kgo.Client
	number  uint64        // of the open or the next transaction
	timer   *time.Timer   // ends the open transaction; nil if none is open
	ending  time.Duration // how long the previous transaction took to end
	sent    []uint64      // the number of records that the open transaction has sent to each partition
	next    []uint64      // the first sequence number of the open transaction in each partition
	touched []int32       // the partitions of the open transaction
	unwatch func() bool   // cancels the wait for the end of the timed window; nil before the first record

	// The produce callbacks own the remaining fields while records are pending.
	pending      sync.WaitGroup
	failed       bool  // a record of the open transaction was not acknowledged
	acked, timed int64 // acknowledged records of the open transaction, and how many of them after the warm-up
	updates      []keyUpdate
}

// transactionOpts returns the client options that make a producer transactional.
func (p *producer) transactionOpts() []kgo.Opt {
	cfg := p.load.cfg
	if !cfg.Transactions {
		return nil
	}
	return []kgo.Opt{kgo.TransactionalID(fmt.Sprintf("%s-%016x-%d", cmp.Or(cfg.ClientID, client.ID), p.load.run, p.id)),
		kgo.TransactionTimeout(cfg.CommitEvery + transactionSlack)}
}

// newTransactor takes over a producer's client, and extends the callbacks of the producer's record buffers.
func newTransactor(p *producer, cl *kgo.Client) *transactor {
	t := &transactor{p: p, cl: cl, mu: sleep.NewMutex(),
		rng:  rand.New(rand.NewPCG(p.load.cfg.Seed, 0x74786e<<32|uint64(p.id))),
		sent: make([]uint64, p.partitions), next: make([]uint64, p.partitions)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	for i := range p.slots {
		settle := p.slots[i].promise
		p.slots[i].promise = func(r *kgo.Record, err error) {
			defer t.pending.Done()
			settle(r, err)
			if err != nil {
				t.failed = true
				return
			}
			t.acked++
			if p.last > p.load.win.warmEnd {
				t.timed++
			}
		}
	}
	return t
}

// TryProduce implements Sender, except that it blocks while a transaction ends.
func (t *transactor) TryProduce(ctx context.Context, r *kgo.Record, promise func(*kgo.Record, error)) {
	l := t.p.load
	if !t.mu.TryLock() {
		from := l.clk.now()
		t.mu.Lock()
		t.p.lag.Blocked += l.clk.now() - from
	}
	defer t.mu.Unlock()
	t.pending.Add(1)
	if t.timer == nil && !t.begin() {
		promise(r, fmt.Errorf("failed to begin a transaction before the run ended: %w", ErrRefused))
		return
	}
	index, _ := l.layout.Index(r.Topic, r.Partition)
	part := index - t.p.first
	t.sent[part]++
	if t.sent[part] == 1 {
		t.touched = append(t.touched, part)
	}
	t.cl.TryProduce(ctx, r, promise)
}

// begin opens a transaction. It returns false if the transactor has given up on the cluster, which is permanent.
func (t *transactor) begin() bool {
	l := t.p.load
	if t.unwatch == nil { // A sender that waits for an unresponsive cluster must return, so that the run can end.
		t.unwatch = context.AfterFunc(l.sending, func() {
			sleep.For(t.ctx, l.cfg.DrainTimeout)
			t.cancel()
		})
	}
	for t.ctx.Err() == nil {
		if err := t.cl.BeginTransaction(); err != nil {
			t.reconnect(fmt.Errorf("failed to begin a transaction: %w", err))
			continue
		}
		// The time that a transaction takes to end counts towards the interval, up to half of the interval.
		t.timer = time.AfterFunc(max(l.cfg.CommitEvery-t.ending, l.cfg.CommitEvery/2), t.end)
		return true
	}
	return false
}

// end commits or aborts the open transaction, if there is one.
func (t *transactor) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer == nil {
		return
	}
	t.timer.Stop()
	t.timer = nil
	l, begun := t.p.load, time.Now()
	ctx, cancel := context.WithTimeout(t.ctx, l.cfg.DeliveryTimeout)
	defer cancel()
	err := t.cl.Flush(ctx)
	if err != nil {
		t.cl.Close() // fails the pending records
	}
	t.pending.Wait()
	outcome, asked := aborted, l.clk.now()
	switch {
	case err != nil:
	case t.failed:
		err = errRecordFailed
	case t.rng.Float64() < l.cfg.AbortShare:
		err = t.cl.EndTransaction(ctx, kgo.TryAbort)
	default:
		outcome = committed
		if err = t.cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
			outcome = undecided
		}
	}
	t.settle(outcome, asked)
	t.ending = time.Since(begun)
	if err != nil {
		t.reconnect(fmt.Errorf("failed to end a transaction: %w", err))
	}
}

// settle records the outcome of a transaction. The last argument is when the producer asked for that outcome.
func (t *transactor) settle(outcome transactionOutcome, asked int64) {
	p, l := t.p, t.p.load
	for _, part := range t.touched {
		span := proof.Span{From: t.next[part], To: t.next[part] + t.sent[part], Transaction: t.number,
			Aborted: outcome == aborted}
		if outcome != committed {
			ledger := &p.ledger.Parts[part]
			ledger.Uncommitted = append(ledger.Uncommitted, span)
		}
		t.next[part], t.sent[part] = span.To, 0
	}
	for _, u := range t.updates {
		u.settle(outcome)
	}
	c := counts{Uncommitted: t.acked, TimedUncommitted: t.timed}
	if outcome == committed {
		c, p.last = counts{TimedCommitted: t.timed}, l.clk.now()
		if p.last > l.win.warmEnd {
			l.commits.record(p.last - asked)
		}
	}
	c.Transactions[outcome]++
	p.rec.count(&c)
	t.number++
	t.touched = t.touched[:0]
	t.updates = t.updates[:0]
	t.failed = false
	t.acked = 0
	t.timed = 0
}

// reconnect counts an error and replaces the client. It retries until the new client has a producer id, or until the
// transactor gives up. No record may be pending.
func (t *transactor) reconnect(cause error) {
	l := t.p.load
	for err := cause; err != nil; {
		l.errs.Note(err)
		t.cl.Close()
		if !sleep.For(t.ctx, reconnectPause) {
			return
		}
		var cl *kgo.Client
		if cl, err = kgo.NewClient(append(l.producerOpts(), t.p.ownOpts()...)...); err == nil {
			t.cl = cl
			t.p.client.Store(cl)
			_, _, err = cl.ProducerID(t.ctx)
		}
		if err != nil {
			err = fmt.Errorf("failed to restart a transactional producer: %w", err)
		}
	}
}

// Flush implements Sender. It also ends the open transaction.
func (t *transactor) Flush(ctx context.Context) error {
	defer context.AfterFunc(ctx, t.cancel)()
	t.end()
	return t.ctx.Err()
}

// Close implements Sender. An open transaction counts as aborted.
func (t *transactor) Close() {
	t.cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cl.Close()
	if t.unwatch != nil {
		t.unwatch()
	}
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
		t.pending.Wait()
		t.settle(aborted, 0)
	}
}
