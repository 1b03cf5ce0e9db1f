// Package loadgen generates load on a Kafka-protocol cluster, measures latency from each record's scheduled time, and
// verifies that every record was stored correctly.
//
// It uses only the public protocol, through franz-go, and never imports the engine. The same command and report
// therefore work for Apache Kafka 2.1+, Redpanda and dyno. A system with another protocol, such as NATS, supplies its
// own client (Config.System), so all systems share one clock, report and verification. For such a system, the start of
// the timed window is marked by the count of acknowledged records instead of by the end offsets, because a saturated
// NATS takes seconds to report them. Comparing runs and judging performance is the job of package bench.
//
// # Usage
//
//  1. Fill in a Config. Its zero values are the defaults of `dyno load`.
//  2. Call Run. It blocks until the load has been sent, drained and, if requested, verified. It waits for all its
//     goroutines before it returns. To read a topic without sending anything, call Read instead.
//  3. Call Result.Violation for the verdict, Result.JSON for the dyno.load/1 object, Result.WriteText for a readable
//     table, and Result.WriteDir for the files that other tools read.
//
// # Structure
//
// A session prepares the topics, makes all decisions and builds the result. A load sends and consumes records, and
// makes no decisions. The session drives its loads through steps. Without Config.Agents, there is one load, in the same
// process, and a step is a function call. With agents, each agent runs one load (ServeAgent), and a step is a call over
// the agent's connection. Producers, consumers and partitions are numbered across all loads and dealt to them in turn,
// so both arrangements have the same clients and give the same result. Once a second, the session takes a sample from
// each load: counts, events and whole histograms.
//
// The partitions of all topics are numbered consecutively. This number is called the partition's index.
//
// # Time
//
// All times are nanoseconds on one monotonic clock that starts with the run. The session keeps each agent's clock in
// step with its own, and bounds the remaining error; see agentClock. Each record has three timestamps. The
// intended time comes from the schedule, which a seed fixes before the run. The sent time is when the record was passed
// to the client library, and the answered time is when the client reported the outcome.
//
//	response = answered - intended     latency as a user sees it, including server and generator stalls
//	service  = answered - sent         time in the client library and the cluster
//	delay    = sent - intended         time lost in the generator or waiting for a free buffer
//	e2e      = consumed - intended     measured by a live consumer, on the same clock
//	batch    = written - sent          with a linger: time in the client's batch, at most the linger
//	cluster  = response - batch        with a linger: the rest, which comparisons judge
//
// A sender goroutine wakes at most once every 100 us. Above a mean rate of 12,500 records/s, that interval grows in
// proportion to the rate, up to 1 ms at 125,000 records/s (see WakeEvery). Records that become due between two wake-ups
// are sent together, and their wait counts as delay.
//
// A late record keeps its intended time, because the schedule is never shifted. A closed-loop or saturating run has no
// schedule. In such a run, the intended time equals the sent time, so the response time equals the service time and
// delay is not measured. The histograms contain only records whose intended time is in the timed window, which follows
// the warm-up.
//
// A record of the window that was never acknowledged (unsent, unknown or failed) still enters the response histogram.
// Its value is a lower bound: the time from its intended time to the end of the window, or to its failure if that is
// later. Such values are called censored, and are counted in Detail.Censored. In an interrupted run, the time of the
// interruption replaces the end of the window. In a window without a fixed end, a failed record counts with at least
// the delivery timeout. The service and delay histograms contain only acknowledged records. The exception is a run
// without a schedule, in which the service histogram is the response histogram and so includes the censored values.
//
// # Counts
//
// The verification and the counts of sent, acked, failed and unknown records cover the whole run, so a record lost
// during the warm-up counts as lost. Throughput covers only the timed window, and counts the records of this run that
// the partitions' end offsets confirm. For the function Read, throughput counts the records that the clients received.
// At acks 0 brokers do not respond, so "acked" means written to the socket, and response and service times are not
// measured.
//
// # Steadiness
//
// The throughput, the p50 and the p99 of each second after the warm-up are divided into phases, which the JSON lists as
// phases.throughput, phases.response_p50 and phases.response_p99. A phase is level or drifts, and has a time range and
// the values at its start and its end. phases.last_stable is null if there is no stable phase, and its field final says
// that the phase lasted until the end of the window. The limit on a temporary dip lies between 6 s and 30 s. That limit
// and the limit on a stall grow in proportion for windows above 10 minutes. /internal/timeseries/segmenter.go has the
// algorithm.
//
// # Transactions and compaction
//
// A record of a transaction counts as acked, and its latency ends, when its produce request is answered. Throughput
// counts only the records of committed transactions. The ledger keeps the ranges of records whose transactions were
// aborted or have an unknown outcome. The verifier requires that an aborted range is invisible, and that the ranges of
// a transaction with an unknown outcome are all visible or all invisible.
//
// A producer waits until all its records are acknowledged before it ends a transaction. If ending takes more than half
// of the interval, transactions end less often than requested. The response time includes the wait for the end of the
// previous transaction. A transaction with a failed record is aborted. After an error, the producer starts a new client
// with the same transactional id, which is unique to the run. With read_committed, Read waits for the transactions that
// are open when it starts.
//
// On a compacted topic, any record may be missing. The producers therefore note the last acknowledged record of every
// key in a table of 8 bytes per key, and the verifier compares that record with the last record that it reads.
// A record with an unknown outcome may or may not replace the last value. If the records have keys and the topic's
// configs cannot be read, the topic might be compacted, so a gap in the offsets counts as unchecked.
//
// # Clients
//
// Each producer writes to one topic, or to several if there are fewer producers than topics. The members of a group use
// the range assignor, and commit every 5 s and before a rebalance. The load starts once all members have joined. Each
// group's copy of a record counts once in e2e. Without consumers, a live verification has one consumer, which uses
// large fetches to save CPU time. With consumers, these verify instead.
//
// The table of brokers shows the service time, because one slow broker delays the sending of all records once the
// buffers are full. Stalls that overlap are listed as the longest of them. In a run with faults, the leaders and
// replicas come from five metadata requests per second, which go to the brokers in turn, and the producers retry less
// often than every 10 ms if there are more than 20 of them.
//
// BenchmarkAgainstPlainClient compares the generator with plain franz-go clients, against a broker that stores nothing.
//
// # Invariants
//
//   - sent = acked + failed + unknown once Run has returned.
//   - A producer's ledger of record outcomes needs no lock. One sender goroutine numbers the records, and the client
//     library reports their outcomes through serial callbacks (promises). The verifier reads the ledger only after both
//     have finished. A live verifier tracks what it has read separately, and compares that with the ledger at the end.
//   - Recording a latency does not allocate. With few clients, its lock is contended only once a second, when the
//     histograms are swapped.
//   - Record buffers (slots) and histograms have a fixed size. The ledger grows only with the records that were not
//     acknowledged. Each second adds a few kilobytes of encoded histograms, up to a limit; see history. With agents,
//     the session writes these to a temporary file and holds no ledger.
//
// # Files
//
// A file's prefix names its topic.
//
//	config*.go                the configuration and its rules
//	client*.go                client options, TLS and SASL, and the user's fetch, group and retry settings
//	workload*.go              sizes, keys, weights and rate curves, the user's own records, and workload files
//	run*.go                   Run and the session; the warm-up and the drain; one process's senders (the type load)
//	topics*.go                creating and deleting the run's topics, and following their changes
//	faults.go                 the commands that run during a load, and their effects
//	learn*.go                 func Learn, which writes a workload file from the traffic of existing topics
//	preflight*.go             the checks before anything is sent
//	generator_capacity.go     measuring the generator's own maximum rate
//	agent*.go                 the session's loads, the requests that it makes of them, and the agent's side
//	produce*.go               one producer: its hot path, buffers, schedule, partitioner, acks and transactions
//	consume*.go               starting and measuring the consumers; the lag, the backlog and pipelines; func Read
//	throughput.go             the end offsets at the start and the end of the timed window, which give the throughput
//	latency_histograms.go     histograms and counts
//	persecond*.go             each second's sample, the series, the waiting records, and Config.Watch
//	prometheus_metrics.go     the metrics of a running load; progress.go prints its progress
//	events_stalls.go          stalls and changes in the cluster
//	clock.go, sleeper*.go     the run's clock, and sleeping until a record is due
//	machine*.go               this machine's resource usage and pauses
//	verify*.go                the steps of the verification, and the inputs of package verify
//	result*.go                building the result, its parts, its violations, its table, its JSON and its files
//
// The internal packages are login (TLS and SASL settings), client (topic administration and client diagnostics), proof
// (the record header and the ledger of outcomes), consume (the clients that read), verify (checking the records,
// transactions and keys that were read), shape (size mixes, rate curves and weights), fault (running commands and
// measuring their effects), learn (sampling topics and fitting a workload), timeline (the log of events), rpc (calls to
// an agent) and nullsink (the fake broker that measures the generator's capacity).
package loadgen
