package kafka

import (
	"errors"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/access"
)

// Fetch (1): versions 4-18.
//
// Behaviour, with the Kafka 4.0 class that each rule follows:
//   - Only committed records are returned: up to the high watermark, or up to the last stable offset with
//     read_committed (ReplicaManager.readFromLog).
//   - The first batch of the response is returned whole, however large it is. MaxBytes and the per-partition limit
//     apply to the batches after it (minOneMessage).
//   - The request waits up to MaxWait until MinBytes are available, and checks again after each commit. An error in any
//     partition ends the wait.
//   - An offset below the log start or above the log end is OFFSET_OUT_OF_RANGE. An offset between the high watermark
//     and the log end returns no records. If the replica might be missing committed records, an offset above its log
//     end is OFFSET_NOT_AVAILABLE instead.
//   - A wrong leader epoch is FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH. If the request has a last fetched epoch that
//     does not match the log, the response contains the diverging epoch (KIP-595).
//   - From version 7, a client can open a fetch session (KIP-227). See fetch_session.go.
//   - From version 11, followers also serve consumers, and the leader redirects a consumer to a replica in its rack
//     (KIP-392). See fetch_follower.go.
//   - A topic that is being restored returns KAFKA_STORAGE_ERROR until the restore is complete.
//   - Otherwise, if another node leads the partition, the error is NOT_LEADER_OR_FOLLOWER. From version 16 the response
//     includes the leader and its address (KIP-951).
//
// Differs from Kafka: a leader treats a request from a replica like one from a consumer, because replication has its
// own protocol. The response is built when the request reaches the head of the connection's queue. Pipelined fetches
// are therefore served one at a time, each with the newest data, and only one response is held in memory.
//
// Batches are not copied: one writev sends them from the log's memory or from pooled buffers, interleaved with the
// response's headers.

// fetch holds a decoded Fetch request and its results.
type fetch struct {
	maxWait    time.Duration
	minBytes   int
	maxBytes   int
	committed  bool
	byID       bool // topics are given by id
	flexible   bool
	noBudget   bool   // the memory budget for Fetch responses is exhausted, so no records are read
	full       bool   // more records are available than fit into the response
	anyReplica bool   // the request comes from a consumer that can read from followers
	rack       []byte // the consumer's rack; empty if the request names none

	topics []fetchTopic
	parts  []fetchPart // the partitions of all topics, in request order

	sessionID, sessionEpoch int32
	forgotten               []byte        // the encoded list of partitions that leave the session
	session                 *fetchSession // if set, its partitions replace the partitions of the request
	incremental             bool          // the response omits the partitions that have not changed

	active  []*fetchPart // the partitions that a read visits; see fetch_wait.go
	one     [1]*fetchPart
	ready   *readyList
	unread  int // the sum of fetchPart.unread
	buffers *partition.Buffers
}

type fetchTopic struct {
	name  []byte
	id    ids.TopicID
	parts int
}

// fetchPart is one partition of a Fetch request. Its small fields are adjacent, because each request allocates a list.
type fetchPart struct {
	topic     *fetchTopic
	offset    ids.Offset
	index     ids.Partition
	epoch     ids.LeaderEpoch // the leader epoch that the client expects, or -1 for any
	lastEpoch ids.LeaderEpoch // leader epoch of the record before the fetch offset, or -1 if unknown
	max       int32
	place     int32 // position in the request or in the session
	unread    int32 // bytes that a read would return

	preferred  ids.NodeID // the replica to which the consumer is redirected, or -1 for none
	code       code
	follower   bool // this node serves the partition as a follower
	delayError bool // the error is temporary, so it is returned only after MaxWait
	active     bool // the partition is in fetch.active
	notified   bool // a change puts the partition on the ready list
	sub        *subscription
	reported   *reported // nil outside a session
	part       Partition // nil if the partition was not found on this node
	res        partition.ReadResult
	diverged   partition.EpochEnd // where the client's view diverges from the log; Epoch is -1 if it does not
}

