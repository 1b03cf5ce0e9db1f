package kafka

import (
	"bytes"
	"math"
	"slices"
	"time"

	"dyno/engine/ids"
)

// A fetch session (KIP-227) remembers a consumer's partitions. An incremental request names only the partitions whose
// position has changed, and its response has only the partitions with records, an error or new offsets. The session
// stays subscribed to its partitions, so the cost of a Fetch does not depend on the idle ones.
//
// Differs from Kafka: a session belongs to its connection, so there is no cache with evictions. A client that
// reconnects gets FETCH_SESSION_ID_NOT_FOUND and starts a new session, as after an eviction. If the sessions have used
// up their memory, further clients fetch without a session.

const (
	// sessionsShare divides Config.FetchBrokerBytesMax to give the memory for all sessions.
	sessionsShare = 8
	// sessionPartBytes is the memory of one partition in a session, without its topic's name.
	sessionPartBytes = 448
	// sweepEvery is the shortest time between two visits of all partitions of a session; see fetch_wait.go.
	sweepEvery = 500 * time.Millisecond

	epochNoSession, epochNewSession = -1, 0
)

// fetchSession is used only by the connection's writer goroutine.
type fetchSession struct {
	id, epoch int32 // the epoch is that of the next request
	byID      bool
	committed bool
	parts     []*fetchPart // indexed by fetchPart.place
	byKey     map[sessionKey]*fetchPart
	bytes     int64 // reserved in Server.sessions; forgetting a partition releases nothing, as the map does not shrink
	used      int64
	ready     *readyList
	active    []*fetchPart // fetch.active between two requests
	swept     time.Duration
}

type sessionKey struct {
	name  string
	id    ids.TopicID
	index ids.Partition
}

func (p *fetchPart) key() sessionKey { return sessionKey{string(p.topic.name), p.topic.id, p.index} }

func (k sessionKey) bytes() int64 { return sessionPartBytes + 2*int64(len(k.name)) }

// reported holds the offsets of a partition that the client knows.
type reported struct{ logStart, lastStable, highWatermark ids.Offset }

func (p *fetchPart) offsets() reported {
	return reported{p.res.LogStart, p.res.LastStable, p.res.HighWatermark}
}

// moved reports whether a partition of a session has offsets that the client does not know.
func (p *fetchPart) moved() bool { return *p.reported != p.offsets() }

