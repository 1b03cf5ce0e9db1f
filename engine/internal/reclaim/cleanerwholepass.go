package reclaim

import (
	"fmt"

	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
)

// Below cluster level 10, a pass rewrites a whole partition, and an interrupted pass leaves its pieces in the log.

// wholePass runs one pass. If the previous pass has failed, this pass appends nothing before a rehearsal has succeeded.
// A lasting fault would otherwise fill the disk with garbage.
func (c *Cleaner) wholePass(j *cleanJob, now *partition.Situation, failedBefore bool) error {
	return j.r.Partition.Clean(partition.Cleaning{
		PastMS: now.PastMS, NowMS: now.NowMS, KeyBytesMax: j.keyBytes,
		PieceBytes: c.cfg.PieceBytes, InflatedBytesMax: c.cfg.InflatedBytesMax, Pace: j.pace,
		Plan: func(inputBytes int64, rehearse func(func([]byte) error) error) error {
			if !failedBefore && inputBytes <= c.cfg.Room() {
				return nil
			}
			return c.rehearse(j.r, rehearse)
		},
		Append: j.commit,
	})
}

// rehearse checks that a pass can read its input, and that its result fits into the log and onto the disk.
func (c *Cleaner) rehearse(r *hosting.Replica, run func(check func([]byte) error) error) error {
	var total int64
	err := run(func(carrier []byte) error {
		total += int64(len(carrier))
		if len(carrier) > c.cfg.EntryBytesMax {
			return fmt.Errorf("%w: a cleaned batch needs %d bytes, and the log accepts %d", partition.ErrBatchTooLarge,
				len(carrier), c.cfg.EntryBytesMax)
		}
		return nil
	})
	// An internal topic is small, and must not grow while the disk is full.
	if room := c.cfg.Room(); err == nil && total > room && !hosting.IsInternal(r.Name) {
		err = fmt.Errorf("the pass needs %d MB of free disk space, and %d MB are available", total>>20+1,
			max(room, 0)>>20)
	}
	return err
}
