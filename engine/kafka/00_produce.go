package kafka

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/mutant"
	"dyno/internal/stages"
)

// Produce (0): versions 3-13, advertised from 0 (see versions.go).
//
// Behaviour, with the Kafka 4.0 class that each rule follows:
//   - A partition accepts exactly one v2 batch. An incomplete batch, a batch with magic 0 or 1, or several batches get
//     INVALID_RECORD. A zstd batch before request version 7 gets UNSUPPORTED_COMPRESSION_TYPE
//     (ProduceRequest.validateRecords). A request of version 0-2 closes the connection, as in Kafka.
//   - A bad checksum or bad framing is CORRUPT_MESSAGE. A batch above max.message.bytes is MESSAGE_TOO_LARGE
//     (UnifiedLog.analyzeAndValidateRecords).
//   - Records that do not decompress or do not match the batch header are INVALID_RECORD. The batch's largest timestamp
//     is recomputed from its records (LogValidator).
//   - A timestamp beyond message.timestamp.after.max.ms or message.timestamp.before.max.ms is INVALID_TIMESTAMP, and
//     the response lists the offending records (LogValidator.validateTimestamp). Without this check, a timestamp far in
//     the future would stop time-based retention from deleting any later record.
//   - If acks is not -1, 0 or 1, every partition gets INVALID_REQUIRED_ACKS (ReplicaManager.appendRecords).
//   - With acks=0 there is no response, and an error closes the connection (KafkaApis.handleProduceRequest). As with
//     acks=1, the request counts against the byte limits until the local log has stored it, so TCP backpressure slows a
//     client that never waits. All acks=0 requests also share the limit Acks0BytesMax. That limit keeps them from
//     overloading the log, because an acks=0 client cannot retry a rejected batch.
//   - The client's timeout limits the wait for followers (see request_timeouts.go). A partition whose append has not
//     completed in time gets REQUEST_TIMED_OUT, and its batch may still be committed.
//   - The connection's reader goroutine validates compressed records and applies the topic's compression.type and
//     message.timestamp.type. Doing this work on the log's goroutines would delay other clients.
//   - If another node leads the partition, the error is NOT_LEADER_OR_FOLLOWER. From version 10 the response includes
//     the leader and its address (KIP-951).
//   - produce_transactions.go, produce_restore.go and produce_refused.go have the rules for transactional batches, for
//     a topic that is being restored, and for the batches that follow a rejected batch.
//
// Differs from Kafka:
//   - acks=1 is acknowledged when the batch is durable on the leader, not when it is in the page cache.
//   - A frame that cannot be decoded closes the connection before any of its batches is appended.
//   - If a request lists a partition twice, both batches are appended.
//   - A transactional batch is always answered as with acks=all.
//   - A request for an overloaded partition waits before it is read; see produce_accounts.go. If it has waited for its
//     timeout, and at least for Config.RequestTimeout, the connection closes and the request has no effect.
//   - While compaction is too far behind, the producers of that partition are throttled as if by a quota.
//   - Produce is executed as soon as it is read, while other requests run when they reach the head of the connection's
//     queue. A Produce pipelined behind a CreateTopics may therefore run before the topic exists.
//
// The hot path for one request follows. Only the marked lines allocate.
//
//	reader:  walk the body once: bounds, number of partitions   no side effect
//	         new(produce) with room for one partition           1 allocation
//	         a slice for more partitions                        1 per request
//	         for each partition:
//	           Backend.Partition(name or id)                    lock-free
//	           ParseBatch: the only pass over the bytes (CRC, records)
//	           Recompress, if it is compressed or must be       allocates in the codec
//	           Partition.Append(&part.Append)                   reuses the same object
//	         push to the ring
//	log:     Appended; the last call wakes the writer if it waits for this request
//	writer:  encode the response into the chunk, writev
//
// Batches are read from the socket into the connection's read buffer (a slab). They are passed on by reference, and
// the WAL's flusher copies them into its frame. read_buffer.go describes when the reader needs another copy.

