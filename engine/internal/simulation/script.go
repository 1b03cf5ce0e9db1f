package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// runScript performs fixed operations on a cluster without faults. They give each check of transactions and compaction
// something to examine, even if the random faults have left the random clients no time.
func (r *run) runScript(ctx context.Context) error {
	if err := r.fenceProducer(ctx); err != nil {
		return fmt.Errorf("fence a producer: %w", err)
	}
	if err := r.commitKeys(ctx, writtenParts); err != nil {
		return fmt.Errorf("commit a transaction: %w", err)
	}
	if err := r.readAll(ctx, writtenParts); err != nil {
		return err
	}
	for _, commit := range []bool{false, true} {
		if err := r.copyLedger(ctx, commit); err != nil {
			return fmt.Errorf("copy the ledger: %w", err)
		}
	}
	return nil
}

// inTransaction calls f with a new producer that has begun a transaction. Unless f ends the transaction, it stays open
// until it times out.
func (r *run) inTransaction(ctx context.Context, id string, f func(*producer) error, opts ...kgo.Opt) (err error) {
	p := &producer{run: r, host: r.newHost(), id: id}
	opts = append([]kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(time.Minute)}, opts...)
	if p.cl, err = r.newClient(p.host, opts...); err != nil {
		return err
	}
	defer p.cl.Close()
	// The client gives up if its first bootstrap addresses belong to nodes that are down.
	if err := eventually(ctx, func() error { _, _, err := p.cl.ProducerID(ctx); return err }); err != nil {
		return err
	}
	if err := p.begin(); err != nil {
		return err
	}
	return f(p)
}

// sendKeys writes a key, the key's tombstone and another key to each of the partitions.
func (p *producer) sendKeys(ctx context.Context, parts []part) error {
	var writes []*write
	for _, to := range parts {
		at, value := position{part: to}, []byte(p.id)
		writes = append(writes, &write{position: at, txn: p.txn, key: []byte("deleted"), value: value},
			&write{position: at, txn: p.txn, key: []byte("deleted")},
			&write{position: at, txn: p.txn, key: []byte("kept"), value: value})
	}
	return p.send(ctx, writes)
}

// commitKeys runs sendKeys in a transaction that must commit.
func (r *run) commitKeys(ctx context.Context, parts []part) error {
	return r.inTransaction(ctx, "committing", func(p *producer) error {
		if err := p.sendKeys(ctx, parts); err != nil {
			return err
		}
		return p.commitTransaction(ctx)
	})
}

// abandonKeys runs sendKeys in a transaction that stays open until it times out.
func (r *run) abandonKeys(ctx context.Context, parts []part) error {
	return r.inTransaction(ctx, "abandoning", func(p *producer) error { return p.sendKeys(ctx, parts) },
		kgo.TransactionTimeout(transactionTimeout))
}

// fenceProducer lets a fenced producer try to commit while its successor has an open transaction.
func (r *run) fenceProducer(ctx context.Context) error {
	return r.inTransaction(ctx, "fenced", func(zombie *producer) error {
		if err := zombie.sendKeys(ctx, ledgerParts); err != nil {
			return err
		}
		return r.inTransaction(ctx, zombie.id, func(successor *producer) error {
			if err := successor.sendKeys(ctx, ledgerParts); err != nil {
				return err
			}
			zombie.commitFenced(ctx)
			return successor.end(ctx, false)
		})
	})
}

// copierOffsets returns the offsets of the copiers' group, once no transaction has pending offsets.
func (r *run) copierOffsets(ctx context.Context) (offsets kadm.OffsetResponses, err error) {
	err = eventually(ctx, func() (err error) {
		offsets, err = r.admin.FetchOffsets(kadm.RequireStable(ctx), copierGroup)
		if err = errors.Join(err, offsets.Error()); err != nil {
			return fmt.Errorf("fetch the stable offsets of group %s: %w", copierGroup, err)
		}
		return nil
	})
	return offsets, err
}

// copyLedger copies the rest of a ledger partition and the group's new offset in a transaction, which it then commits
// or aborts. The outcomes of all other transactions must be known.
func (r *run) copyLedger(ctx context.Context, commit bool) error {
	return r.inTransaction(ctx, "copying", func(p *producer) error {
		offsets, err := r.copierOffsets(ctx)
		if err != nil {
			return err
		}
		from := ledgerParts[0]
		next, _ := offsets.Lookup(from.topic, from.partition)
		var copies []*write
		for _, w := range r.history.writes {
			if w.part == from && w.txn.outcome == committed && w.offset >= next.At {
				copies = append(copies, &write{position: position{part: copyPart}, txn: p.txn, source: w})
			}
		}
		if err := p.send(ctx, copies); err != nil || len(copies) == 0 {
			return err
		}
		end := position{from, r.history.end(from)}
		if err := eventually(ctx, func() error { return p.sendOffset(ctx, end) }); err != nil {
			return err
		}
		return p.end(ctx, commit)
	}, kgo.MaxVersions(kversion.V4_0_0())) // the version of TxnOffsetCommit must identify topics by name
}

// sendOffset adds an offset of the copiers' group to the open transaction.
func (p *producer) sendOffset(ctx context.Context, at position) (err error) {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	if req.ProducerID, req.ProducerEpoch, err = p.cl.ProducerID(ctx); err != nil {
		return err
	}
	req.TransactionalID, req.Group = p.id, copierGroup
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: at.topic,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: at.partition, Offset: at.offset}}}}
	resp, err := req.RequestWith(ctx, p.cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
