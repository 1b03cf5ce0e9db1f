package adminhttp

import (
	"github.com/prometheus/client_golang/prometheus"

	"dyno/internal/stages"
)

// These metrics have many series, which share their descriptors to keep a scrape cheap.
var (
	sampledRequests = prometheus.NewDesc(stages.MetricRequests,
		"Sampled Produce requests, by the upper bound of their seconds in the broker. Bands are not cumulative.",
		[]string{stages.LabelBand}, nil)
	sampledRecords = prometheus.NewDesc(stages.MetricRecords,
		"Records in the sampled Produce requests.", []string{stages.LabelBand}, nil)
	stageSeconds = prometheus.NewDesc(stages.MetricSeconds,
		"Time that the sampled Produce requests spent in each stage, summed over their records.",
		[]string{stages.LabelBand, stages.LabelStage}, nil)
)

func (c *collector) collectStages(ch chan<- prometheus.Metric) {
	for _, b := range c.Kafka.Stages() {
		band := b.Name()
		ch <- prometheus.MustNewConstMetric(sampledRequests, prometheus.CounterValue, float64(b.Requests), band)
		ch <- prometheus.MustNewConstMetric(sampledRecords, prometheus.CounterValue, float64(b.Records), band)
		for s := range stages.Count {
			ch <- prometheus.MustNewConstMetric(stageSeconds, prometheus.CounterValue, b.Seconds[s], band, s.String())
		}
	}
}
