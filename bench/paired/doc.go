// Package paired compares two programs by running them in blocks of four runs in random order. It records every run in
// a file called the ledger.
//
// The package neither executes nor judges runs. An Environment builds and runs the programs. Package gate provides the
// random order and defines the terms used here. After each block, gate validates the evidence, enforces the retry
// limits, and either returns a verdict or asks for more blocks.
//
// A comparison proceeds as follows:
//
//  1. OpenLedger resumes the ledger of the same comparison or creates a new one. The ledger's header stores the seed
//     for all random choices.
//  2. Comparison.Run runs the next block of the Plan for as long as the Judge asks for more. For each block, both
//     programs are relinked with a new random link order. The four runs then execute in random order, sequentially or
//     interleaved, each in a fresh directory. A sequential rule keeps the programs running for several blocks.
//  3. After each block, the measurements of machine disturbance (Signals) are compared with the Limits. If the clock
//     was set back or a limit was exceeded, the block is retried in the same order. An interrupted block is also
//     retried, up to four times per comparison. An attempt with an invalid run is discarded, and its retry gets a new
//     random order. Too many rejected attempts make the comparison unmeasurable. However, a discarded attempt in which
//     head had more invalid runs than base counts against head instead of the machine. The head commit fails if there
//     are many such attempts. Even a few of them can prevent a PASS.
//  4. Before each call of the judge, Ledger.audit validates the ledger against the plan.
//
// Invariants: a block is accepted completely or not at all. A valid run is never excluded because of its measured
// values. If the process is killed, the ledger on disk is enough to resume the comparison in the same order.
//
// Read next: plan.go, resume_ledger.go, attempt.go, run_blocks.go.
package paired