// parseFetch decodes the body of a Fetch request. The result does not alias body.
func parseFetch(h header, body []byte, partitionsMax int) (*fetch, bool) {
	v, flex := h.version, h.flexible
	d := dec{b: append([]byte(nil), body...)}
	replica := int32(-1)
	if v <= 14 {
		replica = d.i32()
	}
	f := &fetch{maxWait: time.Duration(d.i32()) * time.Millisecond, sessionEpoch: epochNoSession, byID: v >= 13,
		flexible: flex}
	f.minBytes, f.maxBytes = int(d.i32()), int(d.i32())
	f.committed = d.i8() == 1
	if v >= 7 {
		f.sessionID, f.sessionEpoch = d.i32(), d.i32()
	}
	n := d.count(flex, 3)
	if n > partitionsMax {
		return nil, false
	}
	f.topics = make([]fetchTopic, 0, max(n, 0))
	for ; n > 0 && !d.bad; n-- {
		f.topics = append(f.topics, fetchTopic{})
		t := &f.topics[len(f.topics)-1]
		if v >= 13 {
			t.id = d.uuid()
		} else {
			t.name = d.str(flex)
		}
		t.parts = max(d.count(flex, 16), 0)
		if len(f.parts)+t.parts > partitionsMax {
			return nil, false
		}
		f.parseParts(&d, h, t)
		d.tags(flex)
	}
	taggedReplica := f.parseRest(&d, h)
	if v > 14 {
		replica = taggedReplica
	}
	f.anyReplica = v >= 11 && replica < 0
	return f, !d.bad
}

func (f *fetch) parseParts(d *dec, h header, t *fetchTopic) {
	f.parts = slices.Grow(f.parts, t.parts)
	for i := 0; i < t.parts && !d.bad; i++ {
		p := fetchPart{topic: t, epoch: -1, lastEpoch: -1, place: int32(len(f.parts))}
		p.index = ids.Partition(d.i32())
		if h.version >= 9 {
			p.epoch = ids.LeaderEpoch(d.i32())
		}
		p.offset = ids.Offset(d.i64())
		if h.version >= 12 {
			p.lastEpoch = ids.LeaderEpoch(d.i32())
		}
		if h.version >= 5 {
			d.i64() // log start offset, which only followers send
		}
		p.max = d.i32()
		d.tags(h.flexible)
		f.parts = append(f.parts, p)
	}
}

// parseRest decodes the end of a Fetch request: the forgotten topics and the rack. From version 15 it also returns
// the id of the requesting replica, which is -1 for a consumer.
func (f *fetch) parseRest(d *dec, h header) (replica int32) {
	if h.version >= 7 {
		f.forgotten = d.b
		walkForgotten(d, f.byID, h.flexible, func([]byte, ids.TopicID, dec) {})
	}
	if h.version >= 11 {
		f.rack = d.str(h.flexible)
	}
	if h.version >= 15 {
		return d.replicaTag()
	}
	d.tags(h.flexible)
	return -1
}

// runFetch answers a Fetch request. It may block while it waits for new records or reads from disk.
func (c *conn) runFetch(k *call) {
	f, q := k.fetch, c.quotaOf(access.FetchRate, k.client)
	throttled := c.overdue(q) > 0 // As in Kafka, the response then has only the throttle time.
	if throttled && f.sessionEpoch == epochNewSession {
		f.sessionEpoch = epochNoSession
	}
	if top := c.joinSession(f); top != codeNone || throttled {
		c.srv.count.failed(top)
		f.topics, f.active = nil, nil
		f.encode(k.header, c, q, top)
		return
	}
	f.maxBytes = q.limitFetch(min(max(f.maxBytes, 0), c.srv.cfg.FetchBytesMax))
	f.buffers = &c.wr.buffers
	c.findFetch(f)
	if len(f.rack) > 0 && f.anyReplica {
		f.preferReplicas(c.srv.cfg.Backend)
	}
	end := c.srv.now() + min(max(f.maxWait, 0), c.srv.cfg.TimeoutMax)
	enough := f.enough(c.readFetch(f, end))
	hasPartitions := f.session != nil && f.incremental || len(f.active) > 0
	if !enough && hasPartitions {
		c.waitFetch(f, end)
	}
	for _, p := range f.active {
		c.srv.count.failed(p.code)
	}
	f.encode(k.header, c, q, codeNone)
	if f.session != nil {
		f.session.answered(f)
	}
}

// findFetch discards the results of the active partitions, looks them up, and checks that the client may read them.
func (c *conn) findFetch(f *fetch) {
	f.dropBatches()
	for _, p := range f.active {
		p.code = codeNone
		p.delayError = false
		p.preferred = -1
		p.diverged = partition.EpochEnd{Epoch: -1, End: -1}
	}
	c.authorizeFetch(f)
	for _, p := range f.active {
		if p.code == codeNone {
			p.find(f, c.srv.cfg.Backend, c.srv.self)
		}
	}
}

