package ratesearch

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// workload holds what a search takes from a workload file besides the shape of the load.
type workload struct {
	rate        float64       // the file's mean rate, or 0 if it has none
	peak        float64       // the highest rate of the file's curve, or 0 if it has no curve
	commitEvery time.Duration // 0 without transactions
	isolation   string
}

// commitEveryDefault is the default of loadgen.Config.CommitEvery. A lab.LoadSpec selects transactions by an interval.
const commitEveryDefault = 100 * time.Millisecond

// ReadWorkload makes the trials use a workload file, except for the file's pace and durations. The result is related to
// the file's rate. The file's limits on latency apply if c has no SLO. The callback reports whether a flag overrides a
// key, in which case the field of c is kept. Call ReadWorkload after setting the other fields. The notes and errors are
// those of loadgen.ReadWorkload.
func (c *Config) ReadWorkload(path string, given func(flag string) bool) (notes []string, err error) {
	load, notes, err := c.readFile(path, given, false)
	rate := load.Rate
	if err != nil || rate == 0 { // a search needs no pace, so the file may lack one
		rate = 0
		if load, notes, err = c.readFile(path, given, true); err != nil {
			return nil, err
		}
	}
	if load.Backlog > 0 {
		notes = append(notes, "the backlog is ignored, because the consumers must keep up in every trial")
	}
	notes = append(notes, anybroker.DropTopicCreation(&load)...)
	peak := anybroker.DropCurve(&load)
	if peak > 0 {
		notes = append(notes, fmt.Sprintf("the rate curve is ignored, because a trial tests one rate; the curve's "+
			"peak is %s times its mean", formatMultiple(peak)))
	}
	if len(c.SLO) == 0 {
		notes = append(notes, c.takeLimits(load.Limits)...)
	}
	if load.Linger >= 10*time.Millisecond {
		notes = append(notes, fmt.Sprintf("the linger of %v is part of every latency, so the SLO must allow for it",
			load.Linger))
	}
	if load.Transactions {
		load.CommitEvery = cmp.Or(load.CommitEvery, commitEveryDefault)
	} else if load.CommitEvery != 0 {
		return nil, fmt.Errorf("%w: workload %s: commit-every has no effect without transactions", loadgen.ErrUsage,
			path)
	}
	c.Partitions = load.Partitions
	c.Producers = load.Producers
	c.Acks = load.Acks.String()
	c.Search.Seed = load.Seed
	c.shape, c.RecordBytes = cell.ShapeOf(&load), meanValueBytes(&load.Workload)
	c.workload = workload{rate: rate, peak: math.Round(1e3*peak*rate) / 1e3, commitEvery: load.CommitEvery,
		isolation: load.Isolation}
	return notes, nil
}

// readFile reads a workload file on top of the fields of c. It always skips the file's durations.
func (c *Config) readFile(path string, given func(flag string) bool,
	skipPace bool) (load loadgen.Config, notes []string, err error) {
	load = loadgen.Config{Topic: c.Topic, Create: c.Create || len(c.Brokers) == 0, Partitions: c.Partitions,
		Producers: c.Producers, Seed: c.Search.Seed}
	load.Workload.Size.Fixed = cmp.Or(c.RecordBytes, conclusion.Kib)
	if load.Acks, err = loadgen.ParseAcks(cmp.Or(c.Acks, "all")); err != nil {
		return load, nil, err
	}
	if skipPace {
		load.Rate = 1
	}
	notes, err = loadgen.ReadWorkload(path, &load, func(flag string) bool {
		switch {
		case flag == "duration", flag == "warmup":
			return true
		case flag == "rate" && skipPace:
			return true
		}
		return given != nil && given(flag)
	})
	return load, notes, err
}

// takeLimits makes a workload's limits on latency the SLO. It returns a note about each other limit.
func (c *Config) takeLimits(limits []string) (notes []string) {
	for _, list := range limits {
		for text := range strings.SplitSeq(list, ",") {
			if b, err := ParseBound(text); err == nil {
				c.SLO = append(c.SLO, b)
			} else {
				notes = append(notes, fmt.Sprintf("slo %q is ignored, because a search takes only limits on latency, "+
					"such as p99=10ms", text))
			}
		}
	}
	return notes
}

