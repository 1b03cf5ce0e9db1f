package kafka

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/access"
)

type signaller chan<- struct{}

func (s signaller) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (p *fakePart) Watch(ch chan<- struct{})   { p.Subscribe(signaller(ch)) }
func (p *fakePart) Unwatch(ch chan<- struct{}) { p.Unsubscribe(signaller(ch)) }

func (p *fakePart) Unread(offset ids.Offset, committed bool) (bytes int64, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, b := range p.batches {
		if offset <= p.bases[i] && p.bases[i] < p.high && (!committed || p.bases[i] < p.high-p.unstable) {
			bytes += int64(len(b))
		}
	}
	return bytes, true
}

// consumer sends the requests of one fetch session.
type consumer struct {
	t     *testing.T
	ask   func(kmsg.Request) kmsg.Response
	topic *fakeTopic
	req   *kmsg.FetchRequest
}

// newConsumer prepares a request that opens a session for all partitions of the topic.
func newConsumer(t *testing.T, nc net.Conn, version int16, topic *fakeTopic) *consumer {
	c := &consumer{t, dialled(t, nc).ask, topic, fetchFrom(version, topic, 0, 0)}
	c.req.SessionEpoch, c.req.Topics = epochNewSession, nil
	for p := range topic.parts {
		c.seek(int32(p), 0)
	}
	return c
}

func (c *consumer) seek(p int32, offset int64) *consumer {
	c.req.Topics = append(c.req.Topics, fetchFrom(c.req.Version, c.topic, p, offset).Topics...)
	return c
}

func (c *consumer) forget(partitions ...int32) *consumer {
	c.req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{
		{Topic: c.topic.name, TopicID: c.topic.id, Partitions: partitions}}
	return c
}

// fetch describes the response as a list of "partition:batches" or "partition!error".
func (c *consumer) fetch() string {
	resp := c.ask(c.req).(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 {
		return fmt.Sprint("!", resp.ErrorCode)
	}
	if c.req.SessionID = resp.SessionID; resp.SessionID != 0 {
		c.req.Topics, c.req.ForgottenTopics, c.req.SessionEpoch = nil, nil, c.req.SessionEpoch+1
	}
	var list []string
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				list = append(list, fmt.Sprint(p.Partition, "!", p.ErrorCode))
			} else {
				list = append(list, fmt.Sprint(p.Partition, ":", len(p.RecordBatches)/filledBytes))
			}
		}
	}
	return strings.Join(list, " ")
}

var filledBytes = len(batch(1, 100, -1, -1, -1))

func (c *consumer) expect(after, want string) {
	c.t.Helper()
	if got := c.fetch(); got != want {
		c.t.Errorf("version %d, %s: got %q, want %q", c.req.Version, after, got, want)
	}
}

// silently changes a partition without a notification, and advances the simulated time until a session must notice.
func (p *fakePart) silently(do func()) {
	p.mu.Lock()
	do()
	p.mu.Unlock()
	<-time.After(sweepEvery)
}

func TestSessionReportsChanges(t *testing.T) {
	for version := int16(7); version <= 18; version++ {
		inTime(t, Config{}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
			topic := n.add("t", 3)
			c, p := newConsumer(t, dial(), version, topic), topic.parts
			c.expect("opening", "0:0 1:0 2:0")
			c.expect("no change", "")
			fill(p[1], 2)
			c.expect("a commit", "1:2")
			c.expect("the same position", "1:2")
			c.seek(1, 2).expect("the end", "")
			p[1].silently(func() { p[1].start = 1 })
			c.expect("a new log start", "1:0")
			fill(p[0], 1)
			c.forget(0, 9).expect("forgetting", "")
			watched(t, p[0], 0)
			c.seek(0, 0).expect("adding", "0:1")
			p[2].silently(func() { p[2].away = true })
			c.seek(0, 1).expect("a move", "2!6")
			p[2].silently(func() { p[2].away = false })
			c.expect("the return", "2:0")
			if c.forget(0, 1, 2).expect("forgetting all", ""); c.req.SessionID != 0 || s.sessions.used.Load() != 0 {
				t.Errorf("the empty session %d stays open, with %d bytes", c.req.SessionID, s.sessions.used.Load())
			}
		})
	}
}

