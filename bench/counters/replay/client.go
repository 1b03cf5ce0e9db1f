package replay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var errProtocol = errors.New("unexpected answer")

// produceAll plays steps one after the other.
func (c *cluster) produceAll(steps []step, m *meter) error {
	for i := range steps {
		if err := c.produce(&steps[i], m); err != nil {
			return err
		}
	}
	return nil
}

// produce plays one step, and counts what moves because of it. The answers are
// looked at afterwards.
func (c *cluster) produce(s *step, m *meter) error {
	m.start()
	for i := range s.bursts {
		b := &s.bursts[i]
		n := c.leader(b.leader)
		n.atOnce(func() { n.client.give(b) })
	}
	if err := c.run(); err != nil {
		return err
	}
	if s.tick {
		if err := c.pass(1); err != nil {
			return err
		}
	}
	m.stop()
	for _, n := range c.nodes {
		if err := n.client.answered(accepted); err != nil {
			return fmt.Errorf("produce: node %d: %w", n.id, err)
		}
	}
	return nil
}

// answered decodes the answers to all that was given, and has each judged.
func (c *conn) answered(judge func(kmsg.Request, kmsg.Response) error) error {
	const head = 4 + 4 + 1 // length, correlation id, no tags: both of our APIs have the flexible header
	given, out := c.collect()
	defer clear(given) // or they would be counted among what is kept
	for _, b := range given {
		for k, req := range b.requests {
			if len(out) < head {
				return fmt.Errorf("%w: %d bytes where answer %d begins", errProtocol, len(out), k+1)
			}
			n, got := int(binary.BigEndian.Uint32(out))+4, int(binary.BigEndian.Uint32(out[4:]))
			if got != k+1 || n > len(out) {
				return fmt.Errorf("%w: answer %d of %d bytes in %d, not answer %d", errProtocol, got, n, len(out), k+1)
			}
			resp := req.ResponseKind()
			if err := resp.ReadFrom(out[head:n]); err != nil {
				return err
			}
			if err := judge(req, resp); err != nil {
				return err
			}
			out = out[n:]
		}
	}
	if len(out) > 0 {
		return fmt.Errorf("%w: %d bytes too many", errProtocol, len(out))
	}
	return nil
}

// accepted wants one good answer for each batch.
func accepted(req kmsg.Request, resp kmsg.Response) error {
	asked, got := req.(*kmsg.ProduceRequest).Topics, resp.(*kmsg.ProduceResponse).Topics
	if len(got) != 1 || len(got[0].Partitions) != len(asked[0].Partitions) {
		return fmt.Errorf("%w: %d topics", errProtocol, len(got))
	}
	for i := range got[0].Partitions {
		if p := &got[0].Partitions[i]; p.ErrorCode != 0 {
			return fmt.Errorf("%w: partition %d: error %d", errProtocol, p.Partition, p.ErrorCode)
		}
	}
	return nil
}

// Limits of one Fetch, in bytes: of the answer and of a partition in it.
const (
	fetchBytesMax     = 256 << 10
	fetchPartBytesMax = 64 << 10
)

// fetchAll reads every partition from its leader, from the first offset on, one
// request after the other, counts what moves, and compares what came with what
// was sent.
func (c *cluster) fetchAll(w *workload, m *meter) error {
	for i, n := range c.nodes {
		next, sums := map[int]int64{}, map[int]uint32{}
		for p := i; p < partitions; p += len(c.nodes) {
			next[p] = int64(n.parts[p].Offsets().LogStart)
		}
		if err := n.fetchToEnd(next, sums, w.sent, m); err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

// fetchToEnd reads each partition in next from that offset to its end. sums has the checksums of the
// batches before these offsets, and must equal sent in the end.
func (n *node) fetchToEnd(next map[int]int64, sums, sent map[int]uint32, m *meter) (err error) {
	for more := true; more; {
		if more, err = n.fetch(next, sums, m); err != nil {
			return err
		}
	}
	return readBack(next, sums, sent, func(p int) int64 { return int64(n.parts[p].Offsets().HighWatermark) })
}

// readBack demands that all of each partition in next came, and as it was sent; one
// that stayed silent is not in sums.
func readBack(next map[int]int64, sums, sent map[int]uint32, end func(p int) int64) error {
	for p, at := range next {
		if sums[p] != sent[p] || at != end(p) {
			return fmt.Errorf("fetch: partition %d up to offset %d of %d does not hold what was sent", p, at, end(p))
		}
	}
	return nil
}

// fetch makes one request for all partitions in next, which it moves on, and adds what
// comes to sums; more says that there was something.
func (n *node) fetch(next map[int]int64, sums map[int]uint32, m *meter) (more bool, err error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.MinBytes = fetchVersion, fetchBytesMax, 1
	t := kmsg.NewFetchRequestTopic()
	t.TopicID = topicID
	for p := range n.parts { // in order
		offset, ok := next[p]
		if !ok {
			continue
		}
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = int32(p), offset, fetchPartBytesMax
		t.Partitions = append(t.Partitions, part)
	}
	req.Topics = append(req.Topics, t)
	b := &burst{frames: kmsg.NewRequestFormatter().AppendRequest(nil, req, 1), requests: []kmsg.Request{req}}
	m.start()
	n.client.give(b)
	synctest.Wait()
	m.stop()
	err = n.client.answered(func(_ kmsg.Request, resp kmsg.Response) (err error) {
		more, err = take(resp.(*kmsg.FetchResponse), next, sums)
		return err
	})
	return more, err
}

func take(resp *kmsg.FetchResponse, next map[int]int64, sums map[int]uint32) (more bool, err error) {
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 {
		return false, fmt.Errorf("%w: error %d, %d topics", errProtocol, resp.ErrorCode, len(resp.Topics))
	}
	for i := range resp.Topics[0].Partitions {
		part := &resp.Topics[0].Partitions[i]
		p := int(part.Partition)
		if part.ErrorCode != 0 {
			return false, fmt.Errorf("%w: partition %d: error %d", errProtocol, p, part.ErrorCode)
		}
		for b := part.RecordBatches; len(b) > 0; {
			var batch kmsg.RecordBatch
			if err := batch.ReadFrom(b); err != nil {
				return false, err
			}
			n := int(batch.Length) + 12 // what the length does not count
			if batch.FirstOffset != next[p] {
				return false, fmt.Errorf("%w: partition %d: a batch at %d, expected at %d", errProtocol, p, batch.FirstOffset, next[p])
			}
			sums[p] = batchSum(sums[p], b[:n])
			next[p] += int64(batch.LastOffsetDelta) + 1
			b, more = b[n:], true
		}
	}
	return more, nil
}
