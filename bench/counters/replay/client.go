package replay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	errProtocol   = errors.New("unexpected response")
	errUnanswered = errors.New("a request has no response")
)

// produceAll sends the Produce requests of the given workload steps, in order.
func (c *cluster) produceAll(steps []step, m *meter) error {
	for i := range steps {
		if err := c.produce(&steps[i], m); err != nil {
			return err
		}
	}
	return nil
}

// produce sends the Produce requests of one workload step, and counts the work that the brokers do. It checks the
// responses after counting has stopped.
func (c *cluster) produce(s *step, m *meter) error {
	m.start()
	for i := range s.bursts {
		b := &s.bursts[i]
		n := c.leader(b.leader)
		n.withWorkerPaused(func() { n.client.send(b) })
	}
	if err := c.run(); err != nil {
		return err
	}
	if err := c.await(c.checkAnswered); err != nil {
		return err
	}
	if s.tick {
		if err := c.advanceTicks(1); err != nil {
			return err
		}
	}
	m.stop()
	for _, n := range c.nodes {
		if err := n.client.checkResponses(checkProduceResponse); err != nil {
			return fmt.Errorf("produce: node %d: %w", n.id, err)
		}
	}
	return nil
}

// checkAnswered fails if a response is missing. It runs while allocations are counted, and allocates nothing.
func (c *cluster) checkAnswered() error {
	for _, n := range c.nodes {
		if n.client.unanswered() > 0 {
			return errUnanswered
		}
	}
	return nil
}

