package loadgen

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
)

func (c *Config) setRate(text string) error {
	rate, unit, err := shape.ParseRate(text)
	switch {
	case err != nil:
		return err
	case unit == shape.Times && c.Rate == 0:
		return fmt.Errorf("%s is a multiple, so it needs a workload with a rate", text)
	case unit == shape.Times:
		rate *= c.Rate
	case unit == shape.Bytes:
		rate /= c.Workload.meanBytes(c.Tombstones)
	}
	c.Rate = rate
	return nil
}

// meanBytes returns the mean size of a record's key, value and headers, given the share of the tombstones. It omits the
// header with the verification data.
func (w Workload) meanBytes(tombstones float64) float64 {
	if shapes := w.TopicShapes; shapes != nil {
		return w.meanOfTopics(func(topic int, own Workload) float64 {
			if !own.keyed() {
				return own.meanBytes(0)
			}
			return own.meanBytes(*cmp.Or(shapes.Of(topic).Tombstones, &tombstones))
		})
	}
	w.setDefaults()
	n := w.Size.cappedMean()
	if list := w.Samples.values(); len(list) > 0 {
		n = float64(measure(list, sliceLen).total) / float64(len(list))
	}
	n = n*(1-tombstones) + float64(w.HeaderBytes)
	if s := w.Samples; s != nil {
		for _, h := range slices.Concat(s.Headers...) {
			n += float64(len(h.Key)+len(h.Value)) / float64(len(s.Headers))
		}
	}
	if s := w.Samples; s != nil && len(s.Keys) > 0 {
		n += float64(measure(s.Keys, sliceLen).total) / float64(len(s.Keys))
	} else if w.keyed() {
		n += keyBytes
	}
	return max(n, 1)
}

func (c *Config) validateShapes() error {
	w, curve := &c.Workload, c.Profile.Curve != nil
	a := c.Profile.Arrivals
	otherPace := c.Rate == 0 || a == Burst || a == Step
	variableWindow := c.Records > 0 || c.Backlog > 0 || c.UntilSteady
	switch {
	case curve && otherPace:
		return usage("a rate curve sets the pace, so it excludes closed-loop, saturate, and burst or step arrivals")
	case curve && variableWindow:
		return usage("a rate curve needs a fixed window, so it excludes records, until-steady and a backlog")
	case w.HeaderBytes != 0 && (w.HeaderBytes < paddingMin || w.HeaderBytes > paddingMax):
		return usage("header-bytes %d: want %d to %d", w.HeaderBytes, paddingMin, paddingMax)
	case w.HeaderBytes > 0 && w.Samples != nil && len(w.Samples.Headers) > 0:
		return usage("the settings header-bytes and headers-from exclude each other")
	case c.System != nil && w.shapeNeedsKafka():
		return usage("weights, record headers and values below %d bytes need the Kafka protocol", proof.HeaderBytes)
	}
	if err := w.Weights.Check(c.topicCount()); err != nil {
		return usage("%w", err)
	}
	return c.validateTopicShapes()
}

// shapeNeedsKafka reports whether the workload has weights, record headers, or values that are too small for the
// verification data, which is then sent in a record header.
func (w *Workload) shapeNeedsKafka() bool {
	return w.Weights != nil || w.HeaderBytes > 0 || w.Size.least() < proof.HeaderBytes
}

// weighsTopics reports whether the topics have weights. Every producer then writes to every topic.
func (c *Config) weighsTopics() bool {
	return c.Workload.Weights != nil && len(c.Workload.Weights.Topics) > 0
}

// router returns the router of a load with weights, or nil.
func (w *Workload) router(layout *client.Layout) *shape.Router {
	if w.Weights == nil {
		return nil
	} else if w.TopicShapes != nil {
		return w.routerOfTopics(layout)
	}
	var shares []float64
	if w.keyed() {
		shares = w.Keys.shares(shape.HeadKeys(w.Keys.Count))
	}
	return w.Weights.Router(layout.Counts(), shares)
}

// shares returns the share of the records that each of the n most frequent keys has.
func (k *Keys) shares(n int) []float64 {
	list, total := make([]float64, n), 0.0
	for i := range list {
		switch {
		case k.Kind == "zipf":
			list[i] = math.Pow(float64(i+1), -k.Skew)
		case k.Kind != "hot" || k.Hot == k.Count:
			list[i] = 1 / float64(k.Count)
		case i < k.Hot:
			list[i] = k.Share / float64(k.Hot)
		default:
			list[i] = (1 - k.Share) / float64(k.Count-k.Hot)
		}
		total += list[i]
	}
	if k.Kind == "zipf" { // An integral approximates the sum over the rarer keys.
		total += (math.Pow(float64(n)+0.5, 1-k.Skew) - math.Pow(float64(k.Count)+0.5, 1-k.Skew)) / (k.Skew - 1)
		for i := range list {
			list[i] /= total
		}
	}
	return list
}

// warp returns the rate curve as it applies to the timed window, or nil if there is no curve.
func (c *Config) warp() *shape.Warp {
	switch curve := c.Profile.Curve; {
	case curve == nil:
		return nil
	case c.UntilStopped:
		return curve.Warp(cmp.Or(curve.Period, durationDefault))
	default:
		return curve.Warp(c.Duration)
	}
}

// shapeNotes says how the load differs from what a reader of its settings might expect.
func (c *Config) shapeNotes(layout *client.Layout) (notes []string) {
	w := &c.Workload
	if warp := c.warp(); warp != nil && !c.UntilStopped && warp.Idle(c.Duration) > 0 {
		notes = append(notes, fmt.Sprintf("the rate curve is 0 for %v of the window, in which nothing is sent",
			warp.Idle(c.Duration).Round(10*time.Millisecond)))
	}
	if c.sizes.least < proof.HeaderBytes && len(w.Samples.values()) == 0 {
		notes = append(notes, fmt.Sprintf("values below %d bytes carry their verification data in a record header "+
			"of 46 bytes", proof.HeaderBytes))
	}
	if w.TopicShapes != nil && c.sizes.most > copiedBytesMax {
		notes = append(notes, fmt.Sprintf("with topic-shapes, values above %d bytes carry their verification data in "+
			"a record header of 46 bytes", copiedBytesMax))
	}
	for topic, n := range layout.Counts() {
		if weights := w.Weights.Of(topic); weights != nil && len(weights) != n {
			return append(notes, fmt.Sprintf("the %d partition weights are stretched over the %d partitions of "+
				"topic %s", len(weights), n, layout.Names[topic]))
		}
	}
	return notes
}

const (
	paddingName            = "p"
	paddingMin, paddingMax = 4, 64 << 10
	// paddingBytes is the size of all different paddings together. It exceeds a batch.
	paddingBytes = 2 << 20
)

// paddings returns sets of one record header each, for Workload.HeaderBytes. They are as compressible as the values.
func (w *Workload) paddings() (sets [][]kgo.RecordHeader) {
	rng := rand.NewChaCha8([32]byte{1})
	for range min(paddingBytes/w.HeaderBytes, 1<<14) {
		value := make([]byte, w.HeaderBytes-len(paddingName))
		fillBody(value, bodyCell, w.Compressibility, rng)
		sets = append(sets, []kgo.RecordHeader{{Key: paddingName, Value: value}})
	}
	return sets
}
