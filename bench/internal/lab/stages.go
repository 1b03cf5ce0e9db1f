package lab

import (
	"math"

	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/internal/stages"
)

// stageBands returns where the requests that the brokers sampled during the measurement window spent their time. It
// returns nil if the brokers export no stages, or if the load keeps no histograms to compare the stages with.
func (t *Trial) stageBands(w Window) (list []record.StageBand) {
	if t.Spec.Out == "" {
		return nil
	}
	for _, band := range stages.BandNames() {
		grown := func(metric, stage string) float64 {
			by, _ := w.delta(process.BandKey(metric, band, stage)) // a broker omits a band while it is empty
			return by
		}
		requests, records := grown(stages.MetricRequests, ""), grown(stages.MetricRecords, "")
		if requests <= 0 || records <= 0 {
			continue
		}
		b := record.StageBand{Requests: int64(requests), Records: int64(records), MeanNS: map[string]int64{}}
		for s := range stages.Count {
			b.MeanNS[s.String()] = int64(math.Round(1e9 * grown(stages.MetricSeconds, s.String()) / records))
		}
		list = append(list, b)
	}
	return list
}
