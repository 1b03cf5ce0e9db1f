// Package verify checks the records that were read from a load's topics against the outcomes that the producers
// recorded. It finds lost, duplicated, reordered and corrupted records, visible aborted records, torn transactions, and
// wrong last values of compacted keys.
//
// The package does no I/O and starts no goroutine. An Auditor belongs to the goroutine that reads its partitions, and
// another goroutine may finish it once that reader has ended. Only a Board and a Counter are safe for concurrent use.
//
// A caller takes these steps:
//
//  1. Describe the load in a Run.
//  2. Give each reader an Auditor, and pass it the fetched records. The reader of a pipeline's output uses a Pipeline.
//  3. Call Finish once the producers have stopped and their ledgers are available.
//  4. Add up the Results of all auditors, and call FindTorn on the sum. A Result travels between processes as a Packed.
//
// A Counter checks records that have no ledgers, such as the records of an earlier run. Package proof defines the
// record header and the ledgers. Partitions are identified by their index in a client.Layout.
package verify