// produce is a Produce request that the server has read from the socket and not yet answered.
type produce struct {
	header
	c          *conn
	acks       int16
	txn        bool // the request names a transactional id that the client may use
	throttleMS int32
	deadline   time.Duration // when the request times out, measured from the server's start
	bytes      int64         // bytes reserved in the broker's memory budget
	trace      *stages.Trace // nil unless the request is sampled
	charge     *charge       // nil unless the memory budget was under pressure

	// pending counts the appends that have not completed, plus one while the reader is still submitting them.
	pending atomic.Int32
	parts   []producePart
	one     [1]producePart
}

// producePart is the batch for one partition of a Produce request. The log owns the embedded Append from the time the
// batch is submitted until the log reports the outcome.
type producePart struct {
	partition.Append
	req  *produce
	part Partition // nil if the batch was rejected before its partition was found

	topic []byte // topic name, which aliases the read buffer; nil if the request uses topic ids
	id    ids.TopicID
	index ids.Partition
	first int32 // partition count of this topic in the request; set only in the topic's first part
	code  code  // Kafka error code; the reader goroutine hands this field over to the writer goroutine
	// answered follows code, so that the two fields share a word. Each request allocates a producePart.
	answered atomic.Bool
	reason   error // the error that caused the error code, or nil
}

// Appended implements partition.Reply. It runs on the log's goroutine.
func (d *producePart) Appended(*partition.Append) {
	if d.Err != nil {
		d.refused(d.Err)
	}
	if d.Trace != nil {
		d.Trace.End(stages.Replication, time.Now())
	}
	d.answered.Store(true)
	d.req.partitionDone()
}

// partitionDone decrements the count of pending appends. When the count reaches zero, it releases the request's bytes
// from the broker's memory budgets and wakes the writer goroutine. A timeout or a closed connection does not release
// the bytes, because the log still holds the batches.
func (p *produce) partitionDone() {
	if p.charge != nil {
		p.passCharge()
	}
	if p.pending.Add(-1) > 0 {
		return
	}
	p.c.srv.budget.release(p.bytes)
	if p.acks == 0 {
		p.c.srv.acks0.release(p.bytes)
	}
	if p.c.awaited.CompareAndSwap(p, nil) {
		signal(p.c.wake)
	}
}

func (p *produce) done() bool { return p.pending.Load() <= 0 }

// produceBody summarizes the body of a Produce request.
type produceBody struct {
	acks     int16
	timeout  int32
	parts    int
	txn      []byte // the transactional id, or nil
	trailing int    // number of bytes after the last field
}

// walkProduce decodes the body of a Produce request. If the parts slice is nil, it only validates the body and counts
// the partitions. Otherwise it also stores each partition's topic, index and batch in that slice.
func walkProduce(h header, body []byte, parts []producePart) (out produceBody, ok bool) {
	d := dec{b: body}
	flex := h.flexible
	out.txn = d.nullable(flex)
	out.acks, out.timeout = d.i16(), d.i32()
	topics := d.count(flex, 3) // the shortest topic has an empty name and no partitions
	for ; topics > 0 && !d.bad; topics-- {
		var name []byte
		var id ids.TopicID
		if h.version >= 13 {
			id = d.uuid()
		} else {
			name = d.str(flex)
		}
		n := d.count(flex, 5)
		for i := 0; i < n && !d.bad; i++ {
			index := ids.Partition(d.i32())
			records := d.bytes(flex)
			d.tags(flex)
			if parts != nil && !d.bad {
				p := &parts[out.parts]
				p.topic = name
				p.id = id
				p.index = index
				p.Data = records
				if i == 0 {
					p.first = int32(n)
				}
			}
			out.parts++
		}
		d.tags(flex)
	}
	d.tags(flex)
	out.trailing = len(d.b)
	return out, !d.bad
}

