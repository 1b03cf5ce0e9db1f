package adminhttp

import (
	"github.com/prometheus/client_golang/prometheus"

	"dyno/engine/internal/repair"
)

func (c *collector) collectRepair(ch chan<- prometheus.Metric) {
	ranges := map[string]int{repair.Repairing: 0, repair.Waiting: 0, repair.Lost: 0}
	for _, d := range c.Repairer.Damage() {
		ranges[d.State]++
	}
	for state, n := range ranges {
		gauge(ch, "dyno_damaged_ranges", "Ranges of damaged data that are not repaired yet, by state.", n, "state",
			state)
	}
	s := c.Repairer.Stats()
	count(ch, "dyno_repair_entries_total", "Damaged entries that were replaced with good copies.", s.RepairedEntries)
	count(ch, "dyno_repair_fetched_bytes_total", "Bytes that other nodes have sent for repairs.", s.FetchedBytes)
	count(ch, "dyno_repair_rebuilds_total", "Partitions whose files were rebuilt.", s.Rebuilds)
	count(ch, "dyno_repair_wrong_copies_total", "Copies from other nodes that were rejected.", s.WrongCopies)
	count(ch, "dyno_scrub_bytes_total", "Bytes that the scrub has verified.", s.ScrubbedBytes)
	count(ch, "dyno_scrub_passes_total", "Completed passes of the scrub over all replicas.", s.ScrubPasses)
}
