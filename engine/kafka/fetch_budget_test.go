package kafka

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/partition"
)

// TestFetchBudget uses a client that reads its response late, so that its bytes stay reserved. A second fetch waits for
// the budget until MaxWait and returns no batches. Once the budget is free, it returns its fair share.
func TestFetchBudget(t *testing.T) {
	cfg := Config{FetchBrokerBytesMax: 2900}
	inTime(t, cfg, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		fill(topic.parts[0], 20) // about 170 bytes each
		ask := func(wait int32) *kmsg.FetchRequest {
			req := fetchFrom(12, topic, 0, 0)
			req.MaxWaitMillis, req.MaxBytes = wait, 3000
			return req
		}
		a, b := dialled(t, dial()), dialled(t, dial())
		a.send(ask(0))
		synctest.Wait() // a pipe has no buffer, so the response stays unsent
		held := s.Snapshot().FetchBytesInFlight
		if held < 2000 || held > 3000 {
			t.Fatalf("%d bytes are reserved for a reply of at most 3000", held)
		}
		from := time.Now()
		if p := part1(t, b.ask(ask(700))); p.ErrorCode != 0 || p.HighWatermark != 20 || len(p.RecordBatches) != 0 {
			t.Errorf("with an exhausted budget: %+v", p)
		}
		if took := time.Since(from); took != 700*time.Millisecond || s.Snapshot().FetchBytesLimitWaits != 1 {
			t.Errorf("answered after %v, %d waits", took, s.Snapshot().FetchBytesLimitWaits)
		}
		b.send(ask(5000))
		synctest.Wait()
		if p := part1(t, a.recv(ask(0), 1)); len(p.RecordBatches) != int(held) {
			t.Errorf("got %d bytes, but %d were reserved", len(p.RecordBatches), held)
		}
		if p := part1(t, b.recv(ask(5000), 2)); len(p.RecordBatches) != 170 {
			t.Errorf("with a free budget: got %d bytes", len(p.RecordBatches))
		}
		synctest.Wait()
		if left := s.Snapshot().FetchBytesInFlight; left != 0 {
			t.Errorf("%d bytes are still reserved", left)
		}
	})
}

// TestFetchBudgetPolls checks that long polls without data reserve nothing, so there can be more polls than the budget
// allows responses. It also checks that an oversized batch counts with its real size, makes the other polls wait, and
// is released when its client disconnects.
func TestFetchBudgetPolls(t *testing.T) {
	inTime(t, Config{FetchBrokerBytesMax: 1000}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		// Each poll has its own partition, so that the polls wake up one at a time. The excess of a batch is charged
		// only after the read, so polls that wake up together may each read the batch.
		topic := n.add("t", 5)
		var all []*raw
		for i := range topic.parts {
			req := fetchFrom(12, topic, int32(i), 0)
			req.MaxWaitMillis, req.MaxBytes = 10_000, 900
			c := dialled(t, dial())
			c.send(req)
			all = append(all, c)
			synctest.Wait()
		}
		if got := s.Snapshot(); got.FetchBytesInFlight != 0 {
			t.Fatalf("%d bytes are reserved by polls", got.FetchBytesInFlight)
		}
		for i, p := range topic.parts {
			p.mu.Lock()
			a := &partition.Append{Batch: partition.BatchInfo{ProducerID: -1, Records: 1}}
			a.Data = batch(1, 5000, -1, -1, -1)
			_ = p.admit(a)
			p.commit()
			p.mu.Unlock()
			synctest.Wait()
			got := s.Snapshot()
			if got.FetchBytesInFlight != int64(len(a.Data)) || got.FetchBytesLimitWaits != int64(i) {
				t.Errorf("after %d batches of %d bytes, %d bytes are reserved and %d polls wait", i+1, len(a.Data),
					got.FetchBytesInFlight, got.FetchBytesLimitWaits)
			}
		}
		for _, c := range all {
			_ = c.nc.Close()
			synctest.Wait()
		}
		if got := s.Snapshot().FetchBytesInFlight; got != 0 {
			t.Errorf("%d bytes are reserved for disconnected clients", got)
		}
	})
}

// TestRecompressTurns checks that a Produce waits for a decoder slot only if it needs one, and that closing the
// connection ends the wait.
func TestRecompressTurns(t *testing.T) {
	inTime(t, Config{DrainTimeout: time.Second}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 2)
		topic.parts[0].change(func(s *partition.Settings) { s.CompressionType = "zstd" })
		topic.parts[1].change(func(s *partition.Settings) { s.CompressionType = "uncompressed" })
		for range cap(s.produceDecoders) {
			s.produceDecoders <- struct{}{}
			s.searchDecoders <- struct{}{}
		}
		a, b, c := dialled(t, dial()), dialled(t, dial()), dialled(t, dial())
		to := func(p int32) *kmsg.ProduceRequest {
			return produceTo(9, topic, p, -1, batch(1, 100, -1, -1, -1))
		}
		a.send(to(0))
		synctest.Wait()
		if got := s.Snapshot(); got.RecompressWaits != 1 || got.Batches != 0 {
			t.Fatalf("%d requests wait, and %d batches were appended", got.RecompressWaits, got.Batches)
		}
		if e, _ := code1(t, b.ask(to(1))); e != codeNone {
			t.Errorf("nothing to recompress: code %d", e)
		}
		offsets := request[*kmsg.ListOffsetsRequest](topic)
		offsets.Version = 7
		offsets.Topics[0].Partitions[0].Timestamp = 1
		d := dialled(t, dial())
		d.send(offsets) // decompresses the batch that it finds
		synctest.Wait()
		if got := s.Snapshot().RecompressWaits; got != 2 {
			t.Errorf("%d requests wait, want the search by timestamp to wait too", got)
		}
		_ = d.nc.Close()
		synctest.Wait()
		<-s.produceDecoders
		if e, _ := code1(t, a.recv(to(0), 1)); e != codeNone {
			t.Errorf("recompressed: code %d", e)
		}
		s.produceDecoders <- struct{}{}
		c.send(to(0))
		synctest.Wait()
		if err := s.Close(); err != nil { // hangs if the wait does not end with the connection
			t.Error(err)
		}
	})
}

// TestReadErrors checks that a failed log read is reported as a storage error, unless the error has its own code.
func TestReadErrors(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	fill(topic.parts[0], 1)
	c := dial(t, addr)
	for err, want := range map[error]code{
		errFake:                       codeKafkaStorage,
		partition.ErrDamaged:          codeKafkaStorage,
		partition.ErrOffsetOutOfRange: codeOffsetOutOfRange,
		errors.Join(ErrUnknownTopic):  codeUnknownPartition,
	} {
		topic.parts[0].mu.Lock()
		topic.parts[0].readErr = err
		topic.parts[0].mu.Unlock()
		if p := part1(t, c.ask(fetchFrom(12, topic, 0, 0))); code(p.ErrorCode) != want &&
			err != partition.ErrOffsetOutOfRange {
			t.Errorf("fetch, %v: code %d, want %d", err, p.ErrorCode, want)
		}
		for _, ts := range []int64{1, timeMax} {
			req := kmsg.NewPtrListOffsetsRequest()
			req.Version, req.ReplicaID = 7, -1
			rt := kmsg.NewListOffsetsRequestTopic()
			rt.Topic = topic.name
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Timestamp, rp.CurrentLeaderEpoch = ts, -1
			rt.Partitions = append(rt.Partitions, rp)
			req.Topics = append(req.Topics, rt)
			got := c.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode
			if code(got) != want {
				t.Errorf("list offsets at %d, %v: code %d, want %d", ts, err, got, want)
			}
		}
	}
}
