package floor

import (
	"encoding/binary"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These are positions in the header of a Kafka batch.
const (
	lastOffsetDeltaAt = 23
	batchHeaderBytes  = 61
)

// partition locates the batches of one partition in the ring of its leader. Only the leader uses it.
type partition struct {
	leader  int32
	batches []batch
	next    int64 // the offset of the next batch
}

type batch struct {
	offset    int64
	position  int64 // in the ring
	size      int
	streamEnd int64
}

// dropOverwritten forgets the batches below the start of the ring.
func (p *partition) dropOverwritten(log *ring) {
	for len(p.batches) > 0 && p.batches[0].position < log.start() {
		p.batches = p.batches[1:]
	}
}

// offsetOf returns the offset of a batch, or the next offset for the end of the list.
func (p *partition) offsetOf(i int) int64 {
	if i == len(p.batches) {
		return p.next
	}
	return p.batches[i].offset
}

// led returns a partition that this node leads, or nil.
func (n *node) led(topic string, index int32) *partition {
	partitions := n.cluster.topic(topic)
	if index < 0 || int(index) >= len(partitions) || partitions[index].leader != n.id {
		return nil
	}
	p := &partitions[index]
	p.dropOverwritten(n.log)
	return p
}

// committedBatches returns how many of the partition's batches consumers may read.
func (n *node) committedBatches(p *partition) int {
	committed := n.committed()
	return sort.Search(len(p.batches), func(i int) bool { return p.batches[i].streamEnd > committed })
}

// produce appends the batches to the ring, and queues them for the followers.
func (n *node) produce(q *kmsg.ProduceRequest) (kmsg.Response, error) {
	response := &kmsg.ProduceResponse{Version: q.Version}
	for _, topic := range q.Topics {
		answered := kmsg.ProduceResponseTopic{Topic: topic.Topic}
		for _, sent := range topic.Partitions {
			p, size := n.led(topic.Topic, sent.Partition), len(sent.Records)
			if p == nil || size < batchHeaderBytes {
				return nil, errNotServed
			}
			binary.BigEndian.PutUint64(sent.Records, uint64(p.next))
			copy(n.log.space(size), sent.Records)
			chunk := n.log.add(sent.Partition, size)
			for _, f := range n.followers {
				f.send(chunk)
			}
			n.appended += int64(len(chunk))
			p.batches = append(p.batches, batch{p.next, n.log.end - int64(size), size, n.appended})
			answered.Partitions = append(answered.Partitions,
				kmsg.ProduceResponseTopicPartition{Partition: sent.Partition, BaseOffset: p.next, LogAppendTime: -1})
			p.next += 1 + int64(binary.BigEndian.Uint32(sent.Records[lastOffsetDeltaAt:]))
		}
		response.Topics = append(response.Topics, answered)
	}
	return response, nil
}

// readable is what a fetch finds in one partition.
type readable struct {
	code          int16
	highWatermark int64
	batches       []batch
}

func (n *node) find(topic string, asked *kmsg.FetchRequestTopicPartition) readable {
	p := n.led(topic, asked.Partition)
	if p == nil {
		return readable{code: kerr.NotLeaderForPartition.Code}
	}
	if asked.FetchOffset < p.offsetOf(0) || asked.FetchOffset > p.next {
		return readable{code: kerr.OffsetOutOfRange.Code}
	}
	end := n.committedBatches(p)
	first := sort.Search(end, func(i int) bool { return p.offsetOf(i+1) > asked.FetchOffset })
	return readable{highWatermark: p.offsetOf(end), batches: p.batches[first:end]}
}

// missingBytes returns how many more bytes a fetch waits for. A fetch with an error does not wait.
func (n *node) missingBytes(q *kmsg.FetchRequest) int64 {
	missing := int64(q.MinBytes)
	for _, topic := range q.Topics {
		for i := range topic.Partitions {
			found := n.find(topic.Topic, &topic.Partitions[i])
			for k := 0; k < len(found.batches) && missing > 0; k++ {
				missing -= int64(found.batches[k].size)
			}
			if found.code != 0 || missing <= 0 {
				return 0
			}
		}
	}
	return missing
}

// fetchIsDue reports whether a fetch has waited enough. It looks at the partitions again only after the stream has
// grown by the missing bytes.
func (n *node) fetchIsDue(r *reply) bool {
	if committed := n.committed(); committed >= r.enoughAt {
		missing := n.missingBytes(r.fetch)
		if missing <= 0 {
			return true
		}
		r.enoughAt = committed + missing
	}
	return !time.Now().Before(r.deadline)
}

// appendFetchResponse encodes version 4 of the response. It continues the last part, and refers to the batches in the
// ring instead of copying them.
func (n *node) appendFetchResponse(parts [][]byte, q *kmsg.FetchRequest) [][]byte {
	text, parts := parts[len(parts)-1], parts[:len(parts)-1]
	text = kbin.AppendInt32(text, 0) // the throttle time
	text = kbin.AppendArrayLen(text, len(q.Topics))
	room := int(q.MaxBytes)
	for _, topic := range q.Topics {
		text = kbin.AppendArrayLen(kbin.AppendString(text, topic.Topic), len(topic.Partitions))
		for i := range topic.Partitions {
			asked := &topic.Partitions[i]
			found := n.find(topic.Topic, asked)
			count, size := 0, 0
			for ; count < len(found.batches) && size < min(room, int(asked.PartitionMaxBytes)); count++ {
				size += found.batches[count].size
			}
			room -= size
			text = kbin.AppendInt16(kbin.AppendInt32(text, asked.Partition), found.code)
			text = kbin.AppendInt64(text, found.highWatermark)
			text = kbin.AppendInt64(text, found.highWatermark) // the last stable offset
			text = kbin.AppendArrayLen(text, 0)                // the aborted transactions
			text = kbin.AppendInt32(text, int32(size))
			parts, text = append(parts, text), text[len(text):]
			for _, b := range found.batches[:count] {
				parts = append(parts, n.log.at(b.position, b.size))
			}
		}
	}
	return append(parts, text)
}

// earliest is the timestamp with which a client asks for the log start. The floor answers any other timestamp with the
// high watermark.
const earliest = -2

func (n *node) listOffsets(q *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	response := &kmsg.ListOffsetsResponse{Version: q.Version}
	for _, topic := range q.Topics {
		answered := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
		for _, asked := range topic.Partitions {
			p := n.led(topic.Topic, asked.Partition)
			if p == nil {
				return nil, errNotServed
			}
			offset := p.offsetOf(n.committedBatches(p))
			if asked.Timestamp == earliest {
				offset = p.offsetOf(0)
			}
			answered.Partitions = append(answered.Partitions,
				kmsg.ListOffsetsResponseTopicPartition{Partition: asked.Partition, Timestamp: -1, Offset: offset})
		}
		response.Topics = append(response.Topics, answered)
	}
	return response, nil
}