// find looks up a partition. The argument named self is this node's id.
func (p *fetchPart) find(f *fetch, b Backend, self ids.NodeID) {
	var err error
	if f.byID {
		p.part, err = b.PartitionByID(p.topic.id, p.index)
	} else {
		p.part, err = b.Partition(p.topic.name, p.index)
	}
	if err != nil {
		p.part, p.code = nil, codeOfTopic(err, f.byID)
		p.unsubscribe()
		return
	}
	newInSession := p.sub == nil && f.session != nil
	replaced := p.sub != nil && !p.sub.follows(p.part) // a repair replaces the replica
	if newInSession || replaced {
		p.unsubscribe()
		f.ready.subscribe(p, new(subscription))
	}
	p.check(f, self)
	if p.follower && p.code == codeNone {
		p.sendBackIfStarving(b, self)
	}
}

// checkLeader returns codeNone if this node leads p in the leader epoch that the client expects. A client that sends
// epoch -1 accepts any epoch.
func checkLeader(p Partition, self ids.NodeID, epoch ids.LeaderEpoch) code {
	node, now := p.Leader()
	switch {
	case epoch >= 0 && epoch < now:
		return codeFencedEpoch
	case epoch > now:
		return codeUnknownEpoch
	case node != self:
		return codeNotLeader
	}
	return codeNone
}

// misfitsMax is the number of partitions whose next batch may exceed the rest of a response before the response counts
// as full. Each such attempt can read an index from the disk, and a few bytes are nearly always left.
const misfitsMax = 4

// readTimeMax is the time after which a Fetch that has records reads no further partition. A full response from a slow
// or busy disk could otherwise outlast the client's request timeout.
const readTimeMax = time.Second

// read reads the active partitions, replacing earlier results. The boolean result is true if the response must be
// sent immediately, because a partition has an error, a diverging epoch or a redirect to another replica. A temporary
// error does not force a response, because the error may clear while the Fetch waits.
func (f *fetch) read() (bytes int, failed bool) {
	f.full = false
	misfits := 0
	began := time.Now()
	late := false
	for _, p := range f.active {
		if p.code == codeNone {
			left := f.maxBytes - bytes
			if misfits >= misfitsMax && bytes > 0 || late {
				left = 0
			}
			p.read(f, left, bytes == 0)
			bytes, p.unread = bytes+p.res.Bytes, int32(p.res.Bytes)
			late = late || p.res.Bytes > 0 && time.Since(began) >= readTimeMax
			more := p.more(f.committed)
			f.full = f.full || more
			if more && p.res.Bytes == 0 && left <= int(p.max) {
				misfits++
			}
		}
		urgentError := p.code != codeNone && !p.delayError
		failed = failed || urgentError || p.redirects()
	}
	f.unread = bytes
	return bytes, failed
}

// redirects reports whether the client must fetch elsewhere: from a diverging epoch's end, or from another replica.
func (p *fetchPart) redirects() bool {
	return p.diverged.Epoch >= 0 || p.preferred >= 0
}

// hasResult reports whether the last read has found more to report than the partition's offsets.
func (p *fetchPart) hasResult() bool {
	return p.code != codeNone || p.res.Bytes > 0 || p.redirects()
}

// enough reports whether the Fetch can be answered without waiting. A response that has reached its size limits is sent
// even if it is smaller than MinBytes, because a client's MinBytes may exceed those limits.
func (f *fetch) enough(bytes int, failed bool) bool {
	atSizeLimit := f.noBudget || f.full
	return bytes >= f.minBytes || failed || atSizeLimit
}

// more reports whether the partition has more batches beyond the batches that were just read.
func (p *fetchPart) more(committed bool) bool {
	next, end := p.offset, p.res.HighWatermark
	if committed {
		end = p.res.LastStable
	}
	if n := len(p.res.Batches); n > 0 {
		_, next = partition.BatchRange(p.res.Batches[n-1])
	}
	return p.code == codeNone && !p.redirects() && next < end
}

