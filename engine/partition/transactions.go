package partition

import (
	"encoding/binary"
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// A producer's transaction opens in a partition with its first transactional batch, and ends with a marker from the
// transaction coordinator. Transactions require cluster level 8.
//
// The coordinator gives each decision about a producer a time that is later than all earlier times of that producer,
// and the marker has that time as its timestamp. Two rules build on this order:
//
//   - A marker that is not later than the producer's last marker is a repetition. It succeeds and ends nothing, so a
//     delayed marker cannot end the producer's next transaction.
//   - A batch opens a transaction only if the coordinator has confirmed that the partition is part of the transaction,
//     and no marker is later than the start of that transaction. So a marker follows each open transaction.

// Marker ends a producer's transaction in one partition.
type Marker struct {
	Producer ids.ProducerID `json:"producer"`
	Epoch    int16          `json:"epoch"`
	Commit   bool           `json:"commit,omitempty"`
	// CoordinatorEpoch is the leader epoch of the coordinator. It is -1 if an operator aborts the transaction. The time
	// of such a marker is not compared with other times.
	CoordinatorEpoch int32 `json:"coordinator_epoch"`
	DecidedMS        int64 `json:"decided_ms"`
}

// A marker is a control batch with one record. The key is a version (2 bytes) and the type (2), and the value is a
// version (2) and the coordinator's epoch (4). Source: Kafka's ControlRecordType and EndTransactionMarker.
const (
	posMarkerType  = headerBytes + 7
	posMarkerEpoch = headerBytes + 12
	markerBytes    = headerBytes + 17
)

// Batch encodes the marker as a control batch. When the Append of that batch succeeds with Base -1, the marker was a
// repetition and was not stored.
func (m Marker) Batch() []byte {
	b := append(make([]byte, headerBytes, markerBytes), 32, 0, 0, 0, 8, 0, 0, 0, 0, 12, 0, 0, 0, 0, 0, 0, 0)
	if m.Commit {
		b[posMarkerType+1] = 1
	}
	binary.BigEndian.PutUint32(b[posMarkerEpoch:], uint32(m.CoordinatorEpoch))
	in := BatchInfo{
		Attributes: attrTransactional | attrControl, BaseTimestampMS: m.DecidedMS, MaxTimestampMS: m.DecidedMS,
		ProducerID: m.Producer, ProducerEpoch: m.Epoch, BaseSequence: -1, Records: 1,
	}
	return in.seal(b)
}

// ParseMarker decodes a stored batch. It returns false if the batch is not a marker.
func ParseMarker(b []byte) (Marker, bool) {
	if len(b) < markerBytes || b[posAttrs+1]&(attrTransactional|attrControl) != attrTransactional|attrControl {
		return Marker{}, false
	}
	in := readInfo(b)
	return Marker{
		Producer: in.ProducerID, Epoch: in.ProducerEpoch, Commit: b[posMarkerType+1] == 1, DecidedMS: in.MaxTimestampMS,
		CoordinatorEpoch: int32(binary.BigEndian.Uint32(b[posMarkerEpoch:])),
	}, true
}

// Transactional reports whether the batch belongs to a transaction.
func (in *BatchInfo) Transactional() bool { return in.Attributes&attrTransactional != 0 }

// producerView is what the leader knows about a producer, including its batches that are not applied yet.
type producerView struct {
	epoch    int16 // -1 if the producer is unknown
	open     bool
	markerMS int64
}

// viewOf fails while a marker of the producer is in flight. Only a late request can arrive at that time, because the
// coordinator starts no transaction before all markers of the previous transaction are applied.
func (p *Partition) viewOf(in *BatchInfo) (producerView, error) {
	v := producerView{epoch: -1}
	if done := p.producers.find(in.ProducerID); done != nil {
		v = producerView{done.epoch, done.open, done.markerMS}
	}
	if s := p.pending.newest(in.ProducerID); s != nil && s.attrs&attrControl != 0 {
		return v, fmt.Errorf("%w: the transaction of producer %d is ending", ErrUnverified, in.ProducerID)
	} else if s != nil {
		v.epoch, v.open = s.epoch, s.attrs&attrTransactional != 0
	}
	if in.ProducerEpoch < v.epoch && !mutant.ZombieWrites.On() {
		return v, fmt.Errorf("%w: producer %d has epoch %d, but the batch has epoch %d",
			ErrProducerFenced, in.ProducerID, v.epoch, in.ProducerEpoch)
	}
	return v, nil
}

// admit checks that a batch fits the state of its producer's transaction.
func (v *producerView) admit(in *BatchInfo, verifiedMS int64) error {
	switch {
	case mutant.Unverified.On():
	case v.open && (!in.Transactional() || in.ProducerEpoch != v.epoch):
		return fmt.Errorf("%w: producer %d has an open transaction in epoch %d", ErrTransactionState, in.ProducerID,
			v.epoch)
	case !in.Transactional():
	case verifiedMS == 0 && !v.open, verifiedMS != 0 && verifiedMS < v.markerMS:
		return fmt.Errorf("%w: a transaction of producer %d has ended meanwhile", ErrUnverified, in.ProducerID)
	}
	return nil
}

// checkMarker decides whether a marker is appended.
func (p *Partition) checkMarker(a *Append, in *BatchInfo, data []byte) error {
	if in.ProducerID == ids.NoProducer && isPlaceholder(data) {
		return nil
	}
	m, ok := ParseMarker(data)
	if !ok || m.Producer < 0 || m.Epoch < 0 {
		return fmt.Errorf("%w: the control batch is not a valid marker", ErrInvalidBatch)
	}
	v, err := p.viewOf(in)
	if err != nil {
		return err
	}
	late := m.CoordinatorEpoch >= 0 && m.DecidedMS <= v.markerMS
	if late && !mutant.LateMarker.On() {
		a.Base, a.LogStart = -1, p.start
		return replica.ErrAgain
	}
	return nil
}

// checkTransactional is like checkIdempotent, for a partition in which producers may have transactions.
func (p *Partition) checkTransactional(a *Append, in *BatchInfo, nowMS int64) error {
	v, err := p.viewOf(in)
	if err == nil && in.BaseSequence >= 0 {
		err = p.checkIdempotent(a, in, nowMS)
	}
	if err == nil {
		err = v.admit(in, a.VerifiedMS)
	}
	if errors.Is(err, ErrTransactionState) { // a deposed leader may have missed the marker
		return replica.Unconfirmed(err)
	}
	return err
}

// InTransaction reports whether the producer has an open transaction in the given epoch. Its batches then need no
// verification. InTransaction is safe for concurrent use.
func (p *Partition) InTransaction(id ids.ProducerID, epoch int16) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := p.openIndex(id)
	return i >= 0 && p.unstable[i].epoch == epoch
}

