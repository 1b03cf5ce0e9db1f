package partition

import (
	"slices"

	"dyno/engine/ids"
)

// epochStart is the offset at which a leader epoch begins.
type epochStart struct {
	epoch ids.LeaderEpoch
	start ids.Offset
}

// epochs is the leader epoch table, in ascending order of epoch and start. An epoch without records is dropped when the
// next one begins. Source: KIP-101 and Kafka's LeaderEpochFileCache.
type epochs []epochStart

// latest returns the newest epoch, or -1 if there is none.
func (t epochs) latest() ids.LeaderEpoch {
	if len(t) == 0 {
		return -1
	}
	return t[len(t)-1].epoch
}

// assign records that an epoch begins at the offset start. It ignores an epoch that is not newer than the latest one.
func (t *epochs) assign(epoch ids.LeaderEpoch, start ids.Offset) {
	if epoch <= t.latest() {
		return
	}
	keep := len(*t)
	for keep > 0 && (*t)[keep-1].start >= start {
		keep--
	}
	*t = append((*t)[:keep], epochStart{epoch, start})
}

// cut drops the epochs that end at or below the log start, and makes the first remaining epoch begin at the log start.
func (t *epochs) cut(start ids.Offset) {
	i := 0
	for i+1 < len(*t) && (*t)[i+1].start <= start {
		i++
	}
	if i > 0 {
		*t = slices.Delete(*t, 0, i)
	}
	if len(*t) > 0 {
		(*t)[0].start = max((*t)[0].start, start)
	}
}

// end implements OffsetForLeaderEpoch. The latest epoch ends at the log end, and a newer epoch is unknown. An epoch
// that is older than all epochs in the table ends where the table's first epoch begins. Source:
// LeaderEpochFileCache.endOffsetFor.
func (t epochs) end(epoch ids.LeaderEpoch, logEnd ids.Offset) EpochEnd {
	if len(t) == 0 || epoch < 0 || epoch > t.latest() {
		return EpochEnd{Epoch: -1, End: -1}
	}
	if epoch == t.latest() {
		return EpochEnd{Epoch: epoch, End: logEnd}
	}
	i, _ := slices.BinarySearchFunc(t, epoch+1, func(e epochStart, x ids.LeaderEpoch) int {
		return int(e.epoch) - int(x)
	})
	if i == 0 {
		return EpochEnd{Epoch: epoch, End: t[0].start}
	}
	return EpochEnd{Epoch: t[i-1].epoch, End: t[i].start}
}
