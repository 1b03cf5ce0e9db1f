// Package kafka implements the server side of the Kafka protocol: listeners, their connections, and one file per API,
// named after the API key.
//
// The package knows nothing about Raft, logs, files or metadata. It reaches the node through the Backend and Partition
// interfaces (backend.go). Consumer group requests are passed whole to package coordinator. The requests of a
// transaction's coordinator go to package txn.
//
// The package uses two concrete types of the engine. partition.Append is a batch that is being appended, and
// replica.Wait is the condition for acknowledging that batch. Sharing these types lets one object carry a batch from
// the socket to the response.
//
// # The caller's duties, in order
//
//  1. Open the components behind Backend.
//  2. Call Serve(Config{Listener, Backend}). The server answers requests from then on.
//  3. Call Close before closing the components behind Backend, because Close waits for pending responses.
//
// # One connection
//
//	reader: socket → read_buffer.go → frame → request.go ─┬ Produce: submitted to the log immediately
//	                                                      └ other requests: decoded into a call
//	                                   request_queue.go: queues both in arrival order
//	writer: head of the ring: wait for its result, or run it → response_buffer.go → one writev
//
// Requests are pipelined: the reader does not wait for responses. Responses are sent in request order, as the protocol
// requires. The ring is the connection's request queue, and a call is any queued request other than Produce. The writer
// runs a call when the call reaches the head of the ring, so a waiting Fetch delays only the later responses on its own
// connection.
//
// # Security
//
// A listener (advertised_listeners.go) may require TLS and a SASL login, which the reader runs (sasl_handshake.go).
// permissions.go names the permission of each API, and quota_throttle.go applies quotas. Package access makes the
// decisions.
//
// A changed ACL holds for each next request and for waiting fetches. A fetch session may learn of the error for an idle
// partition only when its wait expires. If a client is more than 10 s over its quota, its fetches return no records,
// and the first Produce request of a new connection waits.
//
// # Invariants
//
//   - A request has no effect on a resource, and reveals nothing about it, unless the client has the permission.
//   - A request has no effect until it has been decoded completely.
//   - Every Backend error becomes a non-zero Kafka code, and only errors.go does this mapping.
//   - A batch is not copied between read(2) and the log, except as described in read_buffer.go. The log owns the bytes
//     once Append has accepted them.
//   - Every resource that a client can consume has a limit in Config and a counter in Stats. At a limit the server
//     stops reading from the connection, so TCP backpressure slows the client. A client that violates the protocol or
//     misses a deadline is disconnected.
//   - A connection has two goroutines, which Server owns and Close waits for. Only the ListOffsets handler starts more
//     goroutines, at most listOffsetsConcurrency at a time, and it waits for them. Server itself has one goroutine for
//     each listener. During Close, another goroutine waits for the connections to end.
//
// A batch counts against the limits for as long as it is in memory, even after its client has disconnected. All clients
// share the limits, but no slow partition, topic or peer can use them up (produce_accounts.go), and neither can the
// slow consumers (fetch_budget.go). The server closes a connection whose request has waited for room for its whole
// timeout (at least 30 s, and never with acks=0), or whose place a new client needs. It logs each cause of closed
// connections at most once in 10 s. A consumer gets no fetch session while the budget for sessions is used up.
//
// # Adding an API
//
// A new API needs a row in versions.go, a row in permissions.go, and a file named after its key. The file contains the
// request's field layout (its shape) and a handler. CONTRIBUTING.md lists the steps.
//
// Read next: 00_produce.go (the hot path in pseudo-code), conn.go, then versions.go for the table of APIs.
package kafka
