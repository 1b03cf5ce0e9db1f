package adminhttp

import (
	"github.com/prometheus/client_golang/prometheus"

	"dyno/engine/coordinator"
)

func (c *collector) collectTransactions(ch chan<- prometheus.Metric) {
	const name, help = "dyno_transactions_total", "Transactions that this node has decided, by outcome."
	count(ch, name, help, c.Transactions.Committed.Load(), "outcome", "committed")
	count(ch, name, help, c.Transactions.Aborted.Load(), "outcome", "aborted")
	count(ch, name, help, c.Transactions.Forced.Load(), "outcome", "forced")
	open, oldestMS := c.Transactions.OpenStates(), int64(0)
	for _, s := range open {
		if s.StartMS > 0 {
			oldestMS = max(oldestMS, c.Raft.Clock().Now-s.StartMS)
		}
	}
	gauge(ch, "dyno_transactions_open", "Open transactions that this node coordinates.", len(open))
	gauge(ch, "dyno_transaction_oldest_seconds", "Age of the oldest open transaction that this node coordinates.",
		float64(oldestMS)/1000)
	gauge(ch, "dyno_transactional_ids", "Transactional ids that this node coordinates.", c.Transactions.IDs())
	for _, b := range c.Groups.Budgets() {
		gauge(ch, "dyno_coordinator_memory_bytes", "Estimated memory of groups and transactions.", b.Used(),
			"budget", b.Name)
		gauge(ch, "dyno_coordinator_memory_limit_bytes", "Memory from which new groups and transactions are refused.",
			b.Limit(coordinator.Create), "budget", b.Name)
		count(ch, "dyno_coordinator_refused_total", "Requests that a memory budget has refused.", b.Refused(),
			"budget", b.Name)
	}

	s := c.Cleaner.Stats()
	count(ch, "dyno_compaction_passes_total", "Completed rounds of log compaction.", s.Passes)
	count(ch, "dyno_compaction_steps_total", "Committed steps of log compaction.", s.Steps)
	count(ch, "dyno_erasures_total", "Completed erasures of deleted records.", c.Eraser.Erasures())
	count(ch, "dyno_compaction_failures_total", "Rounds of log compaction that have failed.", s.Failures)
	count(ch, "dyno_compaction_read_bytes_total", "Bytes that log compaction has read.", s.ReadBytes)
	count(ch, "dyno_compaction_appended_bytes_total", "Bytes that log compaction has appended.", s.AppendedBytes)
	count(ch, "dyno_compaction_freed_bytes_total", "Bytes of batches that log compaction has deleted.", s.FreedBytes)
	count(ch, "dyno_compaction_throttled_seconds_total", "Time for which log compaction has paused producers.",
		s.Throttled.Seconds())
}
