package coordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unique"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/crc32c"
)

// The records use the format of Kafka's __consumer_offsets topic, so that existing tools can read them. A key begins
// with its kind, and a null value is a tombstone. Source: Kafka's OffsetCommitKey, OffsetCommitValue, GroupMetadataKey
// and GroupMetadataValue.
const (
	kindOffsetOld = 0
	kindOffset    = 1
	kindGroup     = 2

	offsetVersion    = 4 // this version of the offset record includes the topic id
	groupVersion     = 3 // the version that Kafka writes; the lag monitor Burrow cannot read later versions
	groupVersionLong = 4 // an older dyno wrote this version if a string exceeded stringBytesMax

	// tagExpiry is the number of the tagged field in which dyno stores an offset's expiry time. Kafka stores the expiry
	// time by using record version 1, which lacks the topic id. Other readers of the topic skip the unknown tag.
	tagExpiry = 32000
)

var errRecord = errors.New("invalid group record")

// batch is a record batch under construction.
type batch struct {
	b     []byte
	n     int32
	nowMS int64

	// These fields are set for a batch of a transaction.
	producer   ids.ProducerID
	epoch      int16
	verifiedMS int64
}

const (
	batchHeadBytes = 61
	posLength      = 8
	posEpoch       = 12
	posMagic       = 16
	posCRC         = 17
	posAttributes  = 21
	posLastDelta   = 23
	posBaseTime    = 27
	posMaxTime     = 35
	posProducer    = 43
	posRecords     = 57

	attrTransactional = 1 << 4
)

func newBatch(nowMS int64) *batch { return &batch{b: make([]byte, batchHeadBytes, 512), nowMS: nowMS} }

// add appends a record. A nil value is a tombstone.
func (w *batch) add(key, value []byte) {
	var room [256]byte // spares a short record an allocation
	body := slices.Grow(room[:0], len(key)+len(value)+16)
	body = append(body, 0)                       // attributes
	body = binary.AppendVarint(body, 0)          // timestamp delta
	body = binary.AppendVarint(body, int64(w.n)) // offset delta
	body = appendBytes(body, key)
	body = appendBytes(body, value)
	body = binary.AppendVarint(body, 0) // number of record headers
	w.b = binary.AppendVarint(w.b, int64(len(body)))
	w.b = append(w.b, body...)
	w.n++
}

func appendBytes(to, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(to, -1)
	}
	return append(binary.AppendVarint(to, int64(len(b))), b...)
}

// bytes completes the batch header and returns the batch, which must contain at least one record.
func (w *batch) bytes() []byte {
	b, be := w.b, binary.BigEndian
	be.PutUint32(b[posLength:], uint32(len(b)-posEpoch))
	b[posMagic] = 2
	be.PutUint32(b[posLastDelta:], uint32(w.n-1))
	be.PutUint64(b[posBaseTime:], uint64(w.nowMS))
	be.PutUint64(b[posMaxTime:], uint64(w.nowMS))
	for i := posProducer; i < posRecords; i++ {
		b[i] = 0xff // sets the producer id, epoch and sequence number to -1
	}
	if w.verifiedMS != 0 {
		b[posAttributes+1] = attrTransactional
		be.PutUint64(b[posProducer:], uint64(w.producer))
		be.PutUint16(b[posProducer+8:], uint16(w.epoch))
	}
	be.PutUint32(b[posRecords:], uint32(w.n))
	be.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttributes:]))
	return slices.Clone(b) // the log's cache does not count spare capacity
}

// eachRecord calls the given function for each record of batch b, until the function fails. The key and value alias b.
func eachRecord(b []byte, use func(key, value []byte) error) (err error) {
	if len(b) < batchHeadBytes || b[posAttributes+1]&7 != 0 {
		return fmt.Errorf("%w: batch of %d bytes is truncated or compressed", errRecord, len(b))
	}
	invalid := partition.EachRecord(b, func(r *partition.Record) {
		if err == nil && len(r.Key) < 2 {
			err = errRecord
		} else if err == nil {
			err = use(r.Key, r.Value)
		}
	})
	if invalid != nil {
		return fmt.Errorf("%w: %w", errRecord, invalid)
	}
	return err
}

