package micro

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"dyno/bench/cell"
	"dyno/engine"
	"dyno/engine/enginetest"
	"dyno/engine/ids"
	"dyno/internal/proc"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topic = "micro"
	// The node's log is sized so that a run fits into the first two segments, which are prepared before the
	// measurement.
	segmentBytes  = 24 << 20
	spareSegments = 1
	segmentsReady = spareSegments + 2 // the active segment, the next one and the spare
	// settleEvery is long because each poll renders all metrics, which takes CPU time from the zero-filling.
	settleEvery = 100 * time.Millisecond
	// settleWait covers the zero-filling of the segments. That is idle work, which slows to 1 MB/s while other programs
	// stall the disk.
	settleWait = 100 * time.Second
	fetchBytes = 1 << 20
)

// These are the last API versions without tagged fields. The client uses them because they need less decoding.
const (
	versionProduce = 8
	versionFetch   = 11
)

// node is an in-process single-node cluster and a client connected to it.
type node struct {
	run    *run
	engine *engine.Node
	wire   *wire
	hangUp func() bool
	frames [][]byte // encoded Produce requests, used in rotation
	from   int64    // first offset that the latest call of produce wrote
	next   int64    // first offset that the next call of produce writes
}

// openNode starts the node and waits until it is ready. Cancelling ctx makes the node's methods fail.
func (r *run) openNode(ctx context.Context) (_ *node, err error) {
	dir := filepath.Join(r.spec.Dir, "node")
	if err := engine.Format(vfs.OS(), dir, "micro", 1); err != nil {
		return nil, err
	}
	n := &node{run: r}
	n.engine, err = engine.Open(engine.Config{DataDir: dir, NodeID: 1, KafkaAddr: "127.0.0.1:0",
		AdminAddr: "127.0.0.1:0",
		Log:       slog.New(slog.DiscardHandler),
		WAL:       engine.WALConfig{SegmentBytes: segmentBytes, SpareSegments: spareSegments}})
	if err != nil {
		return nil, err
	}
	if n.wire, err = dial(n.engine.KafkaAddr()); err != nil {
		return nil, errors.Join(err, n.engine.Close())
	}
	n.hangUp = context.AfterFunc(ctx, n.wire.close) // unblocks a pending read of a response
	n.frames = n.requests()
	if err := n.prepare(ctx); err != nil {
		return nil, errors.Join(ctx.Err(), err, n.close())
	}
	return n, nil
}

func (n *node) close() error {
	n.hangUp()
	n.wire.close()
	return n.engine.Close()
}

// prepare creates the topic, produces one batch once the partition has a leader, and waits until the log's segments are
// prepared.
func (n *node) prepare(ctx context.Context) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.engine.KafkaAddr()))
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 1, nil, topic); err != nil {
		return fmt.Errorf("create topic: %w", err)
	}
	err = await(ctx, func() (bool, error) {
		err := n.send(1)
		if errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.UnknownTopicOrPartition) ||
			errors.Is(err, kerr.LeaderNotAvailable) {
			return false, nil
		}
		return err == nil, err
	})
	if err == nil {
		err = await(ctx, func() (bool, error) { return spaceReady(ctx, n.engine.AdminAddr()) })
	}
	return err
}

// await polls the given condition until it returns true or an error, or until settleWait has passed.
func await(ctx context.Context, ask func() (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, settleWait, fmt.Errorf("the node is not ready after %v", settleWait))
	defer cancel()
	return proc.Poll(ctx, settleEvery, ask)
}

// spaceReady reports whether the node's log has prepared all of its spare segments, so that no segment is zero-filled
// during the measurement.
func spaceReady(ctx context.Context, admin string) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/metrics", nil)
	if err != nil {
		return false, err
	}
	transport := &http.Transport{DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(io.LimitReader(resp.Body, 4<<20)); lines.Scan(); {
		if made, ok := strings.CutPrefix(lines.Text(), "dyno_wal_segments_made_total "); ok {
			var n float64
			_, err := fmt.Sscan(made, &n)
			return n >= segmentsReady, err
		}
	}
	return false, errors.New("the node does not export the metric dyno_wal_segments_made_total")
}

// requests encodes a produce request for each batch.
func (n *node) requests() [][]byte {
	frames := make([][]byte, len(n.run.batches))
	for i := range frames {
		req := kmsg.NewPtrProduceRequest()
		req.Version = versionProduce
		req.Acks = -1
		req.TimeoutMillis = 10_000
		t, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
		p.Records = n.run.batches[i]
		t.Topic, t.Partitions = topic, append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
		frames[i] = n.wire.frame(req)
	}
	return frames
}

// produce sends the records of one benchmark round to the node.
func (n *node) produce() error { return n.send(produceRecords / batchRecords) }

// send produces the given number of batches with acks=all and several requests in flight.
func (n *node) send(batches int) error {
	for sent, answered := 0, 0; answered < batches; {
		if sent < batches && sent-answered < produceInflight {
			if err := n.wire.send(n.frames[sent%len(n.frames)]); err != nil {
				return err
			}
			sent++
			continue
		}
		if err := readProduceResponse(n.wire); err != nil {
			return err
		}
		answered++
	}
	n.from, n.next = n.next, n.next+int64(batches*batchRecords)
	return nil
}