func TestSessionReportsErrors(t *testing.T) {
	secure(t, nil, func(s *secured) {
		topic := s.add("t", 2)
		read := s.allow(access.Read, "t")
		c := &consumer{s.t, s.as("ann").ask, topic, fetchFrom(12, topic, 0, 0)}
		c.req.SessionEpoch, c.req.Topics[0].Partitions[0].CurrentLeaderEpoch = epochNewSession, 1
		c.seek(1, 0).expect("opening", "0:0 1:0")
		topic.parts[0].lead(1)
		c.expect("a new leader epoch", "0!74")
		c.seek(0, 0).expect("accepting any epoch", "0:0")
		s.change(access.Change{RemoveACLs: read})
		fill(topic.parts[1], 1)
		c.expect("a commit after a revocation", "1!29")
		<-time.After(sweepEvery)
		c.expect("a sweep after a revocation", "1!29 0!29")
		s.allow(access.Read, "t")
		c.seek(1, 1).expect("a new ACL", "1:0 0:0")
		s.DeleteTopic(s.t.Context(), "t", ids.TopicID{})
		<-time.After(sweepEvery)
		c.expect("deleting the topic", "0!3 1!3")
	})
}

// The batches of an open transaction cause no reads, and its end wakes the Fetch.
func TestSessionWaitsForTheLastStableOffset(t *testing.T) {
	const partitions = 20
	inTime(t, Config{}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		c := newConsumer(t, dial(), 12, n.add("t", partitions))
		c.req.IsolationLevel = 1
		c.fetch()
		c.req.MaxWaitMillis = 400
		setUnstable := func(p *fakePart, offsets ids.Offset) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.unstable = offsets
		}
		got, before, began := make(chan string), s.Snapshot().FetchVisits, time.Now()
		go func() { got <- c.fetch() }()
		for _, p := range c.topic.parts {
			synctest.Wait()
			setUnstable(p, 1)
			fill(p, 1)
		}
		synctest.Wait()
		setUnstable(c.topic.parts[0], 0)
		fill(c.topic.parts[0], 0)
		batches := strings.Count(<-got, ":1")
		if visits := s.Snapshot().FetchVisits - before; batches != 1 || visits != partitions || time.Since(began) > 0 {
			t.Errorf("%d batches after %d visits and %v, want 1 after %d", batches, visits, time.Since(began),
				partitions)
		}
	})
}

// The pooled buffers of a response that a consumer does not read must not serve other consumers.
func TestStalledConsumerKeepsItsBuffers(t *testing.T) {
	inTime(t, Config{}, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 2)
		for i, p := range topic.parts {
			a := &partition.Append{Batch: partition.BatchInfo{ProducerID: -1, Records: 1}}
			a.Data = batch(1, 64<<10, int64(i), 0, 0)
			_ = p.admit(a)
			p.lends = true
			fill(p, 0)
		}
		stalled, other, req := dialled(t, dial()), dialled(t, dial()), fetchFrom(12, topic, 0, 0)
		stalled.send(req)
		synctest.Wait()
		for range 20 {
			other.ask(fetchFrom(12, topic, 1, 0))
		}
		if got := part1(t, stalled.recv(req, stalled.corr)); !bytes.Equal(got.RecordBatches, topic.parts[0].last()) {
			t.Error("the stalled consumer got other bytes than its partition holds")
		}
	})
}

func TestSessionRefusesWrongRequests(t *testing.T) {
	inTime(t, Config{}, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
		c := newConsumer(t, dial(), 12, n.add("t", 1))
		c.expect("opening", "0:0")
		fill(c.topic.parts[0], 1)
		for _, x := range []struct {
			name, want string
			edit       func(*consumer)
		}{
			{"a later epoch", "!71", func(c *consumer) { c.req.SessionEpoch++ }},
			{"a negative epoch", "!71", func(c *consumer) { c.req.SessionEpoch = -2 }},
			{"another id", "!70", func(c *consumer) { c.req.SessionID++ }},
			{"another connection", "!70", func(c *consumer) { c.ask = dialled(t, dial()).ask }},
			{"topic ids", "!106", func(c *consumer) { c.req.Version = 13 }},
		} {
			wrong := &consumer{t, c.ask, c.topic, new(*c.req)}
			x.edit(wrong)
			wrong.seek(0, 1).expect(x.name, x.want)
		}
		c.expect("the refused requests", "0:1")
	})
}

