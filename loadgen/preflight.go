package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/client"
)

// topicFacts holds what the verification must know about a topic.
type topicFacts struct {
	Made       bool // this run created the topic, so a record without a valid header is corrupt
	MayCompact bool // the records have keys, and the topic's configs could not be read
	Compacted  bool // the topic's cleanup policy includes compaction
	KeepsKeys  bool // the topic's cleanup policy is only compaction, so retention deletes nothing
	MinInSync  int  // the topic's min.insync.replicas, or 0 if it is not known
}

// topicConfigs holds a topic's configs. It is nil if they could not be read.
type topicConfigs map[string]string

// number returns the value of a config, or -1 if it is unknown. Kafka also uses -1 for no limit.
func (c topicConfigs) number(name string) float64 {
	if n, err := strconv.ParseFloat(c[name], 64); err == nil {
		return n
	}
	return -1
}

// preflight finds, before any record is sent, the reasons why the run could not do what it was asked to do. It also
// fits the batch size and the spread to the topics.
func (s *session) preflight(ctx context.Context) error {
	cfg := s.cfg
	if cfg.System != nil {
		s.facts = []topicFacts{{Made: true}}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	all := s.topics.Configs(ctx)
	if cfg.BatchBytes > 0 {
		cfg.BatchBytes = max(cfg.BatchBytes, cfg.sizes.batch-batchRoom+batchHeaderBytes)
	}
	cfg.fitSpread(s.layout.Len())
	first := s.earlier.rounds == 0
	if first {
		s.notes = slices.Concat(s.notes, cfg.shapeNotes(s.layout), cfg.faultNotes(s.layout.Len()))
	}
	explicit := cfg.BatchBytes > 0
	for i := range s.topics.List {
		topic := &s.topics.List[i]
		configs, own := topicConfigs(all[topic.Name]), cfg.ofTopic(i)
		if configs == nil && topic.Made {
			configs = topicConfigs{"cleanup.policy": "delete"}
			maps.Copy(configs, own.TopicConfigs)
		}
		err := cmp.Or(cfg.checkReadable(topic, configs), own.checkCompacted(topic.Name, configs))
		if first {
			err = cmp.Or(own.checkExisting(topic, configs), err)
		}
		if !cfg.ConsumeOnly {
			err = cmp.Or(err, cfg.fitBatches(i, topic.Name, configs, explicit))
		}
		if err != nil {
			return err
		}
		s.facts = append(s.facts, topicFacts{Made: topic.Made, MayCompact: configs == nil && own.Workload.keyed(),
			Compacted: configs.compacts() && !cfg.piped(), KeepsKeys: configs.keepsKeys(),
			MinInSync: int(max(configs.number("min.insync.replicas"), 0))})
	}
	return cfg.checkKeyCount(s.facts)
}

// checkExisting rejects a topic that differs from the topic that the run was asked to create.
func (c *Config) checkExisting(topic *client.Topic, configs topicConfigs) error {
	n, rf := len(topic.Leaders), topic.Replicas
	if c.Create && (n != c.Partitions || rf != c.RF) {
		return usage("topic %s exists with %d partitions and rf %d, want %d partitions and rf %d: "+
			"choose another topic, or leave out --create", topic.Name, n, rf, c.Partitions, c.RF)
	}
	for _, name := range slices.Sorted(maps.Keys(c.TopicConfigs)) {
		if !topic.Made && configs[name] != c.TopicConfigs[name] {
			return usage("topic %s exists, and its config %s is %s instead of %s: choose another topic, or leave out "+
				"the config", topic.Name, name, textfile.PrintableLine(cmp.Or(configs[name], "unknown")),
				c.TopicConfigs[name])
		}
	}
	return nil
}

// checkReadable rejects a topic whose records the run would be unable to read or to verify.
func (c *Config) checkReadable(topic *client.Topic, configs topicConfigs) error {
	switch {
	case c.piped():
		return nil
	case topic.Unreadable && (c.Verify || c.Consumers > 0):
		return client.Refusal(fmt.Errorf("this user may not read topic %s: grant the right Read, or run without "+
			"verification and consumers", topic.Name))
	case !c.Verify || c.VerifyLive || configs.keepsKeys():
		return nil
	}
	// The run lasts at least this long. Retention deletes only whole segments, so a segment must also fill or expire.
	length := c.Warmup + c.Duration
	if c.UntilSteady {
		length = c.Warmup + c.SteadyFor
	} else if c.Records > 0 && c.Rate > 0 {
		length += time.Duration(float64(c.Records) / c.Rate * 1e9)
	}
	var bytes float64 // per partition; 0 if unknown
	if c.Compression == "none" && c.Workload.Weights == nil && c.Profile.Curve == nil {
		bytes = c.Rate * length.Seconds() * float64(c.sizes.least) / float64(c.topicCount()*len(topic.Leaders))
	}
	exceeds := func(amount float64, name string) bool {
		return configs.number(name) >= 0 && amount > configs.number(name)
	}
	millis, limit := float64(length.Milliseconds()), ""
	switch {
	case exceeds(millis, "retention.ms") && (exceeds(millis, "segment.ms") || exceeds(bytes, "segment.bytes")):
		limit = "retention.ms"
	case exceeds(bytes-max(0, configs.number("segment.bytes")), "retention.bytes"):
		limit = "retention.bytes"
	default:
		return nil
	}
	advice := "use --verify-live"
	if configs.compacts() {
		advice = "raise that limit"
	}
	return usage("topic %s has %s=%.0f, so retention would delete records before --verify reads them: %s",
		topic.Name, limit, configs.number(limit), advice)
}

// A producer passes over its partitions at least sweepsMin times in the timed window, and once in every sweepEvery.
const sweepsMin, sweepEvery = 10, 10 * time.Second

// fitSpread lowers the default spread for a slow or short run, so that all brokers get their share of the records.
func (c *Config) fitSpread(partitions int) {
	records := math.Inf(1) // of all producers in one sweep
	if c.Rate > 0 {
		records = c.Rate * min(cmp.Or(c.Duration/sweepsMin, sweepEvery), sweepEvery).Seconds()
	}
	if c.Rate > 0 && len(c.Faults) > 0 {
		records = min(records, c.Rate*faultSweep.Seconds())
	}
	if c.Records > 0 {
		records = min(records, float64(c.Records)/sweepsMin)
	}
	pairs := float64(partitions) * max(float64(c.Producers)/float64(c.topicCount()), 1) // of producer and partition
	if c.weighsTopics() {
		pairs = float64(partitions * c.Producers)
	}
	if c.Workload.Weights != nil { // uneven shares need finer steps
		pairs *= 10
	}
	if c.fitsSpread {
		c.Spread = int(max(min(records/pairs*float64(c.sizes.buffer), StickyBytes), 1))
	}
}

// batchHeaderBytes bounds the size of a batch with one record, excluding the value and the user's keys and headers.
const batchHeaderBytes = 160

// fitBatches lowers the batch size to a topic's max.message.bytes, unless the user chose the size. A broker applies the
// limit after compression. If the batches are compressed, a record above the limit may therefore still be accepted.
func (c *Config) fitBatches(number int, topic string, configs topicConfigs, explicit bool) error {
	limit, compressed := int(configs.number("max.message.bytes")), c.Compression != "none"
	sizes, ownLimit := c.sizesOfTopic(number)
	switch {
	case limit < 0 || limit >= cmp.Or(c.BatchBytes, max(batchBytes, sizes.batch)) && !ownLimit:
	case !compressed && sizes.least > limit:
		return client.Refusal(fmt.Errorf("topic %s would reject every record with MESSAGE_TOO_LARGE: a value has %d "+
			"bytes, but max.message.bytes is %d", topic, sizes.least, limit))
	case ownLimit:
	case !compressed && explicit && c.BatchBytes > limit+batchHeaderBytes:
		return usage("batches of %d bytes exceed the max.message.bytes of topic %s, which is %d: lower --batch-bytes",
			c.BatchBytes, topic, limit)
	case compressed && !explicit:
		c.BatchBytes = max(limit, sizes.batch)
	case !compressed:
		c.BatchBytes = max(limit, batchBytesMin)
	}
	return nil
}
