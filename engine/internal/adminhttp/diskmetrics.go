package adminhttp

import (
	"github.com/prometheus/client_golang/prometheus"

	"dyno/internal/iosched"
)

// collectDisk reports who uses the disk, and what the I/O scheduler knows about its limit.
func (c *collector) collectDisk(ch chan<- prometheus.Metric) {
	s := c.Storage.Scheduler.Stats()
	for class := range iosched.Classes {
		use, name := s.Classes[class], class.String()
		count(ch, "dyno_disk_bytes_total", "Bytes read from and written to the disk, with estimates for syncs.",
			use.Bytes, "class", name)
		count(ch, "dyno_disk_operations_total", "Reads and writes of the disk, with estimates for syncs.", use.Ops,
			"class", name)
		count(ch, "dyno_disk_wait_seconds_total", "Time that operations have waited for the I/O scheduler.",
			use.Waited.Seconds(), "class", name)
		gauge(ch, "dyno_disk_waiting_operations", "Operations that wait for the I/O scheduler now.", use.Waiting,
			"class", name)
	}
	limit := 0.0
	if s.Known {
		limit = s.BytesPerSecond
	}
	gauge(ch, "dyno_disk_limit_bytes_per_second", "The disk's stated or learnt limit, or 0 if none is known.", limit)
	gauge(ch, "dyno_disk_pace_bytes_per_second", "The rate from which the I/O scheduler derives its pace.",
		s.BytesPerSecond)
	count(ch, "dyno_disk_saturated_seconds_total", "Time during which the disk's limit delayed other than idle work.",
		s.Saturated.Seconds())
	gauge(ch, "dyno_disk_unsorted_bytes", "Space of the shared segments that wait to be examined or sorted.",
		c.Storage.Shared.UnsortedBytes())
	count(ch, "dyno_disk_sorted_segments_total", "Shared segments sorted by partition in idle time.",
		c.Storage.Shared.Sorted())
}
