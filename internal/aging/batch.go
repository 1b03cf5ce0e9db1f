package aging

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The positions of fields in a record batch, and the bits of its attributes.
const (
	lengthAt, lengthEnd     = 8, 12
	checksumAt, checksumEnd = 17, 21
	transactionalBit        = 0x10
	controlBit              = 0x20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// producer identifies the sender of a batch.
type producer struct {
	id            int64
	epoch         int16
	transactional *string
}

// anonymous is a producer without idempotence.
var anonymous = producer{id: -1, epoch: -1}

// batch is a record batch that is not acknowledged yet.
type batch struct {
	partition *partition
	data      []byte
	records   int
	created   time.Time
}

// key is one of the places for keys in a compacted partition. After a tombstone, a new key takes the place.
type key struct {
	generation uint32
	checksum   uint32 // of the value
	bytes      int32  // the size of the record, or 0 if the key has no value
}

// keyName returns the key that has a place in a generation. A visitor writes only visitorKey, which has another length.
func keyName(place int, generation uint32) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(place)<<32|uint64(generation))
}

const visitorKey = "visitor"

// newBatch returns the next batch for a partition. A visitor sends one small record with the sequence number 0.
func (l *Load) newBatch(p *partition, from producer) batch {
	b := batch{partition: p, records: p.topic.Records, created: time.Now()}
	header := kmsg.RecordBatch{Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: b.created.UnixMilli(),
		MaxTimestamp: b.created.UnixMilli(), ProducerID: from.id, ProducerEpoch: from.epoch}
	if from.transactional != nil {
		header.Attributes = transactionalBit
	}
	if from == anonymous {
		header.FirstSequence = -1
		for i := range b.records {
			header.Records = l.appendNextRecord(header.Records, p, i)
		}
	} else {
		b.records, header.Records = 1, appendRecord(nil, 0, []byte(visitorKey), l.newValue(16))
	}
	header.NumRecords, header.LastOffsetDelta = int32(b.records), int32(b.records-1)
	b.data = header.AppendTo(nil)
	binary.BigEndian.PutUint32(b.data[lengthAt:], uint32(len(b.data)-lengthEnd))
	binary.BigEndian.PutUint32(b.data[checksumAt:], crc32.Checksum(b.data[checksumEnd:], castagnoli))
	return b
}

// newValue returns between half and one and a half times the given number of random bytes.
func (l *Load) newValue(meanBytes int) []byte {
	size := meanBytes - meanBytes/2 + l.rng.IntN(meanBytes/2*2+1)
	return l.filler[l.rng.IntN(len(l.filler)-size):][:size]
}

// appendNextRecord appends a record of the partition's own producer. In a compacted partition, each place first gets a
// value. Later records go to random places, and one in sixteen of them is a tombstone.
func (l *Load) appendNextRecord(records []byte, p *partition, offsetDelta int) []byte {
	value := l.newValue(p.topic.ValueBytes)
	if len(p.keys) == 0 {
		return appendRecord(records, offsetDelta, nil, value)
	}
	place, deletes := p.next, false
	if p.next < len(p.keys) {
		p.next++
	} else {
		place, deletes = l.rng.IntN(len(p.keys)), l.oneIn(16)
	}
	k, before := &p.keys[place], len(records)
	name := keyName(place, k.generation)
	p.bytes -= int64(k.bytes)
	if deletes {
		*k = key{generation: k.generation + 1}
		return appendRecord(records, offsetDelta, name, nil)
	}
	records = appendRecord(records, offsetDelta, name, value)
	k.checksum, k.bytes = crc32.Checksum(value, castagnoli), int32(len(records)-before)
	p.bytes += int64(k.bytes)
	return records
}

func appendRecord(records []byte, offsetDelta int, key, value []byte) []byte {
	encoded := (&kmsg.Record{OffsetDelta: int32(offsetDelta), Key: key, Value: value}).AppendTo(nil)
	body := encoded[1:] // follows the length, which was encoded as 0
	return append(binary.AppendVarint(records, int64(len(body))), body...)
}
