package kafka

import "sync/atomic"

// reason says why a connection was closed.
type reason uint8

const (
	closedByClient reason = iota
	closedIdle
	closedSlow        // a frame did not arrive completely in time
	closedTooLarge    // a frame exceeded its size limit
	closedGarbage     // the client sent another protocol or an undecodable request
	closedVersion     // unsupported API key or version
	closedNoReader    // the client did not read its responses in time
	closedUnacked     // a Produce with acks=0 failed
	closedLimit       // too many connections
	closedNetwork     // read or write error
	closedDrain       // the server shut down
	closedHandshake   // the TLS handshake failed
	closedNotLoggedIn // a request arrived before the login
	closedLoginFailed
	closedLoginTimeout
	closedSessionEnded // the session or the certificate expired, or the user or the CA was removed
	closedQuota        // the client has reconnected although it has far exceeded its quota
	closedOverloaded   // a Produce request has waited too long for memory
	closedOutdated     // the node is cut off, and the client should ask another node
	closedUnencodable  // a string in the response is too long for the protocol
	reasonCount
)

var reasonNames = [reasonCount]string{
	"client", "idle", "slow_frame", "frame_too_large", "garbage", "unsupported_version",
	"replies_not_read", "acks0_error", "connection_limit", "network", "drain", "tls_handshake",
	"not_logged_in", "login_failed", "login_timeout", "session_ended", "quota", "overloaded", "node_cut_off",
	"response_not_encodable",
}

// counters holds the live values from which Server.Snapshot builds a Stats.
type counters struct {
	requests [apiKeyMax + 1]atomic.Int64
	errors   [codeMax - codeMin + 1]atomic.Int64
	closed   [reasonCount]atomic.Int64

	bytesIn, bytesOut                  atomic.Int64
	reads, writes                      atomic.Int64
	slabMoved                          atomic.Int64
	batches, timeouts                  atomic.Int64
	connections, accepted              atomic.Int64
	waitedRequests, waitedBrokerBytes  atomic.Int64
	waitedFetchBytes, waitedRecompress atomic.Int64
	waitedAcks0, waitedPartialBytes    atomic.Int64
	waitedPartitionBytes               atomic.Int64
	sessions, sessionsDeclined         atomic.Int64
	fetchVisits                        atomic.Int64
	refusalsForgotten                  atomic.Int64
	readBufferBytes                    atomic.Int64
}

func (c *counters) failed(e code) {
	if e != codeNone {
		c.failedN(e, 1)
	}
}

func (c *counters) failedN(e code, n int64) {
	if e < codeMin || e > codeMax {
		e = codeUnknownServer
	}
	c.errors[e-codeMin].Add(n)
}

// Stats holds the server's statistics. Connections and the fields ending in InFlight are gauges. All other fields are
// counters that begin at zero when the server starts.
type Stats struct {
	Requests map[string]int64 // number of requests, by API name
	Errors   map[int16]int64  // by Kafka error code, counted per topic or partition in a response
	Closed   map[string]int64 // number of closed connections, by reason

	BytesIn, BytesOut       int64
	Reads, Writes           int64 // read and write calls on connections; without TLS, each is one system call
	BytesMoved              int64 // bytes copied because a frame began near the end of a read buffer
	Batches                 int64 // record batches handed to the log
	ProduceTimeouts         int64 // partitions answered with REQUEST_TIMED_OUT
	Accepted, Connections   int64
	BytesInFlight           int64
	ConnectionLimitWaits    int64 // times reading paused at InflightMax or InflightBytesMax
	BrokerBytesLimitWaits   int64 // times reading paused at BrokerBytesMax
	PartitionBytesWaits     int64 // times reading paused because a partition held its share of BrokerBytesMax
	Acks0BytesInFlight      int64 // bytes counted against Acks0BytesMax
	Acks0BytesLimitWaits    int64 // times reading paused at Acks0BytesMax
	PartialBytesInFlight    int64 // bytes counted against PartialBytesMax
	PartialBytesLimitWaits  int64 // times reading paused at PartialBytesMax
	FetchBytesInFlight      int64 // bytes counted against FetchBrokerBytesMax
	FetchBytesLimitWaits    int64 // times a Fetch waited at FetchBrokerBytesMax
	RecompressWaits         int64 // times a batch waited at the limit on concurrent decompressions
	RefusalsForgotten       int64 // times a partition forgot a rejected batch to make room for a newer rejection
	ConnectionsLimitRefused int64

	FetchVisits           int64 // partitions that Fetch requests have read, with or without a result
	FetchSessions         int64 // open sessions; a gauge
	FetchSessionsDeclined int64 // times a session did not fit into the memory for sessions

	// These gauges are the heap of the fetch sessions, and of the connections with their read buffers.
	FetchSessionBytes, ConnectionBytes int64
}

// Traffic returns the BytesIn and BytesOut of Stats, without the cost of a Snapshot.
func (s *Server) Traffic() (in, out int64) { return s.count.bytesIn.Load(), s.count.bytesOut.Load() }

// Snapshot returns the current statistics. It is safe for concurrent use and does not block.
func (s *Server) Snapshot() Stats {
	c := &s.count
	st := Stats{
		Requests: map[string]int64{}, Errors: map[int16]int64{}, Closed: map[string]int64{},
		BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(),
		Reads: c.reads.Load(), Writes: c.writes.Load(), BytesMoved: c.slabMoved.Load(),
		Batches: c.batches.Load(), ProduceTimeouts: c.timeouts.Load(),
		Accepted: c.accepted.Load(), Connections: c.connections.Load(),
		BytesInFlight:           s.budget.used.Load(),
		ConnectionLimitWaits:    c.waitedRequests.Load(),
		BrokerBytesLimitWaits:   c.waitedBrokerBytes.Load(),
		PartitionBytesWaits:     c.waitedPartitionBytes.Load(),
		Acks0BytesInFlight:      s.acks0.used.Load(),
		Acks0BytesLimitWaits:    c.waitedAcks0.Load(),
		PartialBytesInFlight:    s.partial.used.Load(),
		PartialBytesLimitWaits:  c.waitedPartialBytes.Load(),
		FetchBytesInFlight:      s.fetches.used.Load(),
		FetchBytesLimitWaits:    c.waitedFetchBytes.Load(),
		FetchVisits:             c.fetchVisits.Load(),
		FetchSessions:           c.sessions.Load(),
		FetchSessionsDeclined:   c.sessionsDeclined.Load(),
		FetchSessionBytes:       s.sessions.used.Load(),
		ConnectionBytes:         c.connections.Load()*connBytes + c.readBufferBytes.Load(),
		RecompressWaits:         c.waitedRecompress.Load(),
		RefusalsForgotten:       c.refusalsForgotten.Load(),
		ConnectionsLimitRefused: c.closed[closedLimit].Load(),
	}
	for key := range c.requests {
		if n := c.requests[key].Load(); n > 0 {
			st.Requests[apis[key].name] = n
		}
	}
	for i := range c.errors {
		if n := c.errors[i].Load(); n > 0 {
			st.Errors[int16(i)+int16(codeMin)] = n
		}
	}
	for i := range c.closed {
		if n := c.closed[i].Load(); n > 0 {
			st.Closed[reasonNames[i]] = n
		}
	}
	return st
}