// read reads from one partition, up to the number of bytes that are left in the response. The argument named first is
// true if the response has no batch yet. In that case the first batch is read whole, regardless of the limit.
func (p *fetchPart) read(f *fetch, left int, first bool) {
	if p.preferred >= 0 {
		p.res = partition.ReadResult{Offsets: p.part.Offsets()}
		return
	}
	if p.lastEpoch >= 0 && !p.checkLastEpoch() {
		return
	}
	limit := min(left, int(p.max))
	if f.noBudget || limit <= 0 && !first {
		p.res = partition.ReadResult{Offsets: p.part.Offsets()}
		return
	}
	mayLack := p.mayLackCommitted() // check before the read, because the replica may catch up during it
	var err error
	p.res, err = p.part.Read(partition.ReadArgs{
		Offset: p.offset, MaxBytes: max(limit, 0), One: first, Committed: f.committed, Buffers: f.buffers,
	})
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		if o := p.part.Offsets(); p.offset >= o.LogStart && p.offset <= o.LogEnd {
			p.res, err = partition.ReadResult{Offsets: o}, nil
		} else if mayLack && p.offset > o.HighWatermark {
			p.code, p.delayError = codeOffsetNotAvailable, true
			return
		}
	}
	p.code = codeOfRead(err)
	// Without a delay, the Java client would retry these errors in a busy loop.
	p.delayError = p.code == codeKafkaStorage || p.code == codeOffsetNotAvailable
}

// dropBatches discards the batches that were read for the response.
func (f *fetch) dropBatches() {
	for _, p := range f.active {
		p.res, p.unread = partition.ReadResult{}, 0
	}
}

// encode writes the Fetch response. The output buffer refers to the record batches instead of copying them.
func (f *fetch) encode(h header, c *conn, q quota, top code) {
	v := h.version
	flex := h.flexible
	o := &c.wr.out
	b := c.srv.cfg.Backend
	bytes := 0
	for _, p := range f.active {
		bytes += p.res.Bytes
	}
	o.begin(h.correlation, flex)
	o.i32(c.throttle(q, bytes))
	if v >= 7 {
		o.i16(int16(top))
		if f.session != nil {
			o.i32(f.session.id)
		} else {
			o.i32(0)
		}
	}
	var lead leaders
	encode := func(p *fetchPart) { p.encode(f, v, flex, o, b, &lead) }
	if f.incremental {
		f.encodeChanges(o, encode)
	} else {
		f.encodeAll(o, encode)
	}
	lead.encode(o, flex, c)
	o.end()
}

// encodeAll writes the topics of a full response, in the order of the request.
func (f *fetch) encodeAll(o *out, encode func(*fetchPart)) {
	o.count(f.flexible, len(f.topics))
	place := 0
	for i := range f.topics {
		t := &f.topics[i]
		o.topic(f.flexible, f.byID, t.name, t.id)
		o.count(f.flexible, t.parts)
		for end := place + t.parts; place < end; place++ {
			if f.session != nil {
				encode(f.session.parts[place])
			} else {
				encode(&f.parts[place])
			}
		}
		o.tags(f.flexible)
	}
}

// sentCounter is a Partition that counts the bytes that consumers receive.
type sentCounter interface{ CountSent(bytes int) }

func (p *fetchPart) encode(f *fetch, v int16, flex bool, o *out, b Backend, lead *leaders) {
	r := &p.res
	if p.code != codeNone {
		*r = partition.ReadResult{Offsets: partition.Offsets{LogStart: -1, LastStable: -1, HighWatermark: -1}}
	}
	if p.reported != nil {
		*p.reported = p.offsets()
	}
	o.i32(int32(p.index))
	o.i16(int16(p.code))
	o.i64(int64(r.HighWatermark))
	o.i64(int64(r.LastStable))
	if v >= 5 {
		o.i64(int64(r.LogStart))
	}
	if f.committed && p.code == codeNone {
		o.count(flex, len(r.Aborted))
		for _, a := range r.Aborted {
			o.i64(int64(a.Producer))
			o.i64(int64(a.First))
			o.tags(flex)
		}
	} else {
		o.count(flex, -1)
	}
	if v >= 11 {
		o.i32(int32(p.preferred))
	}
	n := 0
	for _, batch := range r.Batches {
		n += len(batch)
	}
	if counter, ok := p.part.(sentCounter); ok && n > 0 {
		counter.CountSent(n)
	}
	o.count(flex, n)
	for _, batch := range r.Batches {
		o.ref(batch)
	}
	if flex {
		p.encodeTags(v, o, b, lead)
	}
}
