// Package natspeer runs NATS JetStream in the same setup as dyno: three server processes on loopback, three replicas,
// and one stream per partition. It also provides the NATS client for dyno's load generator (dyno/loadgen), so the load,
// timing, report and verification are the same as for dyno.
//
// Package bench repeats, compares and judges the runs. The servers run with their default settings, except for
// sync_interval, which is the setting under test.
//
// Run starts the servers, applies a load and stops them. Result.Violation reports any verification failure. The
// function Up only runs the servers and prints their addresses. Another process then passes these addresses to Attach
// and generates the load. Each server is a copy of the running program, which is started with ServerArg and then calls
// ServeNode.
//
// # What a NATS acknowledgement means
//
// This section is based on nats-server v2.15.3 (server/raft.go storeToWAL, filestore.go
// updateDurabilitySettingsLocked). A stream's leader proposes the queued messages as one Raft entry of at most 256 KiB
// and stores the entry in its Raft log. It acknowledges each message once a majority has stored the entry and the entry
// has been applied.
//
// With sync_interval `always`, every write to a Raft log is followed by an fsync. An acknowledged message is then
// durable on a majority, as with dyno's acks=all. The stream's own files are synced only before the Raft log is
// truncated. With the default setting, files are synced in the background every two minutes, so a power cut of all
// servers loses acknowledged messages.
//
// # Invariants
//
//   - The client and the servers are separate processes, so their CPU times are measured separately.
//   - A publisher never has more than Config.Pending unacknowledged messages. The library's own limit is never reached,
//     because the library would then return an error instead of waiting.
//   - If the parent process dies for any reason, the kernel signals each server, which then removes its data and exits.
//   - The password is passed through pipes. It never appears in an argument or a result.
//
// Read next: client.go (the adapter for the load generator), run.go, server.go.
package natspeer
