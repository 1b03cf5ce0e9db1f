package ratesearch

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// searchSettings lists the settings of a workload that the search sets itself.
var searchSettings = []string{"rate", "duration", "warmup", "until-steady", "steady-for"}

// ReadWorkload makes the trials use a workload file, except for the file's rate and durations. The callback reports
// whether a flag overrides a key, in which case the field of c is kept. Call ReadWorkload after setting the other
// fields. The notes and errors are those of loadgen.ReadWorkload.
func (c *Config) ReadWorkload(path string, given func(flag string) bool) (notes []string, err error) {
	load := loadgen.Config{Topic: c.Topic, Create: c.Create || len(c.Brokers) == 0, Partitions: c.Partitions,
		Producers: c.Producers, Seed: c.Search.Seed, Rate: 1}
	load.Workload.Size.Fixed = cmp.Or(c.RecordBytes, conclusion.Kib)
	if load.Acks, err = loadgen.ParseAcks(cmp.Or(c.Acks, "all")); err != nil {
		return nil, err
	}
	notes, err = loadgen.ReadWorkload(path, &load, func(flag string) bool {
		return slices.Contains(searchSettings, flag) || given != nil && given(flag)
	})
	if err != nil {
		return nil, err
	}
	if load.Backlog > 0 {
		notes = append(notes, "the backlog is ignored, because the consumers must keep up in every trial")
	}
	c.Partitions, c.Producers, c.Acks, c.Search.Seed = load.Partitions, load.Producers, load.Acks.String(), load.Seed
	c.shape, c.RecordBytes = cell.ShapeOf(&load), meanValueBytes(&load.Workload)
	return notes, nil
}

// meanValueBytes returns the mean size of a workload's values.
func meanValueBytes(w *loadgen.Workload) int {
	if w.Samples == nil || len(w.Samples.Values)+len(w.Samples.Bodies) == 0 {
		return cmp.Or(w.Size.Mean, w.Size.Fixed)
	}
	values, total := slices.Concat(w.Samples.Values, w.Samples.Bodies), 0
	for _, v := range values {
		total += len(v)
	}
	return total / len(values)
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
	switch p, period := load.Profile, cmp.Or(load.Profile.BurstPeriod, time.Second); {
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
	m["topics"], m["groups"], m["consumers"] = max(h.Topics, 1), h.Groups, cmp.Or(h.Consumers, min(h.Groups, 1))
	m["compression"], m["linger_ms"] = cmp.Or(h.Compression, "none"), 1000*h.Linger.Seconds()
	m["arrivals"] = string(cmp.Or(h.Profile.Arrivals, loadgen.Uniform))
}
