package adminhttp

import "github.com/prometheus/client_golang/prometheus"

func (c *collector) collectProducers(ch chan<- prometheus.Metric) {
	s := c.Replicas.ProducerStats()
	gauge(ch, "dyno_producers", "Producers that the replicas remember, counted once for each partition.", s.Producers)
	gauge(ch, "dyno_producers_max", "The value of dyno_producers from which new producers are refused.", s.Max)
	count(ch, "dyno_producers_refused_total", "Batches of new producers that a limit on producers has refused.",
		s.Refused)
}
