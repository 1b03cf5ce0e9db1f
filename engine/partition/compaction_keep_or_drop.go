package partition

import "dyno/internal/mutant"

// examine finds the garbage of a unit.
func (w *window) examine(u *unit) error {
	for i := range u.batches {
		b := &u.batches[i]
		in, last := readInfo(b.data), endOffset(b.data) == w.target
		if u.original() {
			// The list of aborted transactions ends at the horizon, and a piece needs its true time.
			transactional := in.Transactional() && !mutant.LazyAborted.On()
			if transactional || in.Records == 0 || in.lacksMaxTime() {
				u.urgent = true
			}
		}
		if control := in.Attributes&attrControl != 0; b.gone || control || in.Records == 0 {
			b.gone = b.gone || !last || !control
			if b.gone {
				u.garbage += int64(len(b.data))
			}
			continue
		}
		left := in.Records
		all := 0
		dead := 0
		previousDead := false
		err := eachRecord(b.data, w.round.inflated, func(r *Record) {
			left--
			all += len(r.rest)
			removed := w.judge(u, r, b.cleanedMS, last && left == 0)
			if removed {
				run := offsetRun{r.Offset, r.Offset + 1}
				if previousDead {
					u.dead[len(u.dead)-1].end = run.end
				} else {
					u.dead = u.dead.add(run)
				}
				dead += len(r.rest)
			}
			previousDead = removed
		})
		if err != nil {
			return err
		}
		b.gone = dead == all
		u.garbage += (int64(len(b.data))*int64(dead) + int64(all) - 1) / int64(all)
	}
	return nil
}

// producerAheadMaxMS limits how long a producer's clock can extend the life of a tombstone. It is the default of
// message.timestamp.after.max.ms.
const producerAheadMaxMS = 3_600_000

// tombstoneDate returns the time from which delete.retention.ms counts for the tombstones of an uncleaned batch. The
// batch's timestamp counts too, because it still protects them while most nodes' clocks are behind.
func tombstoneDate(batch []byte, nowMS int64) int64 {
	return min(max(nowMS, latestKnown(batch)), nowMS+producerAheadMaxMS)
}

// judge reports whether a record may be removed. The last record below the target stays, so that a consumer reaches
// the end of the log.
func (w *window) judge(u *unit, r *Record, cleanedMS int64, last bool) (removed bool) {
	superseded, deleted := w.round.keys.supersedes(r.Key, r.Offset)
	obsolete := r.Key == nil || r.Offset < w.from
	switch {
	case last:
		u.urgent = u.urgent || r.Value == nil && u.original()
		return false
	case obsolete || deleted && !mutant.KeepDeleted.On():
		u.urgent = true
		return true
	case superseded || w.masked.has(r.Offset):
		return true
	case r.Value != nil:
		return false
	}
	expired := w.PastMS-cleanedMS >= w.round.settings.DeleteRetentionMS && !u.original() ||
		mutant.DropTombstones.On()
	u.urgent = u.urgent || expired || u.original() // only a carrier can store a tombstone's date
	if !expired {
		u.tombstoneMS = earliest(u.tombstoneMS, max(cleanedMS, 1))
	}
	return expired
}
