package loadgen

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"dyno/internal/setting"
	"dyno/internal/textfile"
	"dyno/loadgen/internal/shape"
)

// This file has the parsers that only one or a few settings use.

// ParseBytes parses a number of bytes with an optional unit, such as 16384, 500MB or 1.5GiB. Errors wrap ErrUsage.
func ParseBytes(name, text string) (int64, error) {
	n, ok := setting.ParseBytes(text)
	if !ok {
		return 0, usage("%s %q: want %s", name, text, setting.WantBytes)
	}
	return n, nil
}

func inLowerCase[T any](parse func(string) (T, error)) func(string) (T, error) {
	return func(text string) (T, error) { return parse(strings.ToLower(text)) }
}

func parseArrivals(text string) (Arrivals, error) {
	p := Profile{Arrivals: Arrivals(strings.ToLower(text))}
	p.setDefaults()
	return p.Arrivals, p.validate()
}

func parseCompression(text string) (string, error) {
	name := strings.ToLower(text)
	if _, known := codecs[name]; !known && name != "" {
		return "", usage("compression %q: want none, gzip, snappy, lz4 or zstd", text)
	}
	return name, nil
}

// listValue returns a Value for a list, whose parser does not name the setting in its errors.
func listValue(parse func(text string) error) setting.Value {
	return setting.Value{Type: "string", Shape: textfile.Flat, Parse: func(name, text string) error {
		if err := parse(text); err != nil {
			return fmt.Errorf("%s: %w", strings.TrimPrefix(name, "--"), err)
		}
		return nil
	}}
}

func (c *Config) rateValue() setting.Value {
	v := listValue(c.setRate).As("float64")
	v.Shape = textfile.One
	v.IsZero = func() bool { return c.Rate == 0 }
	return v
}

func (c *Config) curveValue() setting.Value {
	return listValue(func(text string) (err error) {
		if c.Profile.Curve, err = shape.ParseCurve(text); err == nil {
			c.Rate = cmp.Or(c.Rate, c.Profile.Curve.Mean())
		}
		return err
	})
}

// ownWeights replaces w.Weights with a copy that the caller may change, because copies of a Config share the pointer.
func (w *Workload) ownWeights() *shape.Weights {
	weights := *cmp.Or(w.Weights, new(shape.Weights))
	w.Weights = &weights
	return w.Weights
}

func (c *Config) topicWeightsValue() setting.Value {
	return listValue(func(text string) (err error) {
		weights := c.Workload.ownWeights()
		weights.Topics, err = shape.ParseWeights(text)
		if c.Topics == 0 && !strings.Contains(c.Topic, ",") {
			c.Topics = len(weights.Topics)
		}
		return err
	})
}

func (w *Workload) partitionWeightsValue() setting.Value {
	return listValue(func(text string) (err error) {
		w.ownWeights().Partitions, err = shape.ParseLists(text)
		return err
	})
}

// topicShapesValue adds one topic for each text. It copies earlier shapes once, because copies of a Config share them.
func (w *Workload) topicShapesValue() setting.Value {
	var own *shape.Topics
	v := listValue(func(text string) error {
		if own == nil {
			own = &shape.Topics{ByNumber: maps.Clone(cmp.Or(w.TopicShapes, new(shape.Topics)).ByNumber)}
		}
		w.TopicShapes = own
		return own.Add(text)
	})
	v.Shape = textfile.Pairs
	return v
}

func (w *Workload) sizeValue() setting.Value {
	v := setting.Parsed(&w.Size, func(text string) (Size, error) {
		return ParseSize(strings.ToLower(strings.ReplaceAll(text, "_", "")))
	})
	v.Shape = textfile.Flat
	return v
}

func (w *Workload) headerValue() setting.Value {
	v := listValue(func(text string) (err error) {
		w.HeaderBytes, err = shape.ParseBytes(text)
		return err
	})
	v.Shape = textfile.One
	return v
}

// samplesValue takes a path, and reads the samples from it.
func (w *Workload) samplesValue(files func(path string) SampleFiles) setting.Value {
	return setting.Value{Type: "string", IsPath: true, Parse: func(_, path string) error {
		return files(path).AddTo(w)
	}}
}

func (c *Config) topicConfigValue() setting.Value {
	return setting.Value{Type: "stringArray", Shape: textfile.Pairs, Repeats: setting.Each,
		Parse: func(name, text string) error {
			key, value, ok := strings.Cut(text, "=")
			if _, twice := c.TopicConfigs[key]; !ok || key == "" || twice {
				return fmt.Errorf("%s %q: want KEY=VALUE, and each key only once", name, text)
			}
			if c.TopicConfigs == nil {
				c.TopicConfigs = map[string]string{}
			}
			c.TopicConfigs[key] = value
			return nil
		}}
}

func (c *Config) limitsValue() setting.Value {
	return setting.Value{Type: "stringArray", Shape: textfile.Flat, Repeats: setting.Joined,
		Parse: func(_, text string) error {
			c.Limits = []string{text}
			return nil
		}}
}

func (c *Config) producersValue() setting.Value {
	return setting.Int(&c.Producers).Then(func() { c.ConsumeOnly = c.Producers == 0 })
}

// kafkaTime returns the Value of a setting whose name ends in -ms.
func kafkaTime(to *time.Duration) setting.Value { return setting.Milliseconds(to).As("string") }

// fetchWaitValue raises a wait that franz-go would not accept.
func (s *ClientSettings) fetchWaitValue() setting.Value {
	return kafkaTime(&s.FetchMaxWait).Then(func() { s.FetchMaxWait = max(s.FetchMaxWait, retryEveryMin) })
}

func (s *ClientSettings) retriesValue() setting.Value {
	var retries int
	v := setting.Int(&retries).Then(func() {
		s.Tries = retries + 1
		if retries < 0 { // Validate rejects it
			s.Tries = retries
		}
	})
	v.IsZero = func() bool { return s.Tries == 0 }
	return v
}
