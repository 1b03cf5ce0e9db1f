package coordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// Records are those of Kafka's topic __consumer_offsets, so that tools read them. A key begins
// with its kind; a null value says that what the key names is no more. Source: Kafka's
// OffsetCommitKey, OffsetCommitValue, GroupMetadataKey, GroupMetadataValue.
const (
	kindOffsetOld = 0
	kindOffset    = 1
	kindGroup     = 2

	offsetVersion    = 4 // with the topic's id
	groupVersion     = 3 // as Kafka writes it; Burrow reads no later version
	groupVersionLong = 4 // the first that has room for every name

	// tagExpiry is dyno's tagged field of an offset: offset.expireMS. Kafka writes version 1 for that, which has no room
	// for the topic's id. Readers skip a tag that they do not know.
	tagExpiry = 32000
)

var errRecord = errors.New("a record of a group cannot be read")

// batch is a record batch that is being written.
type batch struct {
	b     []byte
	n     int32
	nowMS int64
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
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newBatch(nowMS int64) *batch { return &batch{b: make([]byte, batchHeadBytes, 512), nowMS: nowMS} }

// add appends a record; value is nil where the key's thing is no more.
func (w *batch) add(key, value []byte) {
	body := make([]byte, 0, len(key)+len(value)+16)
	body = append(body, 0)                       // attributes
	body = binary.AppendVarint(body, 0)          // of the time
	body = binary.AppendVarint(body, int64(w.n)) // of the offset
	body = appendBytes(body, key)
	body = appendBytes(body, value)
	body = binary.AppendVarint(body, 0) // headers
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

// bytes ends the batch. It holds at least one record.
func (w *batch) bytes() []byte {
	b, be := w.b, binary.BigEndian
	be.PutUint32(b[posLength:], uint32(len(b)-posEpoch))
	b[posMagic] = 2
	be.PutUint32(b[posLastDelta:], uint32(w.n-1))
	be.PutUint64(b[posBaseTime:], uint64(w.nowMS))
	be.PutUint64(b[posMaxTime:], uint64(w.nowMS))
	for i := posProducer; i < posRecords; i++ {
		b[i] = 0xff // no producer, no sequence
	}
	be.PutUint32(b[posRecords:], uint32(w.n))
	be.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], castagnoli))
	return b
}

// eachRecord hands the records of a batch to use, with slices of it.
func eachRecord(b []byte, use func(key, value []byte) error) error {
	if len(b) < batchHeadBytes || b[posAttributes+1]&7 != 0 {
		return fmt.Errorf("%w: a batch of %d bytes, or a compressed one", errRecord, len(b))
	}
	d := decoder{b: b[batchHeadBytes:]}
	for n := binary.BigEndian.Uint32(b[posRecords:]); n > 0; n-- {
		r := decoder{b: d.span(d.varint())}
		r.span(1)
		r.varint()
		r.varint()
		key, value := r.span(r.varint()), r.span(r.varint())
		if d.bad || r.bad || len(key) < 2 {
			return errRecord
		}
		if err := use(key, value); err != nil {
			return err
		}
	}
	return nil
}

// decoder reads varints and what they are the length of; after the first that does not fit it is
// bad, and gives nothing.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) varint() int64 {
	v, w := binary.Varint(d.b)
	if w <= 0 {
		d.bad, d.b = true, nil
		return 0
	}
	d.b = d.b[w:]
	return v
}

// span takes n bytes; nil for a negative n, which stands for null.
func (d *decoder) span(n int64) []byte {
	switch {
	case n < 0:
		return nil
	case n > int64(len(d.b)):
		d.bad, d.b = true, nil
		return nil
	}
	s := d.b[:n:n]
	d.b = d.b[n:]
	return s
}

// place names what an offset is of.
type place struct {
	topic     string
	partition int32
}

// offset is how far a group has read a partition.
type offset struct {
	at          int64
	epoch       int32 // of the leader that the record before was read from; -1 not told
	metadata    string
	committedMS int64
	expireMS    int64       // if the client has said how long to keep the offset; else 0
	topic       ids.TopicID // whose offset it is: one of the same name may come after it
	gone        bool        // none: it is being deleted
}

func offsetKey(group string, p place) []byte {
	return (&kmsg.OffsetCommitKey{Version: kindOffset, Group: group, Topic: p.topic, Partition: p.partition}).AppendTo(nil)
}

func (o *offset) record() []byte {
	v := kmsg.OffsetCommitValue{Version: offsetVersion, Offset: o.at, LeaderEpoch: o.epoch, Metadata: o.metadata,
		CommitTimestamp: o.committedMS, TopicID: o.topic}
	if o.expireMS != 0 {
		v.UnknownTags.Set(tagExpiry, binary.BigEndian.AppendUint64(nil, uint64(o.expireMS)))
	}
	return v.AppendTo(nil)
}

func readOffset(value []byte) (*offset, error) {
	var v kmsg.OffsetCommitValue
	if err := v.ReadFrom(value); err != nil {
		return nil, fmt.Errorf("%w: an offset: %w", errRecord, err)
	}
	if v.Version < 3 {
		v.LeaderEpoch = -1
	}
	o := &offset{at: v.Offset, epoch: v.LeaderEpoch, metadata: v.Metadata, committedMS: v.CommitTimestamp,
		topic: v.TopicID}
	v.UnknownTags.Each(func(tag uint32, field []byte) {
		if tag == tagExpiry && len(field) == 8 {
			o.expireMS = int64(binary.BigEndian.Uint64(field))
		}
	})
	return o, nil
}

func groupKey(group string) []byte {
	return (&kmsg.GroupMetadataKey{Version: kindGroup, Group: group}).AppendTo(nil)
}

// load takes one record into the state.
func (s *Shard) load(key, value []byte) error {
	switch kind := binary.BigEndian.Uint16(key); kind {
	case kindOffsetOld, kindOffset:
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(key); err != nil {
			return fmt.Errorf("%w: the key of an offset: %w", errRecord, err)
		}
		g, p := s.group(k.Group), place{k.Topic, k.Partition}
		if value == nil {
			g.forget(p)
			return nil
		}
		o, err := readOffset(value)
		if err == nil {
			g.keep(p, o)
		}
		return err
	case kindGroup:
		var k kmsg.GroupMetadataKey
		if err := k.ReadFrom(key); err != nil {
			return fmt.Errorf("%w: the key of a group: %w", errRecord, err)
		}
		if value == nil {
			s.group(k.Group).stored = nil
			s.group(k.Group).dropMembers()
			return nil
		}
		if err := s.group(k.Group).restore(slices.Clone(value)); err != nil { // its members join anew, and the other groups are needed
			s.cfg.Logger.Error("the members of a consumer group are forgotten", "group", k.Group, "err", err)
		}
		return nil
	case kindEpoch, kindConsumed:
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
