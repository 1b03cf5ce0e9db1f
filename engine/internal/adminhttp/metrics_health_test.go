package adminhttp

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
	"dyno/engine/internal/metastore/metatest"
)

func TestMetricsAreBounded(t *testing.T) {
	h := diagnosis.Assess(&diagnosis.Input{Self: 1, Image: metatest.Start(t, "").Meta.Image(),
		Answers: map[ids.NodeID]*diagnosis.Answer{1: {Lags: admin.Lags{LeftOut: 10}}}})
	topics := make([]localTopic, metricTopicsMax+3)
	for i := range topics {
		topics[i].name, topics[i].Bytes = fmt.Sprint(i), int64(i)
	}
	for i := range 2 * (metricGroupsMax + 4) {
		h.Groups = append(h.Groups, admin.GroupLag{Name: fmt.Sprint(i), Topic: "t", Coordinator: ids.NodeID(1 + i%2)})
	}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		collectTopics(ch, topics)
		collectHealth(ch, h)
	}))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string][]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			values[f.GetName()] = append(values[f.GetName()], m.GetGauge().GetValue())
		}
	}
	sizes, lags := values["dyno_topic_size_bytes"], values["dyno_group_lag_records"]
	if leftOut := values["dyno_metrics_left_out"]; len(sizes) != metricTopicsMax || slices.Min(sizes) != 3 ||
		len(lags) != metricGroupsMax || !slices.Equal(leftOut, []float64{14, 3}) {
		t.Errorf("%d topics from size %v, %d groups, %v left out", len(sizes), slices.Min(sizes), len(lags), leftOut)
	}
}