func offsetKey(group string, p topicPartition) []byte {
	key := kmsg.OffsetCommitKey{Version: kindOffset, Group: group, Topic: p.topic, Partition: p.partition}
	return key.AppendTo(nil)
}

func (o *offset) record() []byte {
	v := kmsg.OffsetCommitValue{Version: offsetVersion, Offset: o.at, LeaderEpoch: o.epoch, Metadata: o.metadata,
		CommitTimestamp: o.committedMS, TopicID: o.topic.Value().id}
	if o.expireMS != 0 {
		v.UnknownTags.Set(tagExpiry, binary.BigEndian.AppendUint64(nil, uint64(o.expireMS)))
	}
	return v.AppendTo(nil)
}

func readOffset(key *kmsg.OffsetCommitKey, value []byte) (*offset, error) {
	var v kmsg.OffsetCommitValue
	if err := v.ReadFrom(value); err != nil {
		return nil, fmt.Errorf("%w: decode offset: %w", errRecord, err)
	}
	if v.Version < 3 {
		v.LeaderEpoch = -1
	}
	v.Metadata = shorten(v.Metadata, stringBytesMax) // an older dyno may have accepted more
	var expireMS int64
	v.UnknownTags.Each(func(tag uint32, field []byte) {
		if tag == tagExpiry && len(field) == 8 {
			expireMS = int64(binary.BigEndian.Uint64(field))
		}
	})
	return &offset{topic: unique.Make(namedTopic{key.Topic, v.TopicID}), partition: key.Partition, at: v.Offset,
		epoch: v.LeaderEpoch, committedMS: v.CommitTimestamp, offsetExtras: newExtras(v.Metadata, expireMS)}, nil
}

func groupKey(group string) []byte {
	return (&kmsg.GroupMetadataKey{Version: kindGroup, Group: group}).AppendTo(nil)
}

// loadBatch applies one batch from the log to the shard's groups and offsets.
func (s *Shard) loadBatch(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written += int64(len(b))
	in := partition.Header(b)
	if !in.Transactional() {
		return eachRecord(b, s.load)
	}
	s.transactional = true
	if m, ok := partition.ParseMarker(b); ok {
		s.applyMarker(m)
		return nil
	}
	return eachRecord(b, func(key, value []byte) error {
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(key); err != nil {
			return fmt.Errorf("%w: decode offset key: %w", errRecord, err)
		}
		o, err := readOffset(&k, value)
		if err == nil {
			s.stage(s.group(k.Group), topicPartition{k.Topic, k.Partition}, stagedOffset{in.ProducerID, o})
		}
		return err
	})
}

// load applies one record that belongs to no open transaction.
func (s *Shard) load(key, value []byte) error {
	switch kind := binary.BigEndian.Uint16(key); kind {
	case kindOffsetOld, kindOffset:
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(key); err != nil {
			return fmt.Errorf("%w: decode offset key: %w", errRecord, err)
		}
		g, p := s.group(k.Group), topicPartition{k.Topic, k.Partition}
		s.setStaged(g, p, nil)
		if value == nil {
			s.forget(g, p)
			s.prune(g)
			return nil
		}
		o, err := readOffset(&k, value)
		if err == nil {
			s.keep(g, o)
			o.changedMS = o.committedMS
		}
		return err
	case kindGroup:
		var k kmsg.GroupMetadataKey
		if err := k.ReadFrom(key); err != nil {
			return fmt.Errorf("%w: decode group key: %w", errRecord, err)
		}
		if value == nil {
			g := s.group(k.Group)
			g.stored = nil
			g.dropMembers()
			s.prune(g)
			return nil
		}
		// A corrupt record must not prevent other groups from loading. The affected group's members can simply rejoin.
		if err := s.group(k.Group).restore(slices.Clone(value)); err != nil {
			s.cfg.Logger.Error("failed to load a consumer group; its members must rejoin", "group", k.Group, "err", err)
		}
		return nil
	case kindEpoch, kindMember:
		return s.loadConsumer(int(kind), key, value)
	default:
		if value == nil {
			delete(s.foreign, string(key))
		} else {
			s.foreign[string(key)] = slices.Clone(value)
		}
	}
	return nil
}