// readProduceResponse reads one Produce response and returns its error.
func readProduceResponse(w *wire) error {
	b, err := w.readResponse()
	if err != nil {
		return err
	}
	resp := kmsg.ProduceResponse{Version: versionProduce}
	if err := resp.ReadFrom(b); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// fetch reads the records that the previous benchmark round produced, and does so fetchPasses times.
func (n *node) fetch() error {
	for range fetchPasses {
		if err := fetch(n.wire, n.from, n.next); err != nil {
			return err
		}
	}
	return nil
}

// fetch reads offsets [from, to) with one request in flight.
func fetch(w *wire, from, to int64) error {
	req := kmsg.NewPtrFetchRequest()
	req.Version = versionFetch
	req.ReplicaID = -1
	req.MaxWaitMillis = 500
	req.MinBytes = 1
	req.MaxBytes = fetchBytes
	t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = 0x0102030405060708
	p.PartitionMaxBytes = fetchBytes
	p.CurrentLeaderEpoch = -1
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	frame := w.frame(req)
	at := offsetIn(frame)
	for from < to {
		binary.BigEndian.PutUint64(frame[at:], uint64(from))
		if err := w.send(frame); err != nil {
			return err
		}
		b, err := w.readResponse()
		if err != nil {
			return err
		}
		resp := kmsg.FetchResponse{Version: versionFetch}
		if err := resp.ReadFrom(b); err != nil {
			return err
		}
		part := &resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(part.ErrorCode); err != nil {
			return err
		}
		n, err := countRecords(part.RecordBatches, from)
		if err != nil {
			return fmt.Errorf("%w: %w", cell.ErrVerify, err)
		}
		if n == 0 {
			return fmt.Errorf("%w: fetch returned no records at offset %d, before end offset %d", cell.ErrVerify, from,
				to)
		}
		from += n
	}
	return nil
}

// offsetIn returns the position of the fetch offset in an encoded request, by searching for its placeholder value.
func offsetIn(frame []byte) int {
	for i := range len(frame) - 7 {
		if binary.BigEndian.Uint64(frame[i:]) == 0x0102030405060708 {
			return i
		}
	}
	panic("BUG: offset placeholder not found in fetch request")
}

// Positions within a v2 record batch. Source: Kafka's DefaultRecordBatch.
const (
	posLength    = 8
	posLastDelta = 23
	headerBytes  = 61

	lengthOverhead = 12 // the offset and length fields, which the length excludes
)

// batchOf encodes one batch as a non-idempotent producer would. It uses the current time, because retention would
// delete old records.
func batchOf(source *rand.ChaCha8) []byte {
	b := enginetest.Batch{Producer: ids.NoProducer, Epoch: -1, Sequence: -1, TimeMS: time.Now().UnixMilli()}
	value := make([]byte, recordBytes)
	for range batchRecords {
		_, _ = source.Read(value) // never fails
		b.Values = append(b.Values, string(value))
	}
	return b.Encode()
}

// countRecords returns the number of records in the complete batches of fetched data. The batches must be contiguous
// and start at the given offset. A truncated last batch is ignored.
func countRecords(b []byte, offset int64) (records int64, err error) {
	for len(b) >= headerBytes {
		size := int(binary.BigEndian.Uint32(b[posLength:])) + lengthOverhead
		if size > len(b) {
			break
		}
		if base := int64(binary.BigEndian.Uint64(b)); base != offset+records {
			return 0, fmt.Errorf("a batch begins at offset %d, want %d", base, offset+records)
		}
		records += int64(binary.BigEndian.Uint32(b[posLastDelta:])) + 1
		b = b[size:]
	}
	return records, nil
}

// wire is a minimal client connection to a broker.
type wire struct {
	nc   net.Conn
	r    *bufio.Reader
	form *kmsg.RequestFormatter
	sent int32 // correlation id of the latest request
	got  int32
	buf  []byte // holds the latest response
}

func dial(addr string) (*wire, error) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &wire{nc: nc, r: bufio.NewReaderSize(nc, 1<<20),
		form: kmsg.NewRequestFormatter(kmsg.FormatterClientID("dyno-micro"))}, nil
}

func (w *wire) close() { w.nc.Close() }

// frame encodes a request. The send method fills in the correlation id later.
func (w *wire) frame(req kmsg.Request) []byte { return w.form.AppendRequest(nil, req, 0) }

// send writes a request frame. Several requests may be in flight.
func (w *wire) send(frame []byte) error {
	w.sent++
	binary.BigEndian.PutUint32(frame[8:], uint32(w.sent)) // size, key, version, correlation id
	_, err := w.nc.Write(frame)
	return err
}

// readResponse reads the response to the oldest request in flight and returns it without its header. The bytes are
// valid until the next call.
func (w *wire) readResponse() ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(w.r, head[:]); err != nil {
		return nil, err
	}
	w.got++
	if id := int32(binary.BigEndian.Uint32(head[4:])); id != w.got {
		return nil, fmt.Errorf("response has correlation id %d, want %d", id, w.got)
	}
	size := int(binary.BigEndian.Uint32(head[:])) - 4
	if cap(w.buf) < size {
		w.buf = make([]byte, size)
	}
	w.buf = w.buf[:size]
	_, err := io.ReadFull(w.r, w.buf)
	return w.buf, err
}