// ProducerState describes a producer that has written to the partition.
type ProducerState struct {
	ID               ids.ProducerID
	Epoch            int16
	LastSequence     int32      // -1 if the producer has no batch in this epoch
	LastTimestampMS  int64      // the timestamp of its last batch or marker
	CoordinatorEpoch int32      // of its last marker, or -1
	OpenSince        ids.Offset // the first offset of its open transaction, or -1
}

// Producers lists the producers, least recently active first. It is safe for concurrent use.
func (p *Partition) Producers() (list []ProducerState) {
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := p.producers.oldest; s != none; s = p.producers.all[s].newer {
		from := &p.producers.all[s]
		one := ProducerState{from.id, from.epoch, from.lastSequence(), noTime, from.coordinatorEpoch, -1}
		if from.n > 0 {
			one.LastTimestampMS = from.last().maxMS
		}
		if from.open {
			one.OpenSince = p.unstable[p.openIndex(from.id)].first
		}
		if from.markerMS > 0 && (!from.open || from.n == 0) {
			one.LastTimestampMS = from.markerMS
		}
		list = append(list, one)
	}
	return list
}

// Plain reports whether the log has only ever held batches that a backup stores unchanged: it was never compacted,
// has had no transaction, and was not restored with gaps. Plain is safe for concurrent use.
func (p *Partition) Plain() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.extended
}