// ParseRate returns the records per second of a rate such as 5000, 10k, 5MB/s or 3x. Bytes and multiples refer to the
// records and the rate of the workload, so call ReadWorkload first. Errors wrap loadgen.ErrUsage.
func (c *Config) ParseRate(text string) (float64, error) {
	load := loadgen.Config{Rate: c.workload.rate, Workload: loadgen.Workload{Size: loadgen.Size{Fixed: c.RecordBytes}}}
	if c.shape != nil {
		load.Workload = c.shape.Workload
	}
	if err := load.SetShape("rate", text); err != nil {
		return 0, err
	}
	return load.Rate, nil
}

// meanValueBytes returns the mean size of a workload's values.
func meanValueBytes(w *loadgen.Workload) int {
	if w.Samples == nil || len(w.Samples.Values)+len(w.Samples.Bodies) == 0 {
		if mix := w.Size.Mix; mix != nil {
			return int(math.Round(mix.Mean()))
		}
		return cmp.Or(w.Size.Mean, w.Size.Fixed)
	}
	values, total := slices.Concat(w.Samples.Values, w.Samples.Bodies), 0
	for _, v := range values {
		total += len(v)
	}
	return total / len(values)
}

// bytesPerSecond estimates how much a load appends to the logs of one replica, before compression.
func bytesPerSecond(spec *lab.LoadSpec) float64 {
	const framing = 150 // a batch with one record, a generated key, and verification data in a record header
	each := float64(spec.SizeBytes + framing)
	if spec.Shape == nil {
		return spec.Rate * each
	}
	w := &spec.Shape.Workload
	each += float64(w.HeaderBytes)
	if s := w.Samples; s != nil {
		for _, key := range s.Keys {
			each += float64(len(key)) / float64(len(s.Keys))
		}
		for _, h := range slices.Concat(s.Headers...) {
			each += float64(len(h.Key)+len(h.Value)) / float64(len(s.Headers))
		}
	}
	return spec.Rate * each
}

// validateShape rejects a workload that the load generator would reject, or whose trials would not have the rate that
// the search asks for.
func (c *Config) validateShape() error {
	if c.shape == nil {
		return nil
	}
	spec := c.spec()
	spec.Rate, spec.Brokers = 1, []string{"localhost:9092"} // fresh brokers have no address yet; nothing is dialled
	load, err := spec.Config()
	if err = cmp.Or(err, load.Validate()); err != nil {
		return fmt.Errorf("%w: workload: %s", process.ErrUsage,
			strings.TrimPrefix(err.Error(), loadgen.ErrUsage.Error()+": "))
	}
	p := load.Profile
	period := cmp.Or(p.BurstPeriod, time.Second)
	switch {
	case p.Arrivals == loadgen.Step:
		return fmt.Errorf("%w: arrivals: step varies the rate, but a trial tests one rate", process.ErrUsage)
	case p.Arrivals == loadgen.Burst && (c.Trial%period != 0 || c.Confirm%period != 0):
		return fmt.Errorf("%w: a trial must cover whole bursts: set --trial and --confirm to multiples of %v",
			process.ErrUsage, period)
	}
	return nil
}

// describeShape adds the workload to the description of a search. The checksum covers the samples, so a search does not
// resume after a sample file has changed.
func (c *Config) describeShape(m map[string]any) {
	h := c.shape
	if h == nil {
		return
	}
	raw, _ := json.Marshal(h) // validateShape has rejected the numbers that JSON cannot encode
	m["workload"] = fmt.Sprintf("%.8x", sha256.Sum256(raw))
	m["topics"] = max(h.Topics, 1)
	m["groups"] = h.Groups
	m["consumers"] = cmp.Or(h.Consumers, min(h.Groups, 1))
	m["compression"], m["linger_ms"] = cmp.Or(h.Compression, "none"), 1000*h.Linger.Seconds()
	m["arrivals"] = string(cmp.Or(h.Profile.Arrivals, loadgen.Uniform))
	if h.Client.StickyBytes > 0 {
		m["sticky_bytes"] = h.Client.StickyBytes
	}
	if c.workload.commitEvery > 0 {
		m["commit_every_ms"] = 1000 * c.workload.commitEvery.Seconds()
	}
	if c.workload.isolation != "" {
		m["isolation"] = c.workload.isolation
	}
}
