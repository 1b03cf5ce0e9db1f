// Package kafka implements the server side of the Kafka protocol: a listener, its connections, and one file per API,
// named after the API key.
//
// The package knows nothing about Raft, logs, files or metadata. It reaches the node through the Backend and Partition
// interfaces (backend.go). Consumer group requests are passed whole to package coordinator. Transactions are not
// supported.
//
// It uses the concrete types partition.Append, a batch being appended, and replica.Wait, the condition for its
// acknowledgement. This lets a single object carry a batch from the socket to the response.
//
// # The caller's duties, in order
//
//  1. Open the components behind Backend.
//  2. Call Serve(Config{Listener, Backend}). The server answers requests from then on.
//  3. Call Close before closing the components behind Backend, because Close waits for pending responses.
//
// # One connection
//
//	reader: socket → slab.go → frame → request.go ─┬ Produce: submitted to the log immediately
//	                                               └ other requests: decoded into a call
//	                                   ring.go: queues both in arrival order
//	writer: head of the ring: wait for its result, or run it → out.go → one writev
//
// Requests are pipelined: the reader does not wait for responses. Responses are sent in request order, as the protocol
// requires. The writer runs a call when it reaches the head of the ring, so a waiting Fetch delays only the later
// responses on its own connection.
//
// # Invariants
//
//   - A request has no effect until it has been decoded completely.
//   - Every Backend error becomes a non-zero Kafka code, and only errors.go does this mapping.
//   - A batch is not copied between read(2) and the log, except as described in slab.go. The log owns the bytes once
//     Append has accepted them.
//   - Every resource that a client can consume has a limit in Config and a counter in Stats. At a limit the server
//     stops reading from the connection, so TCP backpressure slows the client. A client that violates the protocol or
//     misses a deadline is disconnected.
//   - A connection has two goroutines, which Server owns and Close waits for. Only ListOffsets starts more, at most
//     listOffsetsConcurrency at a time, and it waits for them. Server itself has one goroutine that accepts connections
//     and, during Close, one that waits for them to end.
//
// A batch counts against the limits for as long as it is held, even after its client is gone, and all clients share the
// limits. A partition that cannot commit therefore reduces the budget of every client until its leader steps down.
//
// # Adding an API
//
// An API needs a file named after its key, containing the request's shape and a handler, and a row in the table in
// versions.go. CONTRIBUTING.md lists the steps.
//
// Read next: 00_produce.go (the hot path in pseudo-code), conn.go, then versions.go for the table of APIs.
package kafka
