package loadgen

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/learn"
	"dyno/loadgen/internal/shape"
)

// generateModel implements learn.Generator with the schedule and the hot path of a real producer.
func generateModel(m learn.Model, n int, take func(at time.Duration, index int, r *kgo.Record)) error {
	keys, err := ParseKeys(m.Keys)
	if err != nil {
		return err
	}
	cfg := &Config{
		Topics: len(m.Weights.Topics), Rate: m.Rate, Producers: m.Producers, Spread: m.StickyBytes,
		Tombstones: m.Tombstones, Profile: Profile{Arrivals: Poisson},
		Duration: time.Duration(min(float64(n*m.Producers)/m.Rate*1e9, float64(forever))),
		Workload: Workload{Size: Size{Mix: m.Sizes}, Keys: keys, Compressibility: m.Compressibility,
			Weights: &m.Weights, TopicShapes: m.Shapes, HeaderBytes: m.HeaderBytes},
	}
	if m.Curve != nil {
		cfg.Profile.Curve = &shape.Curve{Rates: m.Curve}
	}
	cfg.setDefaults()
	cfg.Pending = min(cfg.slots(), n)
	if m.Shapes != nil { // the slots hold no contents
		cfg.Pending = 1
	}
	var names []string
	var partitions []int
	for i, weights := range m.Weights.Partitions {
		names, partitions = append(names, strconv.Itoa(i)), append(partitions, len(weights))
	}
	layout := client.NewLayout(names, partitions)
	l := &load{target: target{cfg: cfg, layout: layout}, clk: newClock(), run: 0x9e3779b97f4a7c15,
		contents: newContents(cfg.Workload), router: cfg.Workload.router(layout)}
	p, due := newProducer(l, 0, nil), make([]int64, n)
	p.cl = discardingSender{}
	newArrivals(cfg, 0).fill(due)
	for i, at := range due {
		s := &p.slots[i%len(p.slots)]
		p.emit(s, at, at)
		take(time.Duration(at), int(s.part), &s.rec)
	}
	return nil
}

// discardingSender is a Sender that sends nothing and calls no promise.
type discardingSender struct{}

func (discardingSender) TryProduce(context.Context, *kgo.Record, func(*kgo.Record, error)) {}
func (discardingSender) Flush(context.Context) error                                       { return nil }
func (discardingSender) Close()                                                            {}
