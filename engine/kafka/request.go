package kafka

import (
	"bytes"
	"encoding/binary"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
	"dyno/internal/waits"
)

// header is a decoded Kafka request header (header version 1 or 2).
type header struct {
	key, version int16
	correlation  int32
	flexible     bool // the body uses the flexible encoding
}

// parseHeader parses a frame's header and returns the body after it. The frame must be at least eight bytes long, with
// a supported key and version.
func parseHeader(f []byte) (h header, body []byte, ok bool) {
	d := dec{b: f}
	h.key = d.i16()
	h.version = d.i16()
	h.correlation = d.i32()
	h.flexible = h.version >= apis[h.key].flexible
	d.nullable(false) // client id
	if h.key == keyApiVersions && h.version > apis[h.key].max {
		return h, nil, !d.bad // the rest of the request has an unknown format
	}
	d.tags(h.flexible)
	return h, d.b, !d.bad
}

// clientOf returns the client id of a frame whose header has been validated.
func clientOf(f []byte) string {
	d := dec{b: f[8:]}
	return string(d.nullable(false))
}

// shrinkReservation reduces the memory reserved for a decoded JoinGroup or SyncGroup request to an estimate of what the
// request really uses. It takes the frame size and the bytes reserved so far, and returns the bytes that stay reserved.
// Without this reduction a large group could exhaust the memory budget, because its members can wait minutes for each
// other. Other requests keep their reservation.
func (c *conn) shrinkReservation(req kmsg.Request, n, taken int) int {
	const element = 100
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		n += element * len(req.Protocols)
	case *kmsg.SyncGroupRequest:
		n += element * len(req.GroupAssignment)
	default:
		return taken
	}
	n = min(n, taken)
	c.srv.budget.release(int64(taken - n))
	return n
}

// call is any request other than Produce. The writer goroutine runs it when it reaches the head of the connection's
// queue.
type call struct {
	header
	client string // client id from the header
	req    kmsg.Request
	fetch  *fetch      // the decoded request if it is a Fetch; req is nil in that case
	login  *loginReply // set if the reader goroutine has already answered the request
}

// These factors estimate a decoded request's memory as a multiple of its frame size. A list element takes as little as
// two or three bytes on the wire, and up to a hundred bytes as a struct. A Fetch partition takes at least 16 bytes on
// the wire, and 192 bytes as a struct. Fetch has its own, lower factor because thousands of consumers may have a Fetch
// waiting. Produce needs no factor, because its batches are not decoded.
const (
	decodedFactor = 32
	fetchFactor   = 12
)

// producePartBytes is the memory overhead of each additional partition in a Produce request. It excludes the
// partition's batch, which may be empty.
const producePartBytes = int(unsafe.Sizeof(producePart{}))

// weight returns how many bytes of the memory budgets a frame of size n must reserve. The slice argument holds the
// first bytes of the frame.
func weight(head []byte, n int) int {
	switch int16(binary.BigEndian.Uint16(head)) {
	case keyProduce:
		return n
	case keyFetch:
		return fetchFactor * n
	}
	return decodedFactor * n
}

// request handles one frame. A Produce request is submitted to the log immediately. Any other request is decoded, so
// that it no longer refers to the read buffer, and is queued for the writer. The method returns false if the connection
// must close.
func (c *conn) request(f []byte) bool {
	if c.rd.taken == 0 && !c.pauseBefore(f) { // A large frame has already waited, before it reserved memory.
		return false
	}
	if !c.sessionValid(int16(binary.BigEndian.Uint16(f))) {
		c.rd.refused = f
		c.closeFor(closedSessionEnded)
		return false
	}
	bytes := weight(f, len(f))
	if c.rd.session.pending { // These requests have no lists, so decoding hardly enlarges them.
		bytes = len(f)
	}
	if !c.admit(f, bytes) {
		c.closeFor(closedDrain)
		return false
	}
	h, body, ok := parseHeader(f)
	waits.Take(waits.Role(h.key))
	if h.key != keyProduce {
		c.rd.skip(len(f))
	}
	e := entry{bytes: bytes}
	switch {
	case !ok:
	case h.key == keyProduce:
		if e.prod, ok = c.produce(h, body, bytes); ok {
			e.bytes += max(0, len(e.prod.parts)-1) * producePartBytes // counted until the response is written
			e.prod.throttleMS = max(e.prod.throttleMS, c.throttle(c.produceQuota(f), len(f)))
		}
	case h.key == keyFetch:
		e.call = &call{header: h}
		e.call.fetch, ok = parseFetch(h, body, c.srv.cfg.RequestPartitionsMax)
		if c.hasQuotas() {
			e.call.client = clientOf(f)
		}
	default:
		e.call = &call{header: h, client: clientOf(f)}
		if e.call.req, ok = decode(h, body); ok {
			e.bytes = c.shrinkReservation(e.call.req, len(f), bytes)
		}
	}
	if !ok {
		c.srv.budget.release(int64(bytes))
		c.rd.refused = f
		c.closeFor(closedGarbage)
		return false
	}
	c.srv.count.requests[h.key].Add(1)
	if h.key == keySASLHandshake || h.key == keySASLAuthenticate {
		ok = c.login(e.call)
	}
	c.enqueue(e)
	if !ok && h.key == keySASLAuthenticate {
		c.delay(loginCloseDelay)
	}
	return ok
}

// decode checks a request against its API's field layout, and then decodes it with kmsg.
func decode(h header, body []byte) (kmsg.Request, bool) {
	req := kmsg.RequestForKey(h.key)
	if h.key == keyApiVersions && h.version > apis[h.key].max {
		req.SetVersion(h.version)
		return req, true
	}
	req.SetVersion(h.version)
	body, ok := checkShape(apis[h.key].shape, h.version, h.flexible, body)
	if !ok {
		return nil, false
	}
	if h.key == keyJoinGroup || h.key == keySyncGroup || h.key == keyAlterUsers {
		body = bytes.Clone(body) // kmsg copies strings, but its byte slices would alias the read buffer
	}
	return req, req.ReadFrom(body) == nil
}

// run executes a queued request and writes its response to the output buffer. It runs on the writer goroutine and may
// block.
func (c *conn) run(k *call) {
	waits.Take(waits.Role(k.key))
	var resp kmsg.Response
	switch {
	case k.fetch != nil:
		c.runFetch(k)
		return
	case k.login != nil && k.login.bare != nil:
		c.wr.ref(k.login.bare)
		return
	case k.login != nil:
		resp = k.login.resp
	default:
		c.wr.client, c.wr.grant = k.client, c.grant(k.key)
		resp = apis[k.key].handle(c, k.req)
		c.noteLookup(k.key)
		c.wr.grant.Rights = access.Rights{} // An idle connection must not keep old ACLs in memory.
	}
	// ApiVersions always uses the non-flexible header, so that a client can read the response before it knows the
	// broker's versions (KIP-511).
	c.wr.begin(k.correlation, resp.IsFlexible() && k.key != keyApiVersions)
	if !c.wr.appender(resp.AppendTo) {
		c.kill(closedUnencodable)
		return
	}
	c.wr.end()
}

// fail adds an error code to the server's statistics and returns the code as an int16 for a response.
func (c *conn) fail(e code) int16 {
	c.srv.count.failed(e)
	return int16(e)
}
