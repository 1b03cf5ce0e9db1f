package kafka

import (
	"fmt"

	"dyno/engine/partition"
	"dyno/engine/replica"
)

// A topic that is being restored accepts only batches from dyno restore (see partition.ParseRestored). Other batches
// get KAFKA_STORAGE_ERROR, which clients retry.

// restore appends a batch to a topic that is being restored from a backup. The batch stays exactly as the original
// cluster stored it, because the topic's configs apply only to batches produced after the restore.
func (p *produce) restore(part Partition, d *producePart) (c code, err error) {
	if d.Batch, err = partition.ParseRestored(d.Data); err == nil && p.c.srv.cfg.Backend.DiskFull() {
		err = replica.ErrDiskFull
	}
	if err == nil && d.Batch.Transactional() {
		err = part.Settings().CheckPlaceholders()
	}
	if err == nil && d.Batch.Sparse() && p.c.srv.noTransactions() != nil {
		err = fmt.Errorf("%w: restored batch has gaps: %v", partition.ErrInvalidBatch, p.c.srv.noTransactions())
	}
	if err != nil {
		return codeOf(err), err
	}
	return p.appendTo(part, d)
}
