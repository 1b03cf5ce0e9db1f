// Package tcp carries Raft messages between nodes over TCP, in a custom frame format. It is the faster of the two
// transports: the sender does not copy large entries, and the receiver decodes entries in place after read(2).
//
// With pipelining and without TLS, it carries 1.31x as many records as package grpctransport, which needs 1.38x as much
// CPU per record (result 20261127.10-transport). grpctransport is for clusters in which all traffic must be gRPC. Both
// transports pass the contract tests in package transporttest.
//
// The package does not interpret messages, resolve node addresses (Config.Addr does) or implement TLS. Config.Listener
// and Config.Dial may return TLS connections.
//
// # The caller's duties, in order
//
//  1. Call New. Nothing runs yet, and incoming connections wait in the listener.
//  2. Call Start once. From then on, several goroutines call the handler's Receive and Unreachable.
//  3. Call Send as often as needed. Call Close once at the end, but not from the handler.
//
// # Goroutines
//
//	Send → queue.go (copies the envelopes; bounded in bytes) ─┐
//	                                                          ▼
//	writer, one per (peer, lane) that has queued messages or a connection:
//	  lane.go: connect, take the whole queue → encode.go: frames → outbound.go: writev
//	  while the writer sleeps, Send writes small messages itself, without waiting
//	acceptor: accept.go → handshake.go → inbound.go
//	reader, one per accepted connection: socket → slab.go → decode.go → Receive;
//	  calls Down when a control lane closes, if the handler is an Observer
//	reporter: package drops → Unreachable
//
// A lane is a class of traffic; see transport.Lane. A connection belongs to one peer and one lane, and carries messages
// only from the node that dialled. Each lane therefore preserves its order, and a full lane does not delay the other
// lanes.
//
// # Unreachable peers
//
// Messages sent while there is no connection wait for the next connection attempt. If the attempt fails, they are
// dropped and reported. Attempts are made only while messages are queued. The first attempt is immediate, and the
// backoff then doubles from ReconnectMin to ReconnectMax. The backoff ends early if the peer connects to this node or
// another lane reaches the peer. A peer that restarts therefore immediately receives the heartbeat that is already
// queued. Messages queued for a dead peer are never older than one backoff plus one attempt.
//
// # Format
//
// All numbers are little-endian; uv is a varint of encoding/binary. CRCs are CRC-32C.
//
//	hello    "DYN1" version u16, n u16, then n bytes:
//	         from i32, to i32, lane u8, len u8, cluster id, crc u32 of the preceding bytes
//	answer   "DYN1" version u16, code u8, 0 u8, node i32, frame bytes max u32,
//	         crc u32 of the preceding bytes
//	frame    crc u32 of the rest of the frame, n u32, messages u32, entries u32,
//	         then n bytes: the messages
//	message  type u8, flags u8,
//	         group, to, from, term, log term, index, commit: uv each
//	         [rare]      vote uv, reject hint uv
//	         [context]   length uv
//	         [snapshot]  metadata length uv, data length uv
//	         [entries]   count uv, then for each entry
//	                     u32: type (2 bits), explicit (1 bit), data length (29 bits)
//	                     [explicit] term uv, index uv
//	         context, metadata (protobuf), data of the snapshot, data of the entries
//
// An entry without the explicit bit has the term of the previous entry and the next index. For the first entry, the
// message's term and index take the place of the previous entry's. An empty byte slice arrives as nil.
//
// # Invariants
//
//   - No part of a frame is delivered before its CRC has been verified.
//   - The sender that is passed to Receive is the node id from the handshake. A frame cannot override it.
//   - A new connection for a (peer, lane) replaces the old one. Its hello is answered only after the old connection's
//     reader has exited, and a writer sends nothing before the answer. So no frame of the old connection is delivered
//     after a frame of the new one.
//   - Memory use is proportional to the bytes received, not to the lengths that a peer announces; see slab.go and
//     decode.go.
//   - Everything that can grow has a limit, in Config or in a constant, and a counter in Stats.
//   - There are two goroutines, plus two per outgoing connection (the writer, and a watcher that detects when the peer
//     closes it) and one per accepted connection. Close stops all of them and waits for them.
//
// Read next: transport.go, lane.go, encode.go.
package tcp