// joinSession opens, continues or closes the connection's session, and selects the partitions that f visits first.
func (c *conn) joinSession(f *fetch) code {
	s := c.wr.fetchSession
	switch named := s != nil && s.id == f.sessionID; {
	case f.sessionEpoch == epochNoSession || f.sessionEpoch == epochNewSession:
		if named || f.sessionEpoch == epochNewSession {
			c.closeSession()
		}
		if f.sessionEpoch == epochNoSession || !c.openSession(f) {
			f.session, f.active = nil, slices.Grow(f.one[:0], len(f.parts))
		}
		f.activateAll(c.srv.now())
		return codeNone
	case !named:
		return codeSessionNotFound
	case s.epoch != f.sessionEpoch:
		return codeSessionEpoch
	case s.byID != f.byID:
		return codeSessionTopicID
	}
	f.session = s
	f.ready = s.ready
	f.active = s.active
	f.incremental = true
	fits := c.addToSession(f)
	s.forget(f)
	if !fits || len(s.parts) == 0 {
		c.closeSession()
		f.session, f.active = nil, nil
		if !fits {
			return codeSessionNotFound
		}
		return codeNone
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	s.ready.drain(f.activate)
	if now := c.srv.now(); now-s.swept >= sweepEvery || s.committed != f.committed {
		f.activateAll(now)
	}
	s.active, s.committed = f.active, f.committed
	return codeNone
}

// openSession starts a session, unless f has too many partitions or a partition twice.
func (c *conn) openSession(f *fetch) bool {
	if b := &c.srv.sessions; b.used.Load()+int64(len(f.parts))*sessionPartBytes > b.max {
		c.srv.count.sessionsDeclined.Add(1)
		return false
	}
	s := &fetchSession{id: int32(c.srv.sessionIDs.Add(1)%math.MaxInt32) + 1, epoch: 1, byID: f.byID,
		committed: f.committed, byKey: make(map[sessionKey]*fetchPart, len(f.parts)), ready: newReadyList()}
	c.wr.fetchSession = s
	f.session = s
	f.ready = s.ready
	c.srv.count.sessions.Add(1)
	if !c.addToSession(f) || len(s.parts) != len(f.parts) {
		c.closeSession()
		return false
	}
	return true
}

// addToSession stores the partitions that f names. It returns false if they do not fit.
func (c *conn) addToSession(f *fetch) bool {
	s := f.session
	var topic *fetchTopic // a copy, because the original would keep the whole request in memory
	for i := range f.parts {
		named := &f.parts[i]
		p := s.byKey[named.key()]
		if p == nil {
			key := named.key()
			s.used += key.bytes()
			more := max(0, s.used-s.bytes)
			if len(s.parts) == c.srv.cfg.RequestPartitionsMax || !c.srv.sessions.try(more) {
				c.srv.count.sessionsDeclined.Add(1)
				return false
			}
			if topic == nil || !topic.is(named.topic) {
				topic = &fetchTopic{name: bytes.Clone(named.topic.name), id: named.topic.id}
			}
			p = &fetchPart{topic: topic, index: named.index, place: int32(len(s.parts)),
				reported: &reported{-1, -1, -1}}
			s.bytes += more
			s.byKey[key] = p
			s.parts = append(s.parts, p)
		}
		p.offset = named.offset
		p.epoch = named.epoch
		p.lastEpoch = named.lastEpoch
		p.max = named.max
		f.activate(p)
	}
	return true
}

func (t *fetchTopic) is(other *fetchTopic) bool {
	return t == other || t.id == other.id && bytes.Equal(t.name, other.name)
}

// forget removes the partitions that f lists as forgotten.
func (s *fetchSession) forget(f *fetch) {
	walkForgotten(&dec{b: f.forgotten}, f.byID, f.flexible, func(name []byte, id ids.TopicID, indexes dec) {
		for key := (sessionKey{name: string(name), id: id}); len(indexes.b) > 0; {
			key.index = ids.Partition(indexes.i32())
			if p := s.byKey[key]; p != nil {
				last := len(s.parts) - 1
				s.parts[p.place], s.parts[last].place = s.parts[last], p.place
				s.parts = slices.Delete(s.parts, last, last+1)
				delete(s.byKey, key)
				p.unsubscribe()
				p.active, s.used = false, s.used-key.bytes()
			}
		}
	})
	f.active = slices.DeleteFunc(f.active, func(p *fetchPart) bool { return !p.active })
}

// walkForgotten decodes the forgotten topics of a request.
func walkForgotten(d *dec, byID, flexible bool, each func(name []byte, id ids.TopicID, indexes dec)) {
	for n := d.count(flexible, 3); n > 0 && !d.bad; n-- {
		var t fetchTopic
		if byID {
			t.id = d.uuid()
		} else {
			t.name = d.str(flexible)
		}
		if k := d.count(flexible, 4); k > 0 {
			each(t.name, t.id, dec{b: d.span(4 * k)})
		}
		d.tags(flexible)
	}
}

// encodeChanges writes the topics of an incremental response.
func (f *fetch) encodeChanges(o *out, encode func(*fetchPart)) {
	changed, topics := make([]*fetchPart, 0, 16), 0
	for _, p := range f.active {
		if p.hasResult() || p.moved() {
			if len(changed) == 0 || !p.topic.is(changed[len(changed)-1].topic) {
				topics++
			}
			changed = append(changed, p)
		}
	}
	o.count(f.flexible, topics)
	for len(changed) > 0 {
		t, n := changed[0].topic, 1
		for n < len(changed) && changed[n].topic.is(t) {
			n++
		}
		o.topic(f.flexible, f.byID, t.name, t.id)
		o.count(f.flexible, n)
		for _, p := range changed[:n] {
			encode(p)
		}
		o.tags(f.flexible)
		changed = changed[n:]
	}
}

// answered prepares the session for its next request. Partitions that have returned records move to the end, so that
// the size limit of the responses starves no partition.
func (s *fetchSession) answered(f *fetch) {
	f.deactivateIdle()
	slices.SortStableFunc(f.active, func(a, b *fetchPart) int { return min(a.res.Bytes, 1) - min(b.res.Bytes, 1) })
	f.dropBatches()
	s.active = f.active
}

func (c *conn) closeSession() {
	s := c.wr.fetchSession
	if s == nil {
		return
	}
	for _, p := range s.parts {
		p.unsubscribe()
	}
	c.wr.fetchSession = nil
	c.srv.sessions.release(s.bytes)
	c.srv.count.sessions.Add(-1)
}