// checkResponses decodes the responses to all pending requests and passes each response to the judge callback.
func (c *conn) checkResponses(judge func(kmsg.Request, kmsg.Response) error) error {
	const head = 4 + 4 + 1 // length, correlation id and empty tags: both APIs use the flexible header
	given, out := c.collect()
	defer clear(given) // otherwise the requests would count as retained memory
	for _, b := range given {
		for k, req := range b.requests {
			if len(out) < head {
				return fmt.Errorf("%w: the remaining %d bytes are too few for the header of response %d", errProtocol,
					len(out), k+1)
			}
			n := int(binary.BigEndian.Uint32(out)) + 4
			got := int(binary.BigEndian.Uint32(out[4:]))
			if got != k+1 || n > len(out) {
				return fmt.Errorf("%w: got correlation id %d (length %d, %d bytes available), want correlation id %d",
					errProtocol, got, n, len(out), k+1)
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
		return fmt.Errorf("%w: %d trailing bytes", errProtocol, len(out))
	}
	return nil
}

// checkProduceResponse verifies that every batch of the request was accepted.
func checkProduceResponse(req kmsg.Request, resp kmsg.Response) error {
	asked, got := req.(*kmsg.ProduceRequest).Topics, resp.(*kmsg.ProduceResponse).Topics
	if len(got) != 1 || len(got[0].Partitions) != len(asked[0].Partitions) {
		return fmt.Errorf("%w: the topics or partitions do not match the request (got %d topics)", errProtocol,
			len(got))
	}
	for i := range got[0].Partitions {
		if p := &got[0].Partitions[i]; p.ErrorCode != 0 {
			return fmt.Errorf("%w: partition %d: error code %d", errProtocol, p.Partition, p.ErrorCode)
		}
	}
	return nil
}

// The size limits of one Fetch response, and of one partition within it.
const (
	fetchBytesMax     = 256 << 10
	fetchPartBytesMax = 64 << 10
)

// fetchAll reads every partition from its leader, starting at the log start, with one request in flight. It counts the
// work and compares the fetched batches with those that were produced.
func (c *cluster) fetchAll(w *workload, m *meter) error {
	for i, n := range c.nodes {
		next, sums := map[int]int64{}, map[int]uint32{}
		for p := i; p < partitions; p += len(c.nodes) {
			next[p] = int64(n.host.Offsets(p).LogStart)
		}
		if err := n.fetchToEnd(next, sums, w.sent, m); err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

// fetchToEnd reads partitions to their end, starting at the offsets in the map next. On entry, the map sums holds each
// partition's checksum up to its starting offset. The final checksums must equal the checksums of the produced data,
// which are in the map sent.
func (n *node) fetchToEnd(next map[int]int64, sums, sent map[int]uint32, m *meter) (err error) {
	for more := true; more; {
		if more, err = n.fetch(next, sums, m); err != nil {
			return err
		}
	}
	return verifyFetched(next, sums, sent, func(p int) int64 { return int64(n.host.Offsets(p).HighWatermark) })
}

// verifyFetched checks that each partition in the map next was read to its end and matches the produced data. It
// iterates over that map instead of the checksums, because a partition that returned no data has no checksum.
func verifyFetched(next map[int]int64, sums, sent map[int]uint32, end func(p int) int64) error {
	for p, at := range next {
		if sums[p] != sent[p] || at != end(p) {
			return fmt.Errorf("partition %d: fetched data differs from produced data (read to offset %d, log end %d)",
				p, at, end(p))
		}
	}
	return nil
}

// fetch sends one Fetch request for all partitions in the map next. It then advances their offsets and updates their
// checksums. It reports whether the response contained any batch.
func (n *node) fetch(next map[int]int64, sums map[int]uint32, m *meter) (more bool, err error) {
	err = n.exchange(n.fetchRequest(next), m, func(resp *kmsg.FetchResponse) (err error) {
		more, err = consumeFetchResponse(resp, next, sums)
		return err
	})
	return more, err
}

func (n *node) fetchRequest(next map[int]int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = fetchVersion
	req.MaxBytes = fetchBytesMax
	req.MinBytes = 1
	t := kmsg.NewFetchRequestTopic()
	t.TopicID = topicID
	for p := range n.host.Partitions() { // iterate in partition order, because map order is random
		offset, ok := next[p]
		if !ok {
			continue
		}
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition = int32(p)
		part.FetchOffset = offset
		part.PartitionMaxBytes = fetchPartBytesMax
		t.Partitions = append(t.Partitions, part)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// exchange sends a Fetch request, counts the work, and passes the response to the callback.
func (n *node) exchange(req *kmsg.FetchRequest, m *meter, judge func(*kmsg.FetchResponse) error) error {
	b := &burst{frames: kmsg.NewRequestFormatter().AppendRequest(nil, req, 1), requests: []kmsg.Request{req}}
	m.start()
	n.client.send(b)
	synctest.Wait()
	if err := m.c.await(m.c.checkAnswered); err != nil {
		return err
	}
	m.stop()
	return n.client.checkResponses(func(_ kmsg.Request, resp kmsg.Response) error {
		return judge(resp.(*kmsg.FetchResponse))
	})
}

func consumeFetchResponse(resp *kmsg.FetchResponse, next map[int]int64, sums map[int]uint32) (more bool, err error) {
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 {
		return false, fmt.Errorf("%w: got error code %d and %d topics, want no error and 1 topic", errProtocol,
			resp.ErrorCode, len(resp.Topics))
	}
	for i := range resp.Topics[0].Partitions {
		part := &resp.Topics[0].Partitions[i]
		p := int(part.Partition)
		if part.ErrorCode != 0 {
			return false, fmt.Errorf("%w: partition %d: error code %d", errProtocol, p, part.ErrorCode)
		}
		for b := part.RecordBatches; len(b) > 0; {
			var batch kmsg.RecordBatch
			if err := batch.ReadFrom(b); err != nil {
				return false, err
			}
			n := int(batch.Length) + 12 // plus the offset and length fields
			if batch.FirstOffset != next[p] {
				return false, fmt.Errorf("%w: partition %d: batch starts at offset %d, want %d", errProtocol, p,
					batch.FirstOffset, next[p])
			}
			sums[p] = batchSum(sums[p], b[:n])
			next[p] += int64(batch.LastOffsetDelta) + 1
			b, more = b[n:], true
		}
	}
	return more, nil
}
