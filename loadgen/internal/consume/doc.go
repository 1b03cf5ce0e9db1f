// Package consume reads the records of a load with franz-go clients. It passes the records to a Meter, which measures
// them, and to package verify, which checks them. It does not decide when to start or to stop, and it keeps no
// latencies. Partitions are identified by their index in a client.Layout, and all times are ns on the run's clock.
//
// There are four ways to read:
//
//   - Direct consumers follow the producers without a group. Each partition belongs to one consumer.
//   - Groups are the members of consumer groups, which behave like Java consumers.
//   - A Pipe follows the topic to which a pipeline, such as a mirror, copies the load's records.
//   - A Reader reads between fixed offsets.
//
// # Goroutines
//
// Direct and Groups own one goroutine for each client, and Groups may own one more that forces rebalances. A Pipe owns
// up to two goroutines. The caller must call Close on each of these types, which stops the goroutines, waits for them
// and closes the clients. A consumer's auditor belongs to the consumer's goroutine until then. A Reader works on the
// caller's goroutine, and closes its client before it returns.
package consume