// produce submits the batches of one Produce request to the log. It appends nothing and returns false if the body
// cannot be decoded, or if the connection closes while an acks=0 request waits for room in the memory budget.
func (c *conn) produce(h header, body []byte, bytes int) (p *produce, ok bool) {
	in, ok := walkProduce(h, body, nil)
	if !ok || in.parts > c.srv.cfg.RequestPartitionsMax {
		return nil, false
	}
	p = &produce{header: h, c: c, acks: in.acks, bytes: int64(bytes)}
	if in.acks != 0 && c.rd.sampler.Next() {
		p.beginTrace()
	}
	p.parts = p.one[:]
	if in.parts != 1 {
		p.parts = make([]producePart, in.parts)
	}
	if c.rd.sparse(len(body)) || in.trailing > 0 { // The log must not retain other bytes outside any memory budget.
		body = slices.Clone(body[:len(body)-in.trailing])
	}
	walkProduce(h, body, p.parts)
	c.rd.kept = true
	p.chargeAccount()
	if in.acks == 0 && !p.reserveAcks0() {
		p.charge.account().add(-p.bytes, 0)
		c.closeFor(closedDrain) // no effect if the connection already has a reason for closing
		return nil, false
	}
	p.deadline = c.srv.now() + c.srv.timeout(in.timeout)
	if mutant.Delay.On() {
		mutantDelay()
	}
	p.pending.Store(1)
	grant := c.grant(keyProduce)
	if in.txn != nil {
		p.admitTransaction(string(in.txn), &grant)
	}
	var denied error
	for i := range p.parts {
		d := &p.parts[i]
		if d.first > 0 {
			denied = c.checkTopic(&grant, h.version >= 13, d.topic, d.id)
		}
		p.append(d, denied)
	}
	p.partitionDone()
	return p, true
}

// append validates one batch and submits it to its partition, unless the second argument denies access to the topic. On
// failure it stores the error in d.
func (p *produce) append(d *producePart, denied error) {
	d.req = p
	d.AppendTimeMS = -1
	d.code, d.reason = p.check(d, denied)
	if d.code != codeNone {
		d.refused(d.reason)
		d.Data = nil
		d.answered.Store(true)
	}
}

func (p *produce) check(d *producePart, denied error) (code, error) {
	if denied != nil { // The partition is not told, or any client could block the producer id of another client.
		return codeOfTopic(denied, p.version >= 13), denied
	}
	if p.acks < -1 || p.acks > 1 {
		return codeInvalidRequiredAcks, nil
	}
	part, err := p.c.srv.findPartition(p.version, d)
	if err != nil {
		return codeOfTopic(err, p.version >= 13), err
	}
	if d.part != nil && d.part != part { // the replica was replaced after the batch was verified
		d.VerifiedMS = 0
	}
	d.part = part
	if d.reason != nil { // see chargeAccount
		return codeOf(d.reason), d.reason
	}
	set := part.Settings()
	if len(d.Data) > set.MaxMessageBytes {
		return codeMessageTooLarge, partition.ErrBatchTooLarge
	}
	if c := checkVersion(d.Data, p.version); c != codeNone {
		return c, nil
	}
	if set.Restoring {
		return p.restore(part, d)
	}
	if d.Batch, err = partition.ParseBatch(d.Data); err != nil {
		return codeOf(err), err
	}
	if d.Batch.Transactional() {
		if err := p.checkTransactional(d); err != nil {
			return codeOf(err), err
		}
	}
	if mutant.SpinBatch.On() {
		mutant.Spin(mutant.SpinBatch.Size())
	}
	if mutant.SpinRecord.On() {
		mutant.Spin(mutant.SpinRecord.Size() * int64(d.Batch.Records))
	}
	if p.c.srv.cfg.Backend.DiskFull() {
		return codeOf(replica.ErrDiskFull), replica.ErrDiskFull
	}
	if c, err := d.adapt(set); c != codeNone {
		return c, err
	}
	if set.Compact {
		p.throttleFor(part, len(d.Data))
	}
	return p.appendTo(part, d)
}

// appendTo submits a validated batch to its partition.
func (p *produce) appendTo(part Partition, d *producePart) (code, error) {
	d.Wait = replica.WaitDurable
	if p.acks == -1 || d.Batch.Transactional() {
		d.Wait = replica.WaitCommit
	}
	d.Reply = d
	if p.trace != nil {
		p.traceBatch(d)
	}
	p.pending.Add(1)
	if err := part.Append(&d.Append); err != nil {
		p.pending.Add(-1) // cannot reach zero, because the count includes one for the reader goroutine
		return codeOf(err), err
	}
	p.c.srv.count.batches.Add(1)
	return codeNone, nil
}

// findPartition looks up the partition that the batch d is addressed to. It is on the hot path.
func (s *Server) findPartition(version int16, d *producePart) (Partition, error) {
	if version >= 13 {
		return s.cfg.Backend.PartitionByID(d.id, d.index)
	}
	return s.cfg.Backend.Partition(d.topic, d.index)
}

