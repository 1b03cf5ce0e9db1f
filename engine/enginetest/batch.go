package enginetest

import (
	"encoding/binary"
	"hash/crc32"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// These constants are byte positions within a v2 record batch. The broker does not modify any byte at or after attrsAt.
// Source: Kafka's DefaultRecordBatch.
const (
	crcAt       = 17
	attrsAt     = 21
	sequenceAt  = 53
	headerBytes = 61
	// uncountedBytes is the size of a batch's base offset and length fields, which the batch length does not include.
	uncountedBytes = 12
)

// Batch describes the contents of one record batch.
type Batch struct {
	Producer ids.ProducerID // ids.NoProducer for a non-idempotent batch
	Epoch    int16
	Sequence int32
	TimeMS   int64
	Values   []string // each value becomes one record
}

// Encode returns the batch in the wire format that a producer sends.
func (b *Batch) Encode() []byte {
	var records []byte
	for i, v := range b.Values {
		r := kmsg.Record{OffsetDelta: int32(i), Value: []byte(v)}
		body := r.AppendTo(nil)[1:] // skip the length prefix, which is still 0 and takes one byte
		r.Length = int32(len(body))
		records = r.AppendTo(records)
	}
	rb := kmsg.RecordBatch{
		Length: int32(headerBytes - uncountedBytes + len(records)), PartitionLeaderEpoch: -1, Magic: 2,
		LastOffsetDelta: int32(len(b.Values) - 1), FirstTimestamp: b.TimeMS, MaxTimestamp: b.TimeMS,
		ProducerID: int64(b.Producer), ProducerEpoch: b.Epoch, FirstSequence: b.Sequence,
		NumRecords: int32(len(b.Values)), Records: records,
	}
	out := rb.AppendTo(nil)
	binary.BigEndian.PutUint32(out[crcAt:], crc32.Checksum(out[attrsAt:], castagnoli))
	return out
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header decodes the batch header fields that the checks need: the base offset that the leader assigned, the record
// count, and the producer's id, epoch and sequence number.
func header(data []byte) (base ids.Offset, in partition.BatchInfo) {
	base = ids.Offset(binary.BigEndian.Uint64(data))
	in.LastOffsetDelta = int32(binary.BigEndian.Uint32(data[attrsAt+2:]))
	in.ProducerID = ids.ProducerID(binary.BigEndian.Uint64(data[sequenceAt-10:]))
	in.ProducerEpoch = int16(binary.BigEndian.Uint16(data[sequenceAt-2:]))
	in.BaseSequence = int32(binary.BigEndian.Uint32(data[sequenceAt:]))
	in.Records = int32(binary.BigEndian.Uint32(data[sequenceAt+4:]))
	return base, in
}

// text returns the values of a batch's records, truncated to fit on a line.
func text(data []byte) string {
	if len(data) <= headerBytes {
		return ""
	}
	_, in := header(data)
	values := make([]string, 0, in.Records)
	rest := data[headerBytes:]
	for range in.Records {
		n, k := binary.Varint(rest)
		var r kmsg.Record
		if n < 0 || int(n)+k > len(rest) || r.ReadFrom(rest[:int(n)+k]) != nil {
			break
		}
		rest = rest[int(n)+k:]
		values = append(values, string(r.Value[:min(len(r.Value), textMax)]))
	}
	return strings.Join(values, ",")
}

const textMax = 16 // how many bytes of each record value the text function keeps
