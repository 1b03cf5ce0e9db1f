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
	for _, item := range u.Disk {
		gauge(ch, "dyno_disk_owned_bytes", "Disk space that each part of the node holds.", item.Bytes,
			"owner", item.Owner)
	}
}