// A response has room for one batch. A busy partition must hide neither records nor errors of the other partitions.
func TestSessionStarvesNoPartition(t *testing.T) {
	inTime(t, Config{}, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
		c := newConsumer(t, dial(), 12, n.add("t", 4))
		for _, p := range c.topic.parts[:3] {
			fill(p, 5)
		}
		c.req.MaxBytes = 1
		c.expect("opening", "0:1 1:0 2:0 3:0")
		c.seek(0, 1).expect("one turn", "1:1")
		c.seek(1, 1).expect("two turns", "2:1")
		idle := c.topic.parts[3]
		idle.silently(func() { idle.away = true })
		c.seek(2, 1).expect("three turns", "0:1 3!6")
	})
}

func TestFetchVisitsOnlyReadyPartitions(t *testing.T) {
	const partitions, commits = 200, 20
	for _, epoch := range []int32{epochNewSession, epochNoSession} {
		inTime(t, Config{}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
			c := newConsumer(t, dial(), 12, n.add("t", partitions))
			c.req.SessionEpoch = epoch
			c.fetch()
			c.req.MaxWaitMillis, c.req.MinBytes = 400, int32(commits*filledBytes)
			got, before := make(chan string), s.Snapshot().FetchVisits
			go func() { got <- c.fetch() }()
			if synctest.Wait(); epoch == epochNoSession { // the request itself names all partitions
				before = s.Snapshot().FetchVisits
			}
			for _, p := range c.topic.parts[:commits] {
				fill(p, 1)
				synctest.Wait()
			}
			batches := strings.Count(<-got, ":1")
			if visits := s.Snapshot().FetchVisits - before; batches != commits || visits != commits {
				t.Errorf("epoch %d: %d batches for %d visits, want %d of each", epoch, batches, visits, commits)
			}
		})
	}
}

// plainNode hides the methods of Notifier.
type plainNode struct{ *fakeNode }

func (n plainNode) Partition(topic []byte, p ids.Partition) (Partition, error) {
	part, err := n.fakeNode.Partition(topic, p)
	return struct{ Partition }{part}, err
}

func TestFetchWaitsForPlainPartitions(t *testing.T) {
	inTime(t, Config{}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		s.cfg.Backend = plainNode{n}
		c, began := newConsumer(t, dial(), 12, n.add("t", 2)), time.Now()
		c.req.MaxWaitMillis = 400
		time.AfterFunc(time.Millisecond, func() { fill(c.topic.parts[1], 1) })
		if c.expect("a commit", "0:0 1:1"); time.Since(began) != time.Millisecond {
			t.Errorf("the commit after 1 ms was returned after %v", time.Since(began))
		}
	})
}

func TestSessionsHaveBoundedMemory(t *testing.T) {
	const clients, granted = 1000, 100
	cfg := Config{FetchBrokerBytesMax: sessionsShare * granted * sessionKey{name: "t"}.bytes()}
	inTime(t, cfg, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic, conns := n.add("t", 1), []net.Conn{dial()}
		fill(topic.parts[0], 1)
		first := newConsumer(t, conns[0], 12, topic)
		for first.fetch(); len(conns) < clients; {
			conns = append(conns, dial())
			newConsumer(t, conns[len(conns)-1], 12, topic).expect("opening", "0:1")
		}
		if got := s.Snapshot(); got.FetchSessions != granted || got.FetchSessionsDeclined != clients-granted {
			t.Errorf("%d sessions are open and %d declined", got.FetchSessions, got.FetchSessionsDeclined)
		}
		first.seek(1, 0).expect("growing", "!70")
		for _, nc := range conns {
			_ = nc.Close()
		}
		synctest.Wait()
		if watched(t, topic.parts[0], 0); s.sessions.used.Load() != 0 {
			t.Errorf("closed connections hold %d bytes", s.sessions.used.Load())
		}
	})
}
