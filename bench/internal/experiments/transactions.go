package experiments

import (
	"maps"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
)

var transactions = definition{
	purpose: "the cost of transactions and of read_committed vs. idempotent producers and Apache Kafka",
	question: "How much sustained throughput do eight producers keep if they commit a transaction every 100 ms, and " +
		"how does dyno compare with Apache Kafka under that load? Does read_committed slow consumers down?",
	expectation: "A producer pauses while it commits, but the other producers keep the brokers busy. Transactional " +
		"producers therefore reach 0.8x the throughput of idempotent producers, and 2x the throughput of Kafka, " +
		"although only dyno syncs. Consumers with read_committed reach 0.95x the rate of read_uncommitted.",
	build: buildTransactions,
}

// transactionsMeans explains the values and the limits of the transactions experiment.
var transactionsMeans = map[string]any{
	"commit_is": "the latency of a commit, from the moment at which all records of the transaction are acknowledged",
	"committed_rate_is": "the median rate at which two consumers with read_committed read and verify the retained " +
		"records from the page cache; uncommitted_rate is the rate with read_uncommitted on the same records",
	"errors_is": "records that were not acknowledged, plus transactions that were not committed",
	"limits": "each configuration runs once, with 40 s of steady state and a reduced WAL budget; no transaction is " +
		"aborted on purpose, so the consumers skip no records",
}

var transactionsOwn = []ownQuantity{
	{"commits", "1/s", "", "commits/s", 1, "%.0f"},
	{"commit_p50", "ns", "lower", "commit p50 ms", 1e-6, "%.1f"},
	{"commit_p99", "ns", "lower", "commit p99 ms", 1e-6, "%.1f"},
	{"committed_rate", "MB/s", "higher", "read_committed MB/s", 1, "%.0f"},
	{"uncommitted_rate", "MB/s", "higher", "read_uncommitted MB/s", 1, "%.0f"},
	{"committed_of_uncommitted", "x", "higher", "", 0, ""},
}

// eightProducers lists the producer settings that are tried on each system. The buffers are small, because a producer
// must empty its buffer before each commit.
var eightProducers = []scenario.Client{
	{Producers: 8, Buffered: 1024},
	{Producers: 8, Buffered: 2048, Linger: 10 * time.Millisecond},
}

func buildTransactions(cfg lab.ExperimentConfig) lab.Experiment {
	const row, title = "three-nodes", "3 nodes, 8 producers"
	p := newSustainedPlan(cfg)
	columns := conclusion.ColumnsOf("throughput", "broker_cpu", "client_cpu", conclusion.ValueSteady, "errors")
	p.E.Units, p.E.Columns = withOwn(p.E.Units, columns, transactionsOwn)
	maps.Copy(p.E.Config, transactionsMeans)
	p.E.Config["title_"+row] = title
	setup := eightPartitions(3)
	setup.BudgetBytes = gib / 2
	s := p.shortLoad(setup, eightProducers...)
	plain := s
	plain.Reread, s.CommitEvery = 0, 100*time.Millisecond
	idempotent := p.add(row, "idempotent", plain, 0, plain.Saturate).Arm
	transactional := p.add(row, "transactional", s, 0, s.Saturate).Arm
	s.Kafka = true
	kafka := p.add(row, "kafka-transactional", s, 0, s.Saturate).Arm
	p.AtLeast(title+", transactional vs. idempotent", "throughput", transactional, idempotent, 0.8)
	p.AtLeast(title+", transactional dyno vs. transactional Kafka without fsync", "throughput", transactional, kafka, 2)
	p.atLeast("reading with read_committed vs. read_uncommitted", "committed_of_uncommitted", transactional, 0.95)
	return p.E
}
