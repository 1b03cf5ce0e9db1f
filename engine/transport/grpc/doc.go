// Package grpctransport carries Raft messages between nodes over gRPC. There is one client stream per peer and lane (a
// class of traffic; see transport.Lane). A stream is opened on first use and stays open as long as both sides run. Each
// stream has its own connection, because on a shared connection a vote would queue behind entries that TCP has buffered
// or must retransmit.
//
// The package does not listen on a port. The caller's grpc.Server listens, and may serve other services on the same
// port. The package also leaves TLS to Config.Dial and the listener, authentication to mutual TLS, and the
// retransmission of lost messages to Raft.
//
// The caller first calls New, then Register on a server that was created with ServerOptions, and then Start. After that
// it may run the server and call Send. At the end it calls Close, and then stops the server.
//
// # The path of a batch
//
//  1. Send copies the envelopes into the queue of a link, up to QueueBytesMax.
//  2. The link's writer takes the whole queue, splits it into frames of about FrameBytes and passes each to SendMsg,
//     which blocks once 64 KiB are pending.
//  3. The codec packs a frame into a header plus references to the entries' data. See pack.go for the format.
//  4. A gRPC goroutine copies the frame into its write buffer, 16 KiB at a time as flow control allows, and returns the
//     header's buffer to the pool.
//  5. At the peer, a gRPC goroutine reads HTTP/2 frames into pooled memory. The stream's reader collects a message,
//     unpacks it and calls Receive.
//
// # Memory ownership
//
// Entries are immutable, so gRPC may read their data after Send, SendMsg and even Close have returned. Scratch buffers
// are lent to gRPC with a reference count. Raft retains received entries, so the receiver copies them out of gRPC's
// memory once, into one allocation per envelope.
//
// The alternative is a pool that never reuses buffers, so that Raft could retain slices of them. That would save the
// copy only for entries that lie within one HTTP/2 frame, and each such entry would pin the frame's whole 16 KiB. It
// would also need an allocation for every frame. Such a pool takes nearly twice the memory and CPU time, whereas the
// copy costs only a few percent.
//
// # Invariants
//
//   - For one node and lane, Receive is called by one goroutine at a time, in the order of Send. After the first
//     message of a newer stream, no message of an older stream is delivered. The proof is in the comment of type
//     inbound.
//   - Per peer and lane, the sender holds at most QueueBytesMax plus one frame, and the receiver at most WindowBytes
//     plus one message.
//   - Every envelope passed to Send is either handed to gRPC or reported as dropped through Unreachable, unless Close
//     comes first. Data that gRPC holds when a stream ends may be lost without a report.
//   - Each side has verified the other's cluster, node id and protocol version before the first envelope is sent.
//
// # Goroutines
//
//	writer   one per peer and lane; owned by link
//	watch    one per open outbound stream; owned by outbound; the writer waits for it
//	reader   one per inbound stream; owned by Transport
//	reports  one; owned by Transport; calls Unreachable
//
// gRPC adds two or three goroutines per connection and side, and a handler for each stream, which only waits. This
// package's goroutines have exited when Close returns.
//
// Read next: link.go for sending, inbound.go for receiving, pack.go for the format.
package grpctransport