// These constants are the byte positions of fields in a v2 record batch, and the bits of its attributes field.
const (
	posLength      = 8
	posMagic       = 16
	posAttributes  = 21
	attrCodecMask  = 0x07
	attrTxn        = 0x10
	codecZstd      = 4
	zstdMinVersion = 7
)

// checkVersion rejects batches that the given version of the Produce API does not allow. It covers only the cases in
// which ParseBatch would accept a batch that Kafka rejects, or would return a different error than Kafka.
func checkVersion(b []byte, version int16) code {
	switch {
	case len(b) <= posMagic:
		return codeInvalidRecord // shorter than a batch header
	case b[posMagic] != 2 || len(b) < posAttributes+2:
		return codeNone
	case int(int32(binary.BigEndian.Uint32(b[posLength:]))) > len(b)-posLength-4:
		return codeInvalidRecord // Kafka treats a truncated batch as a missing batch.
	case b[posAttributes+1]&attrCodecMask == codecZstd && version < zstdMinVersion:
		return codeUnsupportedCodec
	}
	return codeNone
}

// replyProduce writes the response to p into the output buffer. It returns false if the connection must close, which
// happens when an acks=0 request failed.
func (c *conn) replyProduce(p *produce) bool {
	failed := p.outcome()
	if p.acks == 0 {
		if failed {
			c.flush()
			c.kill(closedUnacked)
		}
		return !failed
	}
	p.encode(&c.wr.out)
	if p.trace != nil && !failed {
		c.wr.traces = stages.Append(c.wr.traces, p.trace)
	}
	return true
}

// outcome sets each partition's error code and reports whether any partition failed. An append that has not completed
// is reported as timed out, and its later result is ignored. With acks=0 a timeout is not a failure, because the client
// expects no response.
func (p *produce) outcome() (failed bool) {
	for i := range p.parts {
		d := &p.parts[i]
		switch {
		case d.code != codeNone:
			failed = true
		case d.answered.Load():
			d.code, d.reason = codeOf(d.Err), d.Err
			failed = failed || d.code != codeNone
		default:
			d.code, d.reason = codeRequestTimedOut, replica.ErrTimeout
			failed = failed || p.acks != 0
			p.c.srv.count.timeouts.Add(1)
		}
		p.c.srv.count.failed(d.code)
	}
	return failed
}

// encode writes the Produce response to the output buffer.
func (p *produce) encode(o *out) {
	flex := p.flexible
	o.begin(p.correlation, flex)
	topics := 0
	for i := range p.parts {
		if p.parts[i].first > 0 {
			topics++
		}
	}
	o.count(flex, topics)
	var lead leaders
	for i := range p.parts {
		d := &p.parts[i]
		if d.first > 0 {
			o.topic(flex, p.version >= 13, d.topic, d.id)
			o.count(flex, int(d.first))
		}
		p.encodePartition(o, d, &lead)
		if i+1 == len(p.parts) || p.parts[i+1].first > 0 {
			o.tags(flex)
		}
	}
	o.i32(p.throttleMS)
	lead.encode(o, flex, p.c)
	o.end()
}

func (p *produce) encodePartition(o *out, d *producePart, lead *leaders) {
	flex := p.flexible
	base := ids.Offset(-1)
	start := ids.Offset(-1)
	stamped := int64(-1)
	if d.code == codeNone {
		base = d.Base
		start = d.LogStart
		stamped = d.AppendTimeMS
	}
	o.i32(int32(d.index))
	o.i16(int16(d.code))
	o.i64(int64(base))
	o.i64(stamped)
	if p.version >= 5 {
		o.i64(int64(start))
	}
	if p.version >= 8 {
		o.recordErrors(flex, d.reason)
		if d.reason != nil {
			o.str(flex, []byte(d.reason.Error()))
		} else {
			o.null(flex)
		}
	}
	if d.code != codeNotLeader || p.version < 10 {
		o.tags(flex)
	} else if at := lead.find(p.c.srv.cfg.Backend, d.topic, d.id, d.index); at.node == 0 {
		o.tags(flex)
	} else {
		o.uvarint(1)
		lead.tag(o, 0, at)
	}
}
