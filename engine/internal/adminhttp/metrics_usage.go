package adminhttp

import "github.com/prometheus/client_golang/prometheus"

// collectUsage reports who owns the node's heap and disk.
func (c *collector) collectUsage(ch chan<- prometheus.Metric) {
	u := c.Usage()
	for _, item := range u.Heap {
		gauge(ch, "dyno_heap_owned_bytes", "Heap that each part of the node holds.", item.Bytes, "owner", item.Owner)
		if item.BudgetBytes > 0 {
			gauge(ch, "dyno_heap_budget_bytes", "Budget of each part that has one.", item.BudgetBytes,
				"owner", item.Owner)
		}
	}
	indexes := c.Storage.Indexes.Stats()
	count(ch, "dyno_index_cache_hits_total", "Parts of indexes that were found in the cache.", indexes.Hits)
	count(ch, "dyno_index_cache_misses_total", "Parts of indexes that were read from the disk.", indexes.Misses)
	for _, item := range u.Disk {
		gauge(ch, "dyno_disk_owned_bytes", "Disk space that each part of the node holds.", item.Bytes,
			"owner", item.Owner)
	}
}
