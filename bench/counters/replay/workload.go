package replay

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/enginetest"
	"dyno/engine/ids"
)

// The workload is generated from a fixed seed. One producer sends to one topic in a series of steps. Each step sends a
// burst of pipelined requests to some of the leaders before any response arrives. Every tickEvery steps, a step ends
// with a Raft tick.
const (
	partitions  = 9
	leaders     = 3 // partition p belongs to leader p mod leaders, regardless of the number of nodes
	warmSteps   = 30
	steps       = 150
	tickEvery   = 8
	requestsMax = 4  // maximum number of pipelined requests to one leader
	batchesMax  = 3  // maximum number of batches in a request, each for a different partition
	recordsMax  = 12 // maximum number of records in a batch
	valueMin    = 64
	valueMax    = 1024
	acksOneIn   = 8 // on average, 1 in acksOneIn requests uses acks=1; the rest use acks=all
	seed        = 1

	produceVersion = 12
	fetchVersion   = 16
	producerID     = ids.ProducerID(4711)
)

// workload holds all requests, and the checksums of the data that must be read back.
type workload struct {
	steps    []step
	records  int64
	measured int64          // number of records after the warm-up
	sent     map[int]uint32 // checksum over all batches of a partition, see batchSum
	sum      uint32         // checksum of all frames; identifies the workload
}

type step struct {
	bursts  []burst
	records int64
	tick    bool
}

// burst is a series of pipelined requests to one leader, and their encoding.
type burst struct {
	leader   int
	frames   []byte
	requests []kmsg.Request
}

// newWorkload generates the workload. The result is always the same.
func newWorkload() *workload {
	w := &workload{sent: map[int]uint32{}}
	r := rand.New(rand.NewPCG(seed, 0x7265706c6179))
	var sequence [partitions]int32
	for i := range warmSteps + steps {
		s := step{tick: i%tickEvery == tickEvery-1}
		for leader := range leaders {
			if r.IntN(3) == 0 {
				continue
			}
			b := burst{leader: leader}
			for range 1 + r.IntN(requestsMax) {
				req, n := w.request(r, leader, &sequence)
				s.records += n
				b.requests = append(b.requests, req)
				b.frames = append(b.frames,
					kmsg.NewRequestFormatter().AppendRequest(nil, req, int32(len(b.requests)))...)
			}
			w.sum = crc32.Update(w.sum, castagnoli, b.frames)
			s.bursts = append(s.bursts, b)
		}
		w.records += s.records
		if i >= warmSteps {
			w.measured += s.records
		}
		w.steps = append(w.steps, s)
	}
	return w
}

func (w *workload) request(r *rand.Rand, leader int, sequence *[partitions]int32) (*kmsg.ProduceRequest, int64) {
	req := kmsg.NewPtrProduceRequest()
	req.Version = produceVersion
	req.Acks = -1
	req.TimeoutMillis = 30_000
	if r.IntN(acksOneIn) == 0 {
		req.Acks = 1
	}
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	records := int64(0)
	for k := range 1 + r.IntN(batchesMax) {
		p := leader + leaders*k
		b := enginetest.Batch{Producer: producerID, Sequence: sequence[p], TimeMS: 1_000_000 + int64(sequence[p])}
		for range 1 + r.IntN(recordsMax) {
			value := make([]byte, 0, valueMax+8)
			for n := valueMin + r.IntN(valueMax-valueMin); len(value) < n; {
				value = binary.LittleEndian.AppendUint64(value, r.Uint64())
			}
			b.Values = append(b.Values, string(value))
		}
		sequence[p] += int32(len(b.Values))
		records += int64(len(b.Values))
		part := kmsg.NewProduceRequestTopicPartition()
		part.Partition, part.Records = int32(p), b.Encode()
		w.sent[p] = batchSum(w.sent[p], part.Records)
		t.Partitions = append(t.Partitions, part)
	}
	req.Topics = append(req.Topics, t)
	return req, records
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ownBytes is the length of the batch prefix that a broker may rewrite: offset, length, leader epoch, magic and
// checksum. The remaining bytes are stored as the producer sent them.
const ownBytes = 21

// batchSum extends a running checksum with the bytes of the batch that the broker does not rewrite.
func batchSum(sum uint32, batch []byte) uint32 {
	return crc32.Update(sum, castagnoli, batch[ownBytes:])
}

// String identifies the workload. Two sets of counters are comparable only if their workloads have the same string.
func (w *workload) String() string {
	return fmt.Sprintf("%d records in %d partitions, seed %d, %08x, steady state %v; then %d small ones",
		w.records, partitions, seed, w.sum, steadyLoads, soakBatches*soakRecords)
}
